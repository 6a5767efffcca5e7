package zk

import (
	"net"
	"sync/atomic"
	"time"

	gozk "github.com/go-zookeeper/zk"
)

// Dialer returns a dialer for a connection that will be passed to [Open]. The timeout is the session timeout:
//
//	conn, events, err := gozk.Connect(servers, timeout, gozk.WithDialer(zk.Dialer(timeout)))
//
// A server that is paused or still starting can accept a connection and never respond. By default, go-zookeeper
// then waits for almost seven times the session timeout, and all locks are lost. With this dialer, it tries the
// next server after a third of the timeout or 5 s, whichever is shorter.
func Dialer(timeout time.Duration) gozk.Dialer {
	heard := new(atomic.Int64)
	heard.Store(time.Now().UnixNano())
	return func(network, address string, connect time.Duration) (net.Conn, error) {
		conn, err := net.DialTimeout(network, address, connect)
		if err != nil {
			return nil, err
		}
		now, wait := time.Now(), min(timeout/3, 5*time.Second)
		// Each attempt prolongs the session if it arrives, even if no answer does. Once its
		// locks are lost anyway, the session must be left to expire, or nobody else gets them.
		if now.Sub(time.Unix(0, heard.Load())) > timeout/2 {
			wait = 2 * timeout
		}
		return &userConn{Conn: conn, heard: heard, limit: now.Add(wait)}, nil
	}
}

// userConn waits for the first answer until limit. One goroutine at a time reads from it.
type userConn struct {
	net.Conn
	heard    *atomic.Int64 // when a server last said something, in Unix nanoseconds
	limit    time.Time
	answered bool
	answers  answers
}

// Read implements net.Conn.
func (c *userConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > 0 {
		if bad := c.answers.feed(b[:n], func([]byte) {}); bad != nil {
			return 0, bad
		}
		c.answered = true
		c.heard.Store(time.Now().UnixNano())
	}
	return n, err
}

// SetReadDeadline implements net.Conn.
func (c *userConn) SetReadDeadline(t time.Time) error {
	if !c.answered && (t.IsZero() || t.After(c.limit)) {
		t = c.limit
	}
	return c.Conn.SetReadDeadline(t)
}
