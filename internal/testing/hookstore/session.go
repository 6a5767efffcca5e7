package hookstore

import (
	"context"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

type memorySession interface {
	driver.Session
	driver.Claimer
	driver.DetachableEnterer
	driver.Surveyor
}

// A session sends its requests through the hooks of its store. Hooks see all ways to create an entry as Enter, and Advance
// as Await and Ahead.
type session struct {
	memorySession
	store *Store
}

func (s session) Prompt() bool                   { return s.store.Prompt }
func (s session) RenewalInterval() time.Duration { return s.store.RenewalInterval }

func (s session) PredatesFailover(own driver.Entry) bool {
	return s.store.PredatesFailover != nil && s.store.PredatesFailover(own)
}

func (s session) Done() <-chan struct{} {
	if s.store.Done == nil {
		return nil
	}
	return s.store.Done()
}

func (s session) Renew(ctx context.Context) error {
	return s.store.do(ctx, "Renew", "", func() error { return s.memorySession.Renew(ctx) })
}

func (s session) Close(ctx context.Context) error {
	return s.store.do(ctx, "Close", "", func() error {
		if s.store.SharesSession {
			s.removeUnextended(ctx)
		}
		return s.memorySession.Close(ctx)
	})
}

// removeUnextended keeps the promise of [driver.EntryDetacher], although the in-memory store detaches whole sessions.
func (s session) removeUnextended(ctx context.Context) {
	entries, _ := s.store.memoryStore.List(ctx, driver.Scope{Prefix: true}) // Close reports a failed link
	for _, e := range entries {
		if _, extended := s.store.extended.Load(e.ID); e.Session == s.ID() && !extended {
			_ = s.memorySession.Leave(ctx, e) // the session may have ended
		}
	}
}

func (s session) Enter(ctx context.Context, q driver.Queue, value []byte) (driver.Entry, *driver.Entry, error) {
	return s.EnterDetachable(ctx, q, value, "")
}

func (s session) EnterDetachable(ctx context.Context, q driver.Queue, value []byte, mark string) (own driver.Entry, ahead *driver.Entry, err error) {
	own, err = call(ctx, &s.store.Hooks, "Enter", q.Space, func() (own driver.Entry, err error) {
		own, ahead, err = s.memorySession.EnterDetachable(ctx, q, value, mark)
		return own, err
	})
	return own, ahead, err
}

func (s session) EnterTagged(ctx context.Context, q driver.Queue, value []byte, tag uint32) (own driver.Entry, entries []driver.Surveyed, err error) {
	own, err = call(ctx, &s.store.Hooks, "Enter", q.Space, func() (own driver.Entry, err error) {
		if own, entries, err = s.memorySession.EnterTagged(ctx, q, value, tag); err == nil && entries == nil {
			entries, _ = s.memorySession.Survey(ctx, q) // as etcd does; nil is valid too
		}
		return own, err
	})
	return own, entries, err
}

func (s session) Ahead(ctx context.Context, own driver.Entry) (*driver.Entry, error) {
	return call(ctx, &s.store.Hooks, "Ahead", own.Queue.Space, func() (*driver.Entry, error) { return s.memorySession.Ahead(ctx, own) })
}

func (s session) Await(ctx context.Context, other driver.Entry) error {
	return s.store.do(ctx, "Await", other.Queue.Space, func() error { return s.memorySession.Await(ctx, other) })
}

func (s session) Advance(ctx context.Context, own, ahead driver.Entry) (*driver.Entry, error) {
	if err := s.Await(ctx, ahead); err != nil {
		return nil, err
	}
	return s.Ahead(ctx, own)
}

func (s session) Update(ctx context.Context, own driver.Entry, value []byte) (driver.Entry, error) {
	return call(ctx, &s.store.Hooks, "Update", own.Queue.Space, func() (driver.Entry, error) { return s.memorySession.Update(ctx, own, value) })
}

func (s session) Leave(ctx context.Context, own driver.Entry) error {
	return s.store.do(ctx, "Leave", own.Queue.Space, func() error { return s.memorySession.Leave(ctx, own) })
}

func (s session) Survey(ctx context.Context, q driver.Queue) ([]driver.Surveyed, error) {
	return call(ctx, &s.store.Hooks, "Survey", q.Space, func() ([]driver.Surveyed, error) { return s.memorySession.Survey(ctx, q) })
}

func (s session) WatchSurvey(ctx context.Context, q driver.Queue) (entries []driver.Surveyed, wait func() error, err error) {
	entries, err = call(ctx, &s.store.Hooks, "WatchSurvey", q.Space, func() (entries []driver.Surveyed, err error) {
		entries, wait, err = s.memorySession.WatchSurvey(ctx, q)
		return entries, err
	})
	return entries, wait, err
}

func (s session) Read(ctx context.Context, q driver.Queue, id string) (driver.Entry, error) {
	return call(ctx, &s.store.Hooks, "Read", q.Space, func() (driver.Entry, error) { return s.memorySession.Read(ctx, q, id) })
}

func (s session) Peek(ctx context.Context, seen driver.Entry) (driver.Entry, error) {
	return call(ctx, &s.store.Hooks, "Peek", seen.Queue.Space, func() (driver.Entry, error) { return s.memorySession.Peek(ctx, seen) })
}

func (s session) Claim(ctx context.Context, q driver.Queue, claim []byte, old driver.Entry, value []byte) (own, written driver.Entry, err error) {
	own, err = call(ctx, &s.store.Hooks, "Claim", q.Space, func() (own driver.Entry, err error) {
		own, written, err = s.memorySession.Claim(ctx, q, claim, old, value)
		return own, err
	})
	return own, written, err
}

func (s session) Complete(ctx context.Context, own, old driver.Entry) error {
	return s.store.do(ctx, "Complete", own.Queue.Space, func() error { return s.memorySession.Complete(ctx, own, old) })
}
