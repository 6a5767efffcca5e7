package checkup

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"time"
)

const day = 24 * time.Hour

// A certificate is one that a connection depends on.
type certificate struct {
	*x509.Certificate
	role string // "server", "client" or "CA"
}

// severity scales its thresholds to the lifetime, so that short-lived certificates pass while they are renewed on time.
func (c certificate) severity(now time.Time) Severity {
	left, lifetime := c.NotAfter.Sub(now), c.NotAfter.Sub(c.NotBefore)
	switch {
	case left <= 0, left < min(7*day, lifetime/10):
		return Critical
	case left < min(30*day, lifetime/4):
		return Warning
	}
	return OK
}

// moreUrgent reports whether c needs attention before other.
func (c certificate) moreUrgent(other certificate, now time.Time) bool {
	if mine, theirs := c.severity(now), other.severity(now); mine != theirs {
		return mine == Critical || theirs == OK
	}
	return c.NotAfter.Before(other.NotAfter)
}

// WatchTLS returns a copy of config that records the certificates of its connections. It returns nil if config is nil.
func (m *Member) WatchTLS(config *tls.Config) *tls.Config {
	if config == nil {
		return nil
	}
	for _, pair := range config.Certificates {
		m.ObserveClient(pair)
	}
	config = config.Clone()
	verify := config.VerifyConnection
	config.VerifyConnection = func(state tls.ConnectionState) error {
		m.observeServer(state)
		if verify == nil {
			return nil
		}
		return verify(state)
	}
	return config
}

// ObserveClient records the client's certificate.
func (m *Member) ObserveClient(pair tls.Certificate) {
	if len(pair.Certificate) == 0 {
		return
	}
	if leaf, err := x509.ParseCertificate(pair.Certificate[0]); err == nil { // otherwise the handshake fails
		m.observe(certificate{leaf, "client"})
	}
}

// observeServer records the server's certificate, and the chain that stays valid the longest.
func (m *Member) observeServer(state tls.ConnectionState) {
	if len(state.PeerCertificates) > 0 {
		m.observe(certificate{state.PeerCertificates[0], "server"})
	}
	var best *x509.Certificate
	for _, chain := range state.VerifiedChains {
		first := chain[0]
		for _, c := range chain {
			if c.NotAfter.Before(first.NotAfter) {
				first = c
			}
		}
		if best == nil || first.NotAfter.After(best.NotAfter) {
			best = first
		}
	}
	if best != nil && !best.Equal(state.PeerCertificates[0]) {
		m.observe(certificate{best, "CA"})
	}
}

// observeRejected records the certificate for which a handshake has failed, if it has expired.
func (m *Member) observeRejected(err error) {
	var invalid x509.CertificateInvalidError
	if errors.As(err, &invalid) && invalid.Reason == x509.Expired && time.Now().After(invalid.Cert.NotAfter) {
		role := "server"
		if invalid.Cert.IsCA {
			role = "CA"
		}
		m.observe(certificate{invalid.Cert, role})
	}
}

func (m *Member) observe(c certificate) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.soonest == nil || c.moreUrgent(*m.soonest, time.Now()) {
		m.soonest = &c
	}
}

// checkCertificate reports the most urgent certificate. It reports nothing without TLS. If the connection has failed, the
// server's certificates may be missing, so it reports only problems.
func (m *Member) checkCertificate(now time.Time, connected bool) {
	m.mu.Lock()
	c := m.soonest
	m.mu.Unlock()
	if c == nil {
		return
	}
	name, expiry := cmp.Or(c.Subject.CommonName, c.SerialNumber.String()), c.NotAfter.UTC().Format(time.RFC3339)
	const remedy = "renew the certificate; new connections fail once it has expired"
	switch severity := c.severity(now); {
	case now.After(c.NotAfter):
		m.Add(Certificate, Critical, remedy, "the %s certificate %q expired at %s", c.role, name, expiry)
	case severity != OK:
		m.Add(Certificate, severity, remedy, "the %s certificate %q expires at %s", c.role, name, expiry)
	case connected:
		m.OK(Certificate, "the certificates are valid until %s", expiry)
	}
}
