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

// A conn is a go-zookeeper connection: the user's, or one of our own.
//
// The library's calls take no context, so each runs in a goroutine. It ends when
// the connection answers or is closed. Our own connections are closed, and all
// calls waited for, when they are not needed any more; how long a call to the
// user's connection lasts is up to that.
type conn struct {
	lib    *gozk.Conn
	dialer *dialer // nil for a user's connection
	budget *budget
	ended  chan struct{} // closed when the library's loop has ended; nil for a user's connection

	authorized bool // used by who opens a session

	closing sync.Once
	calls   lifetime.Group
}

// silent is a logger for the library.
type silent struct{}

func (silent) Printf(string, ...any) {}

// dialConn begins to connect to one of the servers, in their order, until it is closed.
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

// unconnected adds to an error why there is no connection, if that is known. That time was up, or
// that no server was left to try, goes without saying then.
func (c *conn) unconnected(err error) error {
	if c.dialer == nil {
		return err
	}
	why := c.dialer.lastErr()
	switch {
	case why == nil:
		return err
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, errRefused):
		return &reach.Error{Text: why.Error(), Kind: err, Cause: why}
	default:
		return fmt.Errorf("%w: %w", err, why)
	}
}

// detach gives up the user's connection. Calls that it has not answered within a
// moment are left to it.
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

// close closes a connection of our own and waits until nothing of it runs. If it
// is connected, the server ends the session; the dialer knows if it confirmed.
// It does nothing when called again.
func (c *conn) close(ctx context.Context) {
	c.closing.Do(func() { c.shut(ctx) })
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
