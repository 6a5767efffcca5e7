package sim

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/lockctl/lockctl/recipes/driver"
)

// memorySession lists the interfaces of package memory's sessions.
type memorySession interface {
	driver.Session
	driver.Surveyor
	driver.Claimer
	driver.DetachableEnterer
}

// A linkedSession is a session of a linkedStore.
type linkedSession struct {
	memorySession
	link *link
	done chan struct{}
	stop context.CancelFunc

	updates atomic.Int64 // numbers the updates
	mu      sync.Mutex
	applied map[string]int64 // the latest update that each entry has received, by ID
}

func newLinkedSession(session memorySession, l *link) *linkedSession {
	ctx, stop := context.WithCancel(context.Background())
	s := &linkedSession{memorySession: session, link: l, done: make(chan struct{}), stop: stop, applied: map[string]int64{}}
	l.run.background.Go(func() { // exits when the session ends or is closed
		select {
		case <-ctx.Done():
		case <-session.Done():
			if l.travel(ctx, stallReplies) {
				close(s.done)
			}
		}
	})
	return s
}

func (s *linkedSession) Done() <-chan struct{} { return s.done }

func (s *linkedSession) Renew(ctx context.Context) error {
	return exec(ctx, s.link, "Renew", s.memorySession.Renew)
}

func (s *linkedSession) Close(ctx context.Context) error {
	s.stop()
	return exec(ctx, s.link, "Close", s.memorySession.Close)
}

// enter sends a request that creates an entry until it gets a reply. Only the first copy to arrive takes effect.
func enter[T any](ctx context.Context, l *link, request func(context.Context) (driver.Entry, T, error)) (driver.Entry, T, error) {
	var own driver.Entry
	var other, zero T
	once := sync.OnceValue(func() (err error) {
		own, other, err = request(context.Background())
		return err
	})
	if err := reconnecting(ctx, func() error { return exec(ctx, l, "Enter", func(context.Context) error { return once() }) }); err != nil {
		return driver.Entry{}, zero, err
	}
	return own, other, nil
}

func (s *linkedSession) Enter(ctx context.Context, q driver.Queue, value []byte) (driver.Entry, *driver.Entry, error) {
	return enter(ctx, s.link, func(ctx context.Context) (driver.Entry, *driver.Entry, error) {
		return s.memorySession.Enter(ctx, q, value)
	})
}

func (s *linkedSession) EnterDetachable(ctx context.Context, q driver.Queue, value []byte, mark string) (driver.Entry, *driver.Entry, error) {
	return enter(ctx, s.link, func(ctx context.Context) (driver.Entry, *driver.Entry, error) {
		return s.memorySession.EnterDetachable(ctx, q, value, mark)
	})
}

func (s *linkedSession) EnterTagged(ctx context.Context, q driver.Queue, value []byte, tag uint32) (driver.Entry, []driver.Surveyed, error) {
	return enter(ctx, s.link, func(ctx context.Context) (driver.Entry, []driver.Surveyed, error) {
		return s.memorySession.EnterTagged(ctx, q, value, tag)
	})
}

func (s *linkedSession) Claim(ctx context.Context, q driver.Queue, claim []byte, old driver.Entry, value []byte) (own, written driver.Entry, err error) {
	return enter(ctx, s.link, func(ctx context.Context) (driver.Entry, driver.Entry, error) {
		return s.memorySession.Claim(ctx, q, claim, old, value)
	})
}

// Update implements driver.Line, which forbids an update to take effect after a later one.
func (s *linkedSession) Update(ctx context.Context, own driver.Entry, value []byte) (driver.Entry, error) {
	number := s.updates.Add(1)
	return write(ctx, s.link, "Update", func(ctx context.Context) (driver.Entry, error) {
		s.mu.Lock()
		defer s.mu.Unlock()
		if number <= s.applied[own.ID] {
			return own, errReset
		}
		s.applied[own.ID] = number
		return s.memorySession.Update(ctx, own, value)
	})
}

func (s *linkedSession) Leave(ctx context.Context, own driver.Entry) error {
	return exec(ctx, s.link, "Leave", func(ctx context.Context) error { return s.memorySession.Leave(ctx, own) })
}

func (s *linkedSession) Complete(ctx context.Context, own, old driver.Entry) error {
	return exec(ctx, s.link, "Complete", func(ctx context.Context) error { return s.memorySession.Complete(ctx, own, old) })
}

func (s *linkedSession) Ahead(ctx context.Context, own driver.Entry) (*driver.Entry, error) {
	return read(ctx, s.link, func(ctx context.Context) (*driver.Entry, error) { return s.memorySession.Ahead(ctx, own) })
}

func (s *linkedSession) Peek(ctx context.Context, seen driver.Entry) (driver.Entry, error) {
	return read(ctx, s.link, func(ctx context.Context) (driver.Entry, error) { return s.memorySession.Peek(ctx, seen) })
}

func (s *linkedSession) Read(ctx context.Context, q driver.Queue, id string) (driver.Entry, error) {
	return read(ctx, s.link, func(ctx context.Context) (driver.Entry, error) { return s.memorySession.Read(ctx, q, id) })
}

func (s *linkedSession) Survey(ctx context.Context, q driver.Queue) ([]driver.Surveyed, error) {
	return read(ctx, s.link, func(ctx context.Context) ([]driver.Surveyed, error) { return s.memorySession.Survey(ctx, q) })
}

func (s *linkedSession) Await(ctx context.Context, other driver.Entry) error {
	return s.link.stream(ctx, func(ctx context.Context, receive func() bool) error {
		defer receive()
		return s.memorySession.Await(ctx, other)
	})
}

func (s *linkedSession) WatchSurvey(ctx context.Context, q driver.Queue) ([]driver.Surveyed, func() error, error) {
	type watch struct {
		entries []driver.Surveyed
		wait    func() error
	}
	w, err := read(ctx, s.link, func(context.Context) (w watch, err error) {
		w.entries, w.wait, err = s.memorySession.WatchSurvey(ctx, q) // the watch outlasts the request
		return w, err
	})
	return w.entries, func() error {
		return s.link.stream(ctx, func(_ context.Context, receive func() bool) error {
			defer receive()
			return w.wait()
		})
	}, err
}
