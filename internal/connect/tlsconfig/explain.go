package tlsconfig

import (
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"strings"
)

// Explain appends to a certificate error the URL parameter that fixes it. It returns other errors unchanged.
func (s Settings) Explain(err error) error {
	if advice := s.advice(err); advice != "" {
		return fmt.Errorf("%w: %s", err, advice)
	}
	return err
}

func (s Settings) advice(err error) string {
	var (
		unverified *tls.CertificateVerificationError
		authority  x509.UnknownAuthorityError
		noRoots    x509.SystemRootsError
		name       x509.HostnameError
		invalid    x509.CertificateInvalidError
	)
	fingerprint := "fingerprint=SHA256"
	if errors.As(err, &unverified) && len(unverified.UnverifiedCertificates) > 0 {
		fingerprint = fmt.Sprintf("fingerprint=%x", sha256.Sum256(unverified.UnverifiedCertificates[0].Raw))
	}
	pin := "if you have confirmed that this certificate is the server's, add " + fingerprint
	switch {
	case errors.Is(err, errFingerprint):
		return "if the server's certificate was replaced, confirm the new one and set " + fingerprint
	case errors.As(err, &name) && len(name.Certificate.DNSNames)+len(name.Certificate.IPAddresses) > 0:
		return "set server-name=NAME in the URL to a name in the certificate"
	case errors.As(err, &name) && s.CACert != "":
		return "set tls=verify-ca in the URL to verify only the certificate's issuer"
	case errors.As(err, &name):
		return "add cacert=FILE and tls=verify-ca to the URL or, " + pin
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired:
		return "renew the certificate, or correct this machine's clock"
	case errors.As(err, &authority) && s.CACert != "":
		return "set cacert=FILE in the URL to the CA that issued the server's certificate"
	case errors.As(err, &authority), errors.As(err, &noRoots), unverified != nil && s.CACert == "":
		return "add cacert=FILE with the server's CA to the URL or, " + pin
	case refusedClient(err):
		return s.ClientCertAdvice()
	}
	return ""
}

// ClientCertAdvice returns the advice for a server that has refused the client's certificate, or the lack of one.
func (s Settings) ClientCertAdvice() string {
	if s.Cert == "" {
		return "to send a client certificate, add cert=FILE and key=FILE to the URL"
	}
	return "set cert=FILE and key=FILE in the URL to a client certificate that the server trusts"
}

// refusedClient reports whether err contains a TLS alert about the client's certificate. crypto/tls does not export the
// type of a received alert, so only its text is available.
func refusedClient(err error) bool {
	var alert *net.OpError
	return errors.As(err, &alert) && alert.Op == "remote error" && strings.Contains(alert.Err.Error(), "certificate")
}
