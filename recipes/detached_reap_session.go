package recipes

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/lifetime"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A reapingSession is a driver.Session that removes the entries that it waits for when they become overdue.
type reapingSession struct {
	driver.Session
	advancer driver.Advancer
	client   *Client
	warned   sync.Once
}

func (d *storeSession) reapWhileWaiting(c *Client) {
	s := &reapingSession{Session: d.Session, advancer: d.advancer, client: c}
	d.Session = s
	if d.advancer != nil {
		d.advancer = s
	}
}

// monitor makes sure that every entry up to ahead expires, until stop is called.
func (s *reapingSession) monitor(ctx context.Context, ahead driver.Entry) (stop func()) {
	stopOwn, stopOthers := s.monitorEntry(ctx, ahead), s.monitorBefore(ctx, ahead)
	return func() {
		stopOwn()
		stopOthers()
	}
}

// lookAheadDelay is how long a wait behind another program must last before it is worth a listing.
const lookAheadDelay = time.Second

// monitorBefore monitors the entries before ahead, unless its owner does. Other programs and older versions would wait for them
// forever.
func (s *reapingSession) monitorBefore(ctx context.Context, ahead driver.Entry) (stop func()) {
	q := ahead.Queue
	if q.Space != driver.SpaceLock && q.Raw == "" || ahead.Revision == 0 {
		return func() {}
	}
	var monitors []func()
	stopListing := lifetime.Repeat(ctx, lookAheadDelay, func(listing context.Context) (time.Duration, bool) {
		if meta, _ := decodeMeta(ahead.Value); meta.Version >= versionWithReaping || !meta.Expires.IsZero() {
			return 0, false
		}
		entries, err := s.client.store.List(listing, driver.Scope{Space: q.Space, Name: q.Name, Raw: q.Raw, IDsOnly: true})
		for _, e := range entries[:max(0, slices.IndexFunc(entries, func(e driver.Entry) bool { return e.ID == ahead.ID }))] {
			monitors = append(monitors, s.monitorEntry(ctx, e))
		}
		return lookAheadDelay, err != nil && !isPermanent(err) // the wait itself reports errors
	})
	return func() {
		stopListing()
		for _, stop := range monitors {
			stop()
		}
	}
}

func (s *reapingSession) monitorEntry(ctx context.Context, e driver.Entry) (stop func()) {
	if !isDetachable(e) {
		return func() {}
	}
	name := displayName(e.Queue)
	return s.client.store.monitor(ctx, e, 0, func(err error) {
		s.warned.Do(func() {
			s.client.warn(ctx, slog.LevelWarn, "cannot expire a detached hold",
				fmt.Errorf("lock %q: this client cannot expire the detached hold that it waits for; "+
					"if the wait continues, list the lock as a user with write access: %w", name, mapError(err)))
		})
	})
}

func (s *reapingSession) Await(ctx context.Context, other driver.Entry) error {
	defer s.monitor(ctx, other)()
	return s.Session.Await(ctx, other)
}

func (s *reapingSession) Advance(ctx context.Context, own, ahead driver.Entry) (*driver.Entry, error) {
	defer s.monitor(ctx, ahead)()
	return s.advancer.Advance(ctx, own, ahead)
}
