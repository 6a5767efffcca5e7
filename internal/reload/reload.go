// Package reload loads certificates, keys and passwords from files that may be rotated while the program runs.
package reload

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
)

// A File is reread on each use. Pipes and devices, such as /dev/stdin, are read only once.
type File struct {
	name     string
	readOnce bool // the file is a pipe or a device

	mu   sync.Mutex
	last []byte // nil until the first successful read
}

// NewFile returns a File for name. It does not open the file.
func NewFile(name string) *File {
	info, err := os.Stat(name)
	return &File{name: name, readOnce: err == nil && !info.Mode().IsRegular()}
}

// Read returns the file's content. If the file is missing, unreadable or empty, as it can be during a rotation,
// Read returns the previous content, if there is any.
func (f *File) Read() ([]byte, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	info, err := os.Stat(f.name)
	if f.last != nil && (err != nil || !info.Mode().IsRegular()) {
		return f.last, nil
	}
	data, err := os.ReadFile(f.name)
	if f.last != nil && (err != nil || Line(data) == "") {
		return f.last, nil
	}
	if err == nil {
		f.last = data
	}
	return data, err
}

// IsStale reports whether the file is currently missing, unreadable or empty, so that Read returns its previous
// content. A file that can be read only once is never withdrawn.
func (f *File) IsStale() bool {
	if f.readOnce {
		return false
	}
	data, err := os.ReadFile(f.name)
	return err != nil || Trim(data) == ""
}

// A Password is either fixed or read from a file.
type Password struct {
	file  *File // nil for a fixed password
	fixed string
}

// FixedPassword returns a password that never changes.
func FixedPassword(text string) *Password { return &Password{fixed: text} }

// NewPassword returns a password that is read from file, or the fixed password if file is "".
func NewPassword(file, fixed string) (*Password, error) {
	if file == "" {
		return FixedPassword(fixed), nil
	}
	p := &Password{file: NewFile(file)}
	_, err := p.file.Read()
	return p, err
}

// Current returns the current password. For a file, that is the result of [Line].
func (p *Password) Current() string {
	if p.file == nil {
		return p.fixed
	}
	return Line(p.Raw())
}

// Raw returns the fixed password or the file's current content, unchanged. The caller must not modify it.
func (p *Password) Raw() []byte {
	if p.file == nil {
		return []byte(p.fixed)
	}
	data, _ := p.file.Read() // falls back to the content that NewPassword read
	return data
}

// IsStale reports whether the password file is currently missing, unreadable or empty.
func (p *Password) IsStale() bool { return p.file != nil && p.file.IsStale() }

// TLS provides client TLS configurations whose certificates are reloaded for each connection.
type TLS struct {
	fixed         *tls.Config // nil if the configuration comes from files
	serverName    string
	ca, cert, key *File // nil if not configured

	mu   sync.Mutex
	pool *x509.CertPool
	pair []tls.Certificate
}

// FixedTLS returns a TLS that always uses config.
func FixedTLS(config *tls.Config) *TLS { return &TLS{fixed: config} }

// NewTLS loads the given files, and skips those whose name is "". serverName is the expected name in the server's
// certificate; "" means the host that is dialed.
func NewTLS(serverName, ca, cert, key string) (*TLS, error) {
	t := &TLS{serverName: serverName}
	if ca != "" {
		t.ca = NewFile(ca)
		if err := t.loadCA(); err != nil {
			return nil, err
		}
	}
	if cert != "" {
		t.cert, t.key = NewFile(cert), NewFile(key)
		if err := t.loadPair(); err != nil {
			return nil, err
		}
	}
	return t, nil
}

// Config returns the configuration for a new connection, or nil if t is nil. While a file is unusable, such as
// when the key has been rotated but its certificate has not, Config keeps using the last valid content.
func (t *TLS) Config() *tls.Config {
	switch {
	case t == nil:
		return nil
	case t.fixed != nil:
		return t.fixed
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ca != nil {
		_ = t.loadCA()
	}
	if t.cert != nil {
		_ = t.loadPair()
	}
	return &tls.Config{MinVersion: tls.VersionTLS12, ServerName: t.serverName, RootCAs: t.pool, Certificates: t.pair}
}

// Handshake performs a TLS handshake on conn, which is connected to address (host:port). It closes conn on failure.
func (t *TLS) Handshake(ctx context.Context, conn net.Conn, address string) (net.Conn, error) {
	config := t.Config()
	if config.ServerName == "" {
		host, _, _ := net.SplitHostPort(address) // valid, because the dial succeeded
		config = config.Clone()
		config.ServerName = host
	}
	secure := tls.Client(conn, config)
	if err := secure.HandshakeContext(ctx); err != nil {
		_ = conn.Close() // report the handshake error instead
		return nil, fmt.Errorf("TLS handshake with %s: %w", address, err)
	}
	return secure, nil
}

func (t *TLS) loadCA() error {
	pem, err := t.ca.Read()
	if err != nil {
		return fmt.Errorf("has a cacert file that cannot be read: %w", err)
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(Decode(pem)) {
		return errors.New("has a cacert file that contains no PEM certificate: " + t.ca.name)
	}
	t.pool = pool
	return nil
}

func (t *TLS) loadPair() error {
	cert, err := t.cert.Read()
	if err != nil {
		return fmt.Errorf("has a cert and key that cannot be loaded: %w", err)
	}
	key, err := t.key.Read()
	if err != nil {
		return fmt.Errorf("has a cert and key that cannot be loaded: %w", err)
	}
	pair, err := tls.X509KeyPair(Decode(cert), Decode(key))
	if err != nil {
		return fmt.Errorf("has a cert and key that cannot be loaded: %w", err)
	}
	t.pair = []tls.Certificate{pair}
	return nil
}
