// Package wire implements the parts of the ZooKeeper client protocol that the driver needs and go-zookeeper lacks. It
// is not a general client: use go-zookeeper for everything that it can do.
//
// The driver never handles encoded data. It controls a connection through [Transport], and recursive watches and bulk
// reads run on a separate [TreeConn]. Each piece fills a gap:
//
//	Piece                  What go-zookeeper can't do
//	dialer.go              Stop when its session expires: it silently starts a new one. Fail over quickly: it waits
//	                       almost seven session timeouts for a handshake, and a second before redialing a lone server.
//	                       Dial by host name, which TLS needs.
//	conn.go, handshake.go  Report the granted session timeout, on which every hold's deadline depends. Report whether
//	                       the server confirmed a close, or end a session whose server does not respond.
//	failures.go            Report why each server is unusable.
//	liveness.go            Leave a silent server soon: it waits for two thirds of the session timeout.
//	lag.go, move.go        Leave a server that responds, but lags behind the others.
//	packet.go              Survive a peer that is not ZooKeeper: it allocates whatever length it reads, and panics on a
//	                       short reply.
//	pipeline.go            Send several requests in one write, which saves each Lock a round trip. Return a reply's
//	                       zxid, which is the source of fencing tokens. Avoid two goroutine switches per request.
//	                       Remove a watch.
//	tree.go                Set a recursive watch, or read many nodes in one request (both since ZooKeeper 3.6).
//	sasl.go                Authenticate with SASL.
//	code.go                Identify newer error codes, such as an exceeded quota: it returns them only as text.
//	userdialer.go          What is possible of the above for a connection that the user creates.
//
// request.go encodes and decodes the messages for pipeline.go and tree.go, and xid.go numbers those of pipeline.go.
package wire

import (
	"context"
	"time"
)

// A Transport manages the network connections beneath one go-zookeeper connection, which has at most one session.
// [Connect] returns both. Its methods are safe for concurrent use.
type Transport interface {
	// Pipeline returns the pipeline of the current network connection, or nil if none is ready.
	Pipeline() *Pipeline
	// SessionTimeout returns the session timeout that the server granted.
	SessionTimeout() time.Duration
	// Server returns the address of the server that last accepted the session.
	Server() string
	// Dials returns the number of connection attempts so far.
	Dials() int
	// LastErr summarizes the latest failure of each server since the last successful attempt, or returns nil.
	LastErr() error
	// Established returns a channel that is closed once go-zookeeper has the session.
	Established() <-chan struct{}
	// Refused returns a channel that is closed if every server refuses the first attempt to connect.
	Refused() <-chan struct{}
	// Denied returns a context that is canceled, with the reason as its cause, when the transport stops connecting
	// because SASL authentication has failed permanently.
	Denied() context.Context
	// Lost returns a channel that is closed on the first disconnect after the session was established.
	Lost() <-chan struct{}
	// Expired returns a channel that is closed when a server rejects the session. Later requests get no reply.
	Expired() <-chan struct{}
	// DropIfIdle switches to the next server if nothing has been received since the given time.
	DropIfIdle(since time.Time)
	// Pin keeps the session from leaving a lagging server until unpin is called, but for at most an eighth of the session
	// timeout. If a move has begun, Pin first waits for it or for ctx. unpin is idempotent.
	Pin(ctx context.Context) (unpin func())
	// Stay keeps an established session from ever leaving a server because it lags.
	Stay()
	// LaggardLast returns servers in the same order, except that the one that the session last left for lagging is at the end.
	LaggardLast(servers []string) []string
	// Reattach returns once a server has accepted the session on a connection that was opened after start. It
	// reconnects if necessary.
	Reattach(ctx context.Context, start time.Time) error
	// Close closes the go-zookeeper connection and waits for its goroutines. If a server is connected, that also ends
	// the session. Close must be called only once.
	Close(ctx context.Context)
	// EndSession returns nil once the session is known to have ended. If no server confirmed Close, it closes the
	// session over a new connection. If SASL prevents that, it fails permanently and lets the session expire.
	EndSession(ctx context.Context) error
}
