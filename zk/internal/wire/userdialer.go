package wire

import (
	"net"
	"sync/atomic"
	"time"

	gozk "github.com/go-zookeeper/zk"
)

// UserDialer implements zk.Dialer for a connection with the given session timeout.
func UserDialer(timeout time.Duration) gozk.Dialer {
	lastRead, moved := new(atomic.Int64), new(atomic.Bool)
	lastRead.Store(time.Now().UnixNano())
	return func(network, address string, connect time.Duration) (net.Conn, error) {
		conn, err := net.DialTimeout(network, address, connect)
		if err != nil {
			return nil, err
		}
		now, wait := time.Now(), min(timeout/3, 5*time.Second)
		// Each attempt that reaches a server renews the session, even if the reply is lost. Once the session's
		// holds are lost anyway, it must be allowed to expire, or no other client could acquire its locks.
		if now.Sub(time.Unix(0, lastRead.Load())) > timeout/2 {
			wait = 2 * timeout
		}
		return &userConn{Conn: conn, lastRead: lastRead, deadline: now.Add(wait), lag: userLag{patience: patience(timeout), moved: moved}}, nil
	}
}

// A userConn validates replies, limits the wait for the first one, and closes itself if its server lags. Only one goroutine
// may read from it at a time.
type userConn struct {
	net.Conn
	lastRead *atomic.Int64 // when data last arrived from any server, in Unix nanoseconds
	deadline time.Time     // for the first reply
	replied  bool
	replies  replyStream
	lag      userLag
}

// Read implements net.Conn.
func (c *userConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > 0 {
		if invalid := c.replies.feed(b[:n], c.lag.received); invalid != nil {
			return 0, invalid
		}
		c.replied = true
		c.lastRead.Store(time.Now().UnixNano())
		c.lag.leaveIfDue(c.Conn)
	}
	return n, err
}

// Write implements net.Conn. It relies on go-zookeeper writing one whole packet per call.
func (c *userConn) Write(b []byte) (int, error) {
	c.lag.sent(b)
	return c.Conn.Write(b)
}

// SetReadDeadline implements net.Conn.
func (c *userConn) SetReadDeadline(t time.Time) error {
	if !c.replied && (t.IsZero() || t.After(c.deadline)) {
		t = c.deadline
	}
	return c.Conn.SetReadDeadline(t)
}
