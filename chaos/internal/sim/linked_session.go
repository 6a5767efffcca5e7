package sim

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

// A linkedSession is a session of a linkedStore. It has no optional interfaces.
type linkedSession struct {
	session  memorySession
	ensemble *ensemble
	link     *link
	done     chan struct{}

	ctx  context.Context // canceled by Close
	stop context.CancelFunc
}

func newLinkedSession(session memorySession, e *ensemble, l *link) *linkedSession {
	s := &linkedSession{session: session, ensemble: e, link: l, done: make(chan struct{})}
	s.ctx, s.stop = context.WithCancel(context.Background())
	l.run.background.Go(func() { // exits when the session ends or is closed
		select {
		case <-s.ctx.Done():
		case <-session.Done():
			if l.travel(s.ctx, stallReplies) {
				close(s.done)
			}
		}
	})
	return s
}

func (s *linkedSession) ID() string            { return s.session.ID() }
func (s *linkedSession) TTL() time.Duration    { return s.session.TTL() }
func (s *linkedSession) Done() <-chan struct{} { return s.done }

func (s *linkedSession) Renew(ctx context.Context) error {
	return exec(ctx, s.link, "Renew", s.session.Renew)
}

func (s *linkedSession) Close(ctx context.Context) error {
	s.stop()
	return exec(ctx, s.link, "Close", s.session.Close)
}

// enter sends a request that creates an entry until it gets a reply. Only the first copy to arrive takes effect.
func enter[T any](ctx context.Context, s *linkedSession, request func(context.Context) (driver.Entry, T, error)) (driver.Entry, T, error) {
	var own driver.Entry
	var other, zero T
	once := sync.OnceValue(func() (err error) {
		s.ensemble.mu.Lock() // excludes CreateEntry
		defer s.ensemble.mu.Unlock()
		own, other, err = request(context.Background())
		return err
	})
	if err := reconnecting(ctx, func() error { return exec(ctx, s.link, "Enter", func(context.Context) error { return once() }) }); err != nil {
		return driver.Entry{}, zero, err
	}
	return s.ensemble.present(own), other, nil
}

// enterQueue is like enter, for a request that also returns the predecessor.
func (s *linkedSession) enterQueue(ctx context.Context, request func(context.Context) (driver.Entry, *driver.Entry, error)) (driver.Entry, *driver.Entry, error) {
	own, ahead, err := enter(ctx, s, request)
	return own, s.presentAhead(ahead), err
}

func (s *linkedSession) presentAhead(ahead *driver.Entry) *driver.Entry {
	if ahead == nil {
		return nil
	}
	return new(s.ensemble.present(*ahead))
}

func (s *linkedSession) Enter(ctx context.Context, q driver.Queue, value []byte) (driver.Entry, *driver.Entry, error) {
	return s.enterQueue(ctx, func(ctx context.Context) (driver.Entry, *driver.Entry, error) { return s.session.Enter(ctx, q, value) })
}

// Update makes each write conditional on the entry's version, so that a late one cannot undo a later Update or Extend.
func (s *linkedSession) Update(ctx context.Context, own driver.Entry, value []byte) (driver.Entry, error) {
	stored, err := write(ctx, s.link, "Update", func(ctx context.Context) (stored driver.Entry, err error) {
		err = s.ensemble.withCurrent(own, func(current driver.Entry) (err error) {
			stored, err = current, driver.ErrConflict
			if current.Version == own.Version {
				stored, err = s.session.Update(ctx, own, value)
			}
			return err
		})
		if errors.Is(err, driver.ErrGone) { // reports whether the whole session has ended
			return s.session.Update(ctx, own, value)
		}
		return stored, err
	})
	switch {
	case errors.Is(err, driver.ErrConflict):
		return s.Update(ctx, stored, value)
	case err != nil:
		return own, err
	}
	return s.ensemble.present(stored), nil
}

func (s *linkedSession) Leave(ctx context.Context, own driver.Entry) error {
	return exec(ctx, s.link, "Leave", func(ctx context.Context) error { return s.session.Leave(ctx, own) })
}

func (s *linkedSession) Ahead(ctx context.Context, own driver.Entry) (*driver.Entry, error) {
	ahead, err := read(ctx, s.link, func(ctx context.Context) (*driver.Entry, error) { return s.session.Ahead(ctx, own) })
	return s.presentAhead(ahead), err
}

func (s *linkedSession) Await(ctx context.Context, other driver.Entry) error {
	return s.link.stream(ctx, func(ctx context.Context, receive func() bool) error {
		defer receive()
		return s.session.Await(ctx, other)
	})
}
