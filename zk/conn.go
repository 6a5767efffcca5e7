package zk

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	gozk "github.com/go-zookeeper/zk"

	"github.com/lockctl/lockctl/internal/lifetime"
	"github.com/lockctl/lockctl/internal/reach"
	"github.com/lockctl/lockctl/internal/reload"
)

// A conn is a go-zookeeper connection, either passed to Open by the user or created by Dial.
//
// go-zookeeper's calls take no context, so each runs in a goroutine until it gets a reply or the connection is closed.
// Closing a connection from Dial waits for all of its calls. Calls on a user's connection can outlive the client.
type conn struct {
	lib    *gozk.Conn
	dialer *dialer // nil for a user's connection
	budget *budget
	ended  chan struct{} // closed when the library's loop has ended; nil for a user's connection

	authorized bool // credentials were added; guarded by store.openSem

	closeOnce sync.Once
	calls     lifetime.Group
}

// silent is a logger for the library.
type silent struct{}

func (silent) Printf(string, ...any) {}

// dialConn starts connecting to the servers, in order, and keeps trying until the conn is closed.
func dialConn(servers []string, timeout time.Duration, secure *reload.TLS) (*conn, error) {
	d := newDialer(servers, timeout, secure)
	lib, events, err := gozk.Connect(servers, timeout, gozk.WithHostProvider(d), gozk.WithDialer(d.dial),
		gozk.WithEventCallback(d.event), gozk.WithLogger(silent{}), gozk.WithLogInfo(false))
	if err != nil {
		return nil, err
	}
	c := &conn{lib: lib, dialer: d, budget: newBudget(lib), ended: make(chan struct{})}
	go func() { // ends with the library's loop, which close waits for
		defer close(c.ended)
		for range events {
			continue // the callback has seen it
		}
	}()
	return c, nil
}

// withDialError adds the reason for the last failed connection attempt to err, if there is one. That reason replaces
// the text of a timeout or errAllRefused, which would add no information.
func (c *conn) withDialError(err error) error {
	if c.dialer == nil {
		return err
	}
	dialErr := c.dialer.lastErr()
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
	case <-time.After(closeWait):
	}
}

const (
	closeWait = time.Second            // for the server to confirm; the library waits as long
	parkWait  = 200 * time.Millisecond // for the library's loop to notice that it was shut
	queueWait = 5 * time.Millisecond   // for the library to queue its last request
)

// close closes a connection from Dial and waits for its goroutines to exit. If a server is connected, that also ends
// the session. close is idempotent.
func (c *conn) close(ctx context.Context) {
	c.closeOnce.Do(func() { c.shut(ctx) })
}

func (c *conn) shut(ctx context.Context) {
	called := c.calls.Close()
	closed := make(chan struct{})
	end := func() {
		c.lib.Close()
		close(closed)
	}
	if c.lib.State() == gozk.StateHasSession {
		go end() // waited for below
		select {
		case <-c.ended:
		case <-time.After(closeWait):
		case <-ctx.Done():
		}
		c.dialer.shut()
		close(c.dialer.release)
	} else {
		// The library's Close waits in vain for an answer to its last request, unless
		// its connecting loop runs and finds the request among those it has not sent.
		c.dialer.shut()
		select {
		case <-c.dialer.parked:
		case <-time.After(parkWait):
		}
		go end()              // waited for below
		time.Sleep(queueWait) // if it is too short, Close takes a second
		close(c.dialer.release)
	}
	<-closed
	<-c.ended
	<-called
}
