// Package tlsconfig implements the TLS settings of backend URLs, for every store. Package backendurl parses them.
package tlsconfig

import (
	"cmp"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"slices"
)

// A Level is the protection that a connection gets. Higher levels include the lower ones.
type Level int

// The levels, in increasing order.
const (
	Unset      Level = iota // the store's default
	Off                     // no TLS
	Preferred               // like Encrypt if the server supports TLS, and otherwise no TLS
	Encrypt                 // the certificate is not verified, except against Settings.Fingerprints
	VerifyCA                // a trusted CA must have issued the certificate
	VerifyFull              // the certificate must also be valid for the server's name
)

// A Fingerprint is the SHA-256 hash of a certificate in DER form.
type Fingerprint = [sha256.Size]byte

// Settings describe how a client uses TLS.
type Settings struct {
	Level        Level
	CACert       string        // file of trusted CAs; "" means the system's
	Cert, Key    string        // files of the client certificate; both or neither are set
	ServerName   string        // "" means the host that is dialed
	Fingerprints []Fingerprint // if not empty, the server's certificate must have one of these
	MinVersion   uint16        // a tls.Version constant; TLS 1.2 is required in any case
}

// Enabled reports whether connections attempt TLS.
func (s Settings) Enabled() bool { return s.Level >= Preferred }

// Restrict applies the server name, the fingerprints and the minimum version to config. It keeps the checks that config
// already has.
func (s Settings) Restrict(config *tls.Config) {
	config.ServerName = cmp.Or(s.ServerName, config.ServerName)
	config.MinVersion = max(config.MinVersion, s.MinVersion, tls.VersionTLS12)
	if len(s.Fingerprints) == 0 {
		return
	}
	next := config.VerifyConnection
	config.VerifyConnection = func(state tls.ConnectionState) error {
		// Only the leaf counts. The server has not proved that it owns any other certificate that it sent.
		if !slices.Contains(s.Fingerprints, sha256.Sum256(state.PeerCertificates[0].Raw)) {
			return &tls.CertificateVerificationError{UnverifiedCertificates: state.PeerCertificates, Err: errFingerprint}
		}
		if next == nil {
			return nil
		}
		return next(state)
	}
}

var errFingerprint = errors.New("the certificate does not match the URL's fingerprint")

// verifyChain returns a tls.Config.VerifyConnection that verifies everything but the server's name.
func verifyChain(roots *x509.CertPool) func(tls.ConnectionState) error {
	return func(state tls.ConnectionState) error {
		intermediates := x509.NewCertPool()
		for _, cert := range state.PeerCertificates[1:] { // crypto/tls rejects a server that sends no certificate
			intermediates.AddCert(cert)
		}
		if _, err := state.PeerCertificates[0].Verify(x509.VerifyOptions{Roots: roots, Intermediates: intermediates}); err != nil {
			return &tls.CertificateVerificationError{UnverifiedCertificates: state.PeerCertificates, Err: err}
		}
		return nil
	}
}
