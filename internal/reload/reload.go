// Package reload reads certificates, keys and passwords from files that are renewed while a
// program runs.
package reload

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
)

// A File is a file that is read anew each time. What can be read once only, such as
// /dev/stdin, is read once.
type File struct {
	name string
	once bool // it is a pipe or a device

	mu   sync.Mutex
	last []byte // nil until it was read
}

// NewFile returns the file of that name, which Read opens.
func NewFile(name string) *File {
	info, err := os.Stat(name)
	return &File{name: name, once: err == nil && !info.Mode().IsRegular()}
}

// Read returns what the file has. While it is missing, can't be read, or is empty as it is
// being written, that is what it had before.
func (f *File) Read() ([]byte, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	info, err := os.Stat(f.name)
	if f.last != nil && (err != nil || !info.Mode().IsRegular()) {
		return f.last, nil
	}
	data, err := os.ReadFile(f.name)
	if f.last != nil && (err != nil || len(data) == 0) {
		return f.last, nil
	}
	if err == nil {
		f.last = data
	}
	return data, err
}

// Withdrawn reports whether the file is missing, unreadable or empty now, so that Read returns its earlier content. A file
// that can be read only once is never withdrawn.
func (f *File) Withdrawn() bool {
	if f.once {
		return false
	}
	data, err := os.ReadFile(f.name)
	return err != nil || len(bytes.TrimSpace(data)) == 0
}

// A Password is one that a file has, or a fixed one.
type Password struct {
	file  *File // nil for a fixed one
	fixed string
}

// FixedPassword is one that does not change.
func FixedPassword(text string) *Password { return &Password{fixed: text} }

// NewPassword reads the file or, if its name is "", returns the fixed one.
func NewPassword(file, fixed string) (*Password, error) {
	if file == "" {
		return FixedPassword(fixed), nil
	}
	p := &Password{file: NewFile(file)}
	_, err := p.file.Read()
	return p, err
}

// Now is the password, without the line's end and the mark that Windows begins files with, for a connection that is made
// now.
func (p *Password) Now() string {
	if p.file == nil {
		return p.fixed
	}
	data, _ := p.file.Read() // which has been read before
	return string(bytes.TrimRight(bytes.TrimPrefix(data, []byte("\uFEFF")), "\r\n"))
}

// Withdrawn reports whether the password's file is missing, unreadable or empty now.
func (p *Password) Withdrawn() bool { return p.file != nil && p.file.Withdrawn() }

// TLS has the configurations of connections whose certificates are renewed.
type TLS struct {
	fixed         *tls.Config // nil if there are files
	server        string
	ca, cert, key *File // nil for none

	mu   sync.Mutex
	pool *x509.CertPool
	pair []tls.Certificate
}

// FixedTLS has a configuration that does not change.
func FixedTLS(config *tls.Config) *TLS { return &TLS{fixed: config} }

// NewTLS reads the files, whose names are "" for none. server is the name that the server's
// certificate must have, "" for the one that is connected to.
func NewTLS(server, ca, cert, key string) (*TLS, error) {
	t := &TLS{server: server}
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

// Config returns the configuration for a connection that is made now. While a file is of no
// use, as when the key is new and its certificate isn't yet, what it had before counts. A nil TLS
// has no configuration, nil.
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
	return &tls.Config{MinVersion: tls.VersionTLS12, ServerName: t.server, RootCAs: t.pool, Certificates: t.pair}
}

// Client secures a connection to the address host:port. It closes the connection if it can't.
func (t *TLS) Client(ctx context.Context, conn net.Conn, address string) (net.Conn, error) {
	config := t.Config()
	if config.ServerName == "" {
		host, _, _ := net.SplitHostPort(address) // it was dialled
		config = config.Clone()
		config.ServerName = host
	}
	secure := tls.Client(conn, config)
	if err := secure.HandshakeContext(ctx); err != nil {
		_ = conn.Close() // the first error is the one to report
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
	if !pool.AppendCertsFromPEM(pem) {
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
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		return fmt.Errorf("has a cert and key that cannot be loaded: %w", err)
	}
	t.pair = []tls.Certificate{pair}
	return nil
}
