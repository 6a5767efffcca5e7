package etcd

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
)

const (
	// minConnAge is the minimum age at which a connection may be closed. It limits the reconnect rate when the whole
	// cluster has no leader.
	minConnAge = time.Second
	// maxResponseWait is how long a member may go without responding before it is considered paused or unreachable.
	maxResponseWait = 2 * time.Second
)

// A singleEndpoint provides failover for a client that has only one address, which may be a load balancer or a
// Kubernetes Service in front of all members. The client library balances across several addresses by itself, but with
// one it stays connected to the same member, even if that member is partitioned from the others. Closing the connection
// lets the next one reach another member.
//
// The methods of a nil *singleEndpoint do nothing.
type singleEndpoint struct {
	mu   sync.Mutex
	conn *trackedConn // the latest connection, or nil
}

// reconnectIfUnhealthy closes the connection if err shows that the member has no leader or is unresponsive.
func (e *singleEndpoint) reconnectIfUnhealthy(err error) {
	if e == nil || err == nil {
		return
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.conn == nil || time.Since(e.conn.createdAt) < minConnAge {
		return
	}
	err = serverError(err)
	timedOut := errors.Is(err, context.DeadlineExceeded) || grpcCode(err) == codes.DeadlineExceeded
	if errors.Is(err, rpctypes.ErrNoLeader) || timedOut && e.conn.unansweredFor() > maxResponseWait {
		_ = e.conn.Close() // gRPC's next read fails, and it reconnects
		e.conn = nil
	}
}

// credentials wraps creds so that the endpoint tracks the connections that use them.
func (e *singleEndpoint) credentials(creds credentials.TransportCredentials) credentials.TransportCredentials {
	if e == nil {
		return creds
	}
	return &trackingCredentials{creds, e}
}

// trackingCredentials captures gRPC's connections during the handshake. A custom dialer could do the same, but would
// replace gRPC's own, which supports proxies.
type trackingCredentials struct {
	credentials.TransportCredentials
	endpoint *singleEndpoint
}

// ClientHandshake implements credentials.TransportCredentials.
func (c *trackingCredentials) ClientHandshake(ctx context.Context, authority string, raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	conn, info, err := c.TransportCredentials.ClientHandshake(ctx, authority, raw)
	if err != nil {
		return nil, nil, err
	}
	tracked := &trackedConn{Conn: conn, createdAt: time.Now()}
	c.endpoint.mu.Lock()
	defer c.endpoint.mu.Unlock()
	c.endpoint.conn = tracked
	return tracked, info, nil
}

// Clone implements credentials.TransportCredentials.
func (c *trackingCredentials) Clone() credentials.TransportCredentials {
	return &trackingCredentials{c.TransportCredentials.Clone(), c.endpoint}
}

// A trackedConn records how long it has been waiting for a response.
type trackedConn struct {
	net.Conn
	createdAt time.Time

	mu           sync.Mutex
	pendingSince time.Time // time of the first write since the last read; zero if there was none
}

func (c *trackedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.mu.Lock()
	defer c.mu.Unlock()
	if n > 0 {
		c.pendingSince = time.Time{}
	}
	return n, err
}

func (c *trackedConn) Write(b []byte) (int, error) {
	c.mu.Lock()
	if c.pendingSince.IsZero() {
		c.pendingSince = time.Now()
	}
	c.mu.Unlock()
	return c.Conn.Write(b)
}

func (c *trackedConn) unansweredFor() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.pendingSince.IsZero() {
		return 0
	}
	return time.Since(c.pendingSince)
}
