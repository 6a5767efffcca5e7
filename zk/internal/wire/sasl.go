package wire

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"time"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/zk/internal/sasl"
)

const (
	maxSASLReply = 64 << 10
	// denialGrace is how long an established session retries denied credentials, whose file may be in mid-rotation.
	denialGrace = 3 * time.Second
)

// A saslError is an error from a mechanism. It has no Unwrap method, because one server's denial must not make a request
// fail permanently while the session can continue on another server. See [Transport.Denied].
type saslError struct{ cause error }

// Error implements error.
func (e saslError) Error() string { return e.cause.Error() }

// denialOf returns the mechanism's error if err is a permanent authentication failure, and nil otherwise.
func denialOf(err error) error {
	if e, ok := errors.AsType[saslError](err); ok && (errors.Is(e.cause, driver.ErrDenied) || errors.Is(e.cause, recipes.ErrInvalid)) {
		return e.cause
	}
	return nil
}

// A saslConn authenticates between the server's handshake and the first request. It withholds the handshake from its
// reader until then, so that no request or watch is ever sent unauthenticated.
type saslConn struct {
	net.Conn
	exchange sasl.Exchange
	timeout  time.Duration // for each round trip
	in       io.Reader     // nil until the connection is authenticated
}

// withSASL makes a new connection authenticate, if the dialer has a mechanism. On failure, it closes conn. Getting the
// credentials precedes the handshake, which would renew a session that the client cannot use.
func (d *dialer) withSASL(ctx context.Context, conn net.Conn, server string) (net.Conn, error) {
	if d.sasl == nil {
		return conn, nil
	}
	host, _, _ := net.SplitHostPort(server) // the address was just dialed
	exchange, err := d.sasl.Start(ctx, host)
	if err != nil {
		_ = conn.Close()
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		d.attemptFailed(newFailure(server, false, saslError{err}), time.Now())
		return nil, saslError{err}
	}
	return &saslConn{Conn: conn, exchange: exchange, timeout: d.handshakeTimeout()}, nil
}

// Read implements net.Conn.
func (c *saslConn) Read(b []byte) (int, error) {
	if c.in == nil {
		packet, err := readSmallPacket(c.Conn)
		if h, ok := parseHandshake(packet); err == nil && ok && h.session != 0 {
			err = c.authenticate()
		}
		if err != nil {
			return 0, err
		}
		c.in = io.MultiReader(bytes.NewReader(frame(packet)), c.Conn)
	}
	return c.in.Read(b)
}

func (c *saslConn) authenticate() error {
	var challenge []byte
	for xid := int32(1); ; xid++ {
		token, done, err := c.exchange.Next(challenge)
		switch {
		case err != nil:
			return saslError{err}
		case done:
			return c.SetDeadline(time.Time{})
		}
		if challenge, err = c.roundTrip(xid, token); err != nil {
			return err
		}
	}
}

func (c *saslConn) roundTrip(xid int32, token []byte) ([]byte, error) {
	_ = c.SetDeadline(time.Now().Add(c.timeout))
	if _, err := c.Write(encodeRequest(xid, opSASL, appendString(nil, string(token)))); err != nil {
		return nil, err
	}
	packet, err := readPacket(c.Conn, maxSASLReply)
	if err != nil {
		return nil, err
	}
	d := decoder{rest: packet}
	replyXid, _, code, challenge := d.int32(), d.int64(), Code(d.int32()), d.bytes()
	switch {
	case code == authFailed, code == SASLRequired:
		return nil, saslError{c.exchange.Rejected()}
	case code != 0:
		return nil, code
	case d.short, replyXid != xid:
		return nil, errBadReply
	}
	return challenge, nil
}

func (d *dialer) Denied() context.Context { return d.denied }

// checkDenied cancels d.denied if every server has failed, and at least half of them with a denial. One misconfigured
// server thus cannot turn an election into a denial, nor can one stopped server hide a wrong password. The caller must
// hold d.mu.
func (d *dialer) checkDenied() {
	denials := slices.DeleteFunc(slices.Clone(d.failures), func(f failure) bool { return denialOf(f.err) == nil })
	untried := slices.ContainsFunc(d.servers, func(server string) bool { return !slices.Contains(d.failures.Servers(), server) })
	if untried || 2*len(denials) < len(d.failures) {
		d.deniedSince = time.Time{}
		return
	}
	if d.deniedSince.IsZero() {
		// Always retry once. A server keeps the DIGEST-MD5 user in a field that its connections share, so concurrent
		// logins of different users can fail.
		d.deniedSince = time.Now()
		return
	}
	if d.granted.session == 0 || time.Since(d.deniedSince) >= denialGrace {
		d.deny(denialOf(denials[0].err))
	}
}

// abandonClose reports whether EndSession must stop after an attempt has failed with err. With SASL, an attempt renews the
// session before it can close it, so endless retries could keep its locks held forever.
func (d *dialer) abandonClose(err error) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return errors.Is(err, SASLRequired) || d.sasl != nil && !d.closingSince.IsZero() && time.Since(d.closingSince) > d.granted.timeout
}
