package tlsconfig

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"sync"

	"github.com/lockctl/lockctl/internal/connect/reload"
)

// A Loader provides TLS configurations whose certificates are reloaded for each connection. It is safe for concurrent
// use.
type Loader struct {
	fixed         *tls.Config // nil if the configuration comes from settings
	settings      Settings
	ca, cert, key *reload.File // nil if not configured

	mu   sync.Mutex
	pool *x509.CertPool
	pair []tls.Certificate
}

// Fixed returns a Loader that always uses config.
func Fixed(config *tls.Config) *Loader { return &Loader{fixed: config} }

// Load loads the files that s names. It returns nil if s does not enable TLS. An error's text continues a sentence
// whose subject is the URL.
func Load(s Settings) (*Loader, error) {
	if !s.Enabled() {
		return nil, nil
	}
	l := &Loader{settings: s}
	if s.CACert != "" {
		l.ca = reload.NewFile(s.CACert)
		if err := l.loadCA(); err != nil {
			return nil, err
		}
	}
	if s.Cert != "" {
		l.cert, l.key = reload.NewFile(s.Cert), reload.NewFile(s.Key)
		if err := l.loadPair(); err != nil {
			return nil, err
		}
	}
	return l, nil
}

// Config returns the configuration for a new connection, or nil if l is nil. While a file is unusable, such as
// when the key has been rotated but its certificate has not, Config keeps using the last valid content.
func (l *Loader) Config() *tls.Config {
	switch {
	case l == nil:
		return nil
	case l.fixed != nil:
		return l.fixed
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ca != nil {
		_ = l.loadCA()
	}
	if l.cert != nil {
		_ = l.loadPair()
	}
	// crypto/tls verifies either both the chain and the name, or neither.
	config := &tls.Config{RootCAs: l.pool, Certificates: l.pair, InsecureSkipVerify: l.settings.Level < VerifyFull}
	if l.settings.Level == VerifyCA {
		config.VerifyConnection = verifyChain(l.pool)
	}
	l.settings.Restrict(config)
	return config
}

// ConfigFor is like Config, but the server name defaults to the host in address (host:port). If address is the path of
// a Unix socket, the default is localhost. l must not be nil.
func (l *Loader) ConfigFor(address string) *tls.Config {
	config := l.Config()
	if config.ServerName != "" {
		return config
	}
	config = config.Clone()
	config.ServerName = "localhost"
	if host, _, err := net.SplitHostPort(address); err == nil && host != "" && address[0] != '/' {
		config.ServerName = host
	}
	return config
}

// Handshake performs a TLS handshake on conn, which is connected to address. It closes conn on failure.
func (l *Loader) Handshake(ctx context.Context, conn net.Conn, address string) (net.Conn, error) {
	secure := tls.Client(conn, l.ConfigFor(address))
	if err := secure.HandshakeContext(ctx); err != nil {
		_ = conn.Close() // report the handshake error instead
		return nil, fmt.Errorf("TLS handshake with %s: %w", address, err)
	}
	return secure, nil
}

// Explain is like [Settings.Explain]. It returns err unchanged if l is nil or fixed, because no URL parameter would help.
func (l *Loader) Explain(err error) error {
	if l == nil || l.fixed != nil {
		return err
	}
	return l.settings.Explain(err)
}

func (l *Loader) loadCA() error {
	pem, err := l.ca.Read()
	if err != nil {
		return fmt.Errorf("has a cacert file that cannot be read: %w", err)
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(reload.Decode(pem)) {
		return errors.New("has a cacert file that contains no PEM certificate: " + l.settings.CACert)
	}
	l.pool = pool
	return nil
}

func (l *Loader) loadPair() error {
	cert, err := l.cert.Read()
	if err != nil {
		return fmt.Errorf("has a cert and key that cannot be loaded: %w", err)
	}
	key, err := l.key.Read()
	if err != nil {
		return fmt.Errorf("has a cert and key that cannot be loaded: %w", err)
	}
	switch {
	case reload.Trim(cert) == "":
		return errors.New("has a cert file that is empty: " + l.settings.Cert)
	case reload.Trim(key) == "":
		return errors.New("has a key file that is empty: " + l.settings.Key)
	}
	pair, err := tls.X509KeyPair(reload.Decode(cert), reload.Decode(key))
	if err != nil && isEncrypted(reload.Decode(key)) {
		return ErrEncryptedKey
	}
	if err != nil {
		return fmt.Errorf("has a cert and key that cannot be loaded: %w", err)
	}
	l.pair = []tls.Certificate{pair}
	return nil
}
