package zk

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	gozk "github.com/go-zookeeper/zk"

	"github.com/lockctl/lockctl/internal/concurrency/lifetime"
	"github.com/lockctl/lockctl/internal/connect/onecluster"
	"github.com/lockctl/lockctl/internal/connect/reach"
	"github.com/lockctl/lockctl/zk/internal/wire"
)

// A conn is a go-zookeeper connection, either passed to Open by the user or created by Dial.
//
// go-zookeeper's calls take no context, so each runs in a goroutine until it gets a reply or the connection is closed.
// Closing a connection from Dial waits for all of its calls. Calls on a user's connection can outlive the client.
type conn struct {
	lib       *gozk.Conn
	transport wire.Transport // nil for a user's connection
	budget    *budget

	authorized bool // credentials were added; guarded by store.openSem

	closeOnce sync.Once
	calls     lifetime.Group
}

// dialConn starts connecting to the servers, in order, and keeps trying until the conn is closed.
func dialConn(servers []string, timeout time.Duration, o *Options, guard *onecluster.Guard) (*conn, error) {
	lib, transport, err := wire.Connect(servers, timeout, o.tls, o.sasl, guard)
	if err != nil {
		return nil, err
	}
	if o.DisconnectIsLoss {
		transport.Stay()
	}
	return &conn{lib: lib, transport: transport, budget: newBudget(lib)}, nil
}

// pipeline returns the current pipeline, or nil if requests must go through go-zookeeper.
func (c *conn) pipeline() *wire.Pipeline {
	if c.transport == nil {
		return nil
	}
	return c.transport.Pipeline()
}

// withDialError adds the reasons why the servers are unusable to err, if any are known. Those reasons replace
// the text of a timeout or errAllRefused, which would add no information.
func (c *conn) withDialError(err error) error {
	if c.transport == nil {
		return err
	}
	dialErr := c.transport.LastErr()
	switch {
	case dialErr == nil:
		return err
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, errAllRefused):
		return &reach.Error{Text: dialErr.Error(), Kind: err, Cause: dialErr}
	default:
		return fmt.Errorf("%w: %w", err, dialErr)
	}
}

// detach stops using the user's connection. It waits briefly for calls in flight, and abandons the rest.
func (c *conn) detach() {
	defer c.budget.leave()
	select {
	case <-c.calls.Close():
	case <-time.After(wire.CloseTimeout):
	}
}

// close closes a connection from Dial and waits for its goroutines to exit. If a server is connected, that also ends
// the session. close is idempotent.
func (c *conn) close(ctx context.Context) {
	c.closeOnce.Do(func() {
		callsDone := c.calls.Close()
		c.transport.Close(ctx)
		<-callsDone
	})
}
