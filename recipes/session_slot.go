package recipes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/flight"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/text/errdetail"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A sessionSlot holds one session at a time, and opens the next on demand. A client's recipes share one slot. On most
// stores, a wait for a detached hold needs a private slot, because the hold takes its session along.
type sessionSlot struct {
	client  *Client
	ctx     context.Context // canceled when the slot or its client is closed
	private bool

	connects flight.Group[*session]
	current  *session // guarded by client.mu, which orders it against Close
}

// newPrivateSlot returns a new slot. The caller must call closeSlot, even if the client is closed first.
func (c *Client) newPrivateSlot() (_ *sessionSlot, closeSlot func()) {
	ctx, cancel := context.WithCancel(c.ctx)
	slot, ended := &sessionSlot{client: c, ctx: ctx, private: true}, make(chan struct{})
	context.AfterFunc(ctx, func() {
		defer close(ended)
		_ = slot.endSession() // an unconfirmed close only leaves the session to expire
	})
	return slot, func() {
		if ctx.Err() == nil {
			slot.finishReleases(context.Background())
		}
		cancel()
		<-ended
	}
}

// slot returns the slot whose sessions own the lock's entries.
func (l *lockable) slot() *sessionSlot { return cmp.Or(l.sessions, l.client.sessions) }

// live returns the live session, or nil if there is none.
func (slot *sessionSlot) live() *session {
	slot.client.mu.Lock()
	defer slot.client.mu.Unlock()
	if slot.current == nil || slot.current.ended() {
		return nil
	}
	return slot.current
}

// session returns the live session, and opens one if there is none. Its errors have already been through mapError. The
// session is not rotated until the caller has called its done method.
func (slot *sessionSlot) session(ctx context.Context) (*session, error) {
	c := slot.client
	c.mu.Lock()
	if slot.closedLocked() || c.settled != nil {
		c.mu.Unlock()
		return nil, ErrClosed
	}
	slot.rotateLocked()
	if slot.current != nil && !slot.current.ended() {
		defer c.mu.Unlock()
		slot.current.users.Add(1)
		return slot.current, nil
	}
	c.mu.Unlock()

	call := slot.startConnect(slot.connect)
	select {
	case <-call.Done():
	case <-ctx.Done():
		return nil, errdetail.Errorf(ErrUnavailable, "gave up waiting for a session to open: %w", ctx.Err())
	}
	s, err := call.Result()
	switch {
	case errors.Is(err, errEarly):
		return slot.session(ctx)
	case err == nil:
		s.users.Add(1)
	}
	return s, err
}

// startConnect returns the attempt in flight. It starts one with connect if there is neither an attempt nor a live session.
func (slot *sessionSlot) startConnect(connect func() (*session, error)) *flight.Call[*session] {
	return flight.Any(&slot.connects, flight.Request[*session]{
		Do: connect, Owner: &slot.client.tasks, ErrClosed: ErrClosed,
		Cached: func() (*session, bool) {
			s := slot.live()
			return s, s != nil
		},
	})
}

// connectEarly starts opening the first session of a client that has not been used yet.
func (slot *sessionSlot) connectEarly() {
	slot.startConnect(func() (*session, error) {
		s, err := slot.connect()
		if err != nil {
			return nil, errEarly
		}
		return s, nil
	})
}

func (slot *sessionSlot) closedLocked() bool {
	return slot.client.tasks.Closed() || slot.ctx.Err() != nil
}

// connect opens a session. Several callers may be waiting for the result, so it uses none of their contexts.
func (slot *sessionSlot) connect() (*session, error) {
	c := slot.client
	// A server can have thousands of private slots. They take turns, so that a burst does not use up their ConnectTimeout.
	if slot.private {
		if turn, ok := c.entering.Acquire(slot.ctx, nil, driver.Queue{}); ok {
			defer turn.Release()
		}
	}
	ctx, cancel := context.WithTimeout(slot.ctx, c.opts.ConnectTimeout)
	defer cancel()
	start := time.Now()
	drv, requested, err := c.openSession(ctx)
	if err == nil {
		start = renewIfSlow(ctx, drv, start)
		c.opts.Trace.opened(c, drv, start)
	}
	var s *session
	c.mu.Lock()
	closed := slot.closedLocked()
	if err == nil {
		s = startStoreSession(slot, drv, start, requested)
		if !closed {
			slot.current = s
		}
	}
	c.mu.Unlock()
	switch {
	case closed && err == nil:
		s.terminate(&LostError{Reason: LostClosed})
		return nil, ErrClosed
	case closed:
		return nil, ErrClosed
	case err != nil:
		return nil, fmt.Errorf("open session: %w", mapError(err))
	}
	return s, nil
}

// endSession ends the last session of a closed slot, and returns the store's reply. It must be called only once.
func (slot *sessionSlot) endSession() error {
	slot.client.mu.Lock()
	current := slot.current
	slot.client.mu.Unlock()
	if current == nil {
		return nil
	}
	current.terminate(&LostError{Reason: LostClosed})
	return <-current.closeResult
}

// renewIfSlow renews a new session if opening it, from start, has used up much of the TTL. It returns the time from which
// the deadline counts. It retries while less than half of the TTL is left, because the session could otherwise be lost
// before its first use.
func renewIfSlow(ctx context.Context, drv driver.Life, start time.Time) time.Time {
	if time.Since(start) <= drv.TTL()/renewDivisor {
		return start
	}
	for {
		sent := time.Now()
		err := drv.Renew(ctx)
		if err == nil {
			start = sent
		}
		if isPermanent(err) || time.Since(start) < drv.TTL()/2 || retry.Sleep(ctx, min(drv.TTL()/retryDivisor, retry.DefaultMax)) != nil {
			return start
		}
	}
}
