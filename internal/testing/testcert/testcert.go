// Package testcert creates certificates for tests.
package testcert

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// An Authority is a CA. Its certificates are valid from one day before their creation until one day after.
type Authority struct {
	File string // the path of the CA certificate
	Cert *x509.Certificate
	// Expiry, unless it is zero, is when the certificates that are issued from now on expire.
	Expiry time.Time

	dir string
	key *ecdsa.PrivateKey
}

// NewAuthority creates a CA. Its files are removed when the test ends.
func NewAuthority(t testing.TB, name string) *Authority {
	t.Helper()
	a := &Authority{dir: t.TempDir()}
	a.File, _ = a.issue(t, name, &x509.Certificate{IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign})
	return a
}

// SelfSigned creates a server certificate that is its own issuer and has no subject alternative name. It returns the
// paths of the certificate and its key.
func SelfSigned(t testing.TB) (cert, key string) {
	t.Helper()
	a := &Authority{dir: t.TempDir()}
	return a.issue(t, "internal", &x509.Certificate{KeyUsage: x509.KeyUsageDigitalSignature})
}

// Server issues a server certificate for the DNS names, or for 127.0.0.1 if there are none. It returns the paths of
// the certificate and its key.
func (a *Authority) Server(t testing.TB, names ...string) (cert, key string) {
	t.Helper()
	template := &x509.Certificate{
		KeyUsage: x509.KeyUsageDigitalSignature, DNSNames: names,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	if names == nil {
		template.IPAddresses = []net.IP{net.IPv4(127, 0, 0, 1)}
	}
	return a.issue(t, "server", template)
}

// Client issues a client certificate, and returns the paths of the certificate and its key.
func (a *Authority) Client(t testing.TB) (cert, key string) {
	t.Helper()
	return a.issue(t, "client", &x509.Certificate{
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	})
}

// issue writes a certificate and its key to files. The first call creates the self-signed CA certificate.
func (a *Authority) issue(t testing.TB, name string, template *x509.Certificate) (certFile, keyFile string) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(t, err)
	template.SerialNumber, err = rand.Int(rand.Reader, big.NewInt(1<<62))
	require.NoError(t, err)
	template.Subject = pkix.Name{CommonName: name}
	template.NotBefore, template.NotAfter = time.Now().Add(-24*time.Hour), time.Now().Add(24*time.Hour)
	if !a.Expiry.IsZero() {
		template.NotAfter = a.Expiry
	}
	parent, signer := a.Cert, a.key
	if parent == nil {
		parent, signer = template, key
	}
	der, err := x509.CreateCertificate(rand.Reader, template, parent, &key.PublicKey, signer)
	require.NoError(t, err)
	if a.Cert == nil {
		a.Cert, err = x509.ParseCertificate(der)
		require.NoError(t, err)
		a.key = key
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	require.NoError(t, err)
	write := func(ext, kind string, data []byte) string {
		file := filepath.Join(a.dir, name+ext)
		require.NoError(t, os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: data}), 0o600))
		return file
	}
	return write(".pem", "CERTIFICATE", der), write(".key", "PRIVATE KEY", private)
}
