package sim

import (
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/detach"
	"github.com/lockctl/lockctl/recipes/driver"
)

// CreateEntry takes two round trips, the first of which stands for the grant of the lease. Package memory chooses the IDs of its
// entries, so an entry that may exist is reported under an alias.
func (s etcdStore) CreateEntry(ctx context.Context, r detach.Creation) (driver.Entry, error) {
	s.link.ran("CreateEntry")
	if r.Quiet != (driver.Queue{}) {
		if time.Now().After(r.QuietFrom) {
			return driver.Entry{}, detach.ErrLate
		}
		r.Guards = append(slices.Clip(r.Guards), driver.Entry{Queue: r.Quiet, Version: s.ensemble.versionOf(r.Quiet)})
	}
	if err := reconnecting(ctx, func() error { return exec(ctx, s.link, "Grant", func(context.Context) error { return nil }) }); err != nil {
		return driver.Entry{}, err
	}
	alias, by := rand.Text()+r.Mark, extension{r.Value, r.TTL, s.link.clock.now()}
	var first sync.Once // stands for the deduplication key
	created, result := driver.Entry{}, driver.ErrOccupied
	err := reconnecting(ctx, func() error {
		return exec(ctx, s.link, "CreateEntry", func(context.Context) error {
			first.Do(func() { created, result = s.profile.create(r, by, alias) })
			return result
		})
	})
	switch {
	case err == nil:
		return s.ensemble.present(created), nil
	case errors.Is(err, driver.ErrOccupied):
		return driver.Entry{}, err
	}
	s.link.run.background.Go(func() { // after a failure, the creation can still arrive
		_ = exec(context.Background(), s.link, "PreventCreation", func(context.Context) error {
			first.Do(func() {})
			return nil
		})
	})
	return driver.Entry{Queue: r.Queue, ID: alias}, err
}

func (p *etcdProfile) create(r detach.Creation, by extension, alias string) (driver.Entry, error) {
	e := p.ensemble
	e.mu.Lock()
	defer e.mu.Unlock()
	if slices.ContainsFunc(append([]driver.Entry{{Queue: r.Queue}, {Queue: r.Vacant}}, r.Guards...), func(guard driver.Entry) bool {
		return guard.Queue != (driver.Queue{}) && e.versionOf(guard.Queue) != guard.Version
	}) {
		return driver.Entry{}, driver.ErrOccupied
	}
	session := must(e.store.Connect(context.Background())).(memorySession)
	created, _, err := session.EnterDetachable(context.Background(), r.Queue, p.attach(driver.Entry{Session: session.ID()}, by), r.Mark)
	e.aliases[alias] = created.ID
	return created, errors.Join(err, session.Close(context.Background())) // a detached session outlasts Close
}

// versionOf returns the version of the first entry of q, or 0.
func (e *ensemble) versionOf(q driver.Queue) uint64 {
	for _, first := range e.list(driver.Scope{Space: q.Space, Name: q.Name, First: true}) {
		return first.Version
	}
	return 0
}

// RemoveIdle is one transaction. It retries by itself, and assumes that an earlier attempt has removed an entry that is gone.
func (s etcdStore) RemoveIdle(ctx context.Context, e driver.Entry) error {
	s.link.ran("RemoveIdle")
	attempts := 0
	err := reconnecting(ctx, func() error {
		attempts++
		return exec(ctx, s.link, "RemoveIdle", func(context.Context) error {
			return s.ensemble.withCurrent(e, func(current driver.Entry) error {
				if err := s.ensemble.checkIdle(e, current); err != nil {
					return err
				}
				return s.ensemble.remove(current)
			})
		})
	})
	if attempts > 1 && errors.Is(err, driver.ErrGone) {
		return nil
	}
	return err
}
