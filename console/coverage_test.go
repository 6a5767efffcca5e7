package console

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/record"
)

func minute(n int) time.Time { return baseTime.Add(time.Duration(n) * time.Minute) }

func reachedEvent(n int, revision uint64) *recipes.Event {
	return &recipes.Event{Type: recipes.EventReached, Position: recipes.Position{Position: driver.Position{Revision: revision}, At: minute(n)}}
}

// An eventSource is a client whose events come from the test.
type eventSource struct {
	Watcher
	events chan *recipes.Event
	clock  atomic.Pointer[time.Time] // set during handle; nil means minute 60
	drift  atomic.Int64              // how far minute 60 has advanced; it advances with each reading, like a real clock
}

func (s *eventSource) now() time.Time {
	return *cmp.Or(s.clock.Load(), new(minute(60).Add(time.Duration(s.drift.Add(1)))))
}

func (s *eventSource) Follow(ctx context.Context, _ recipes.Position) iter.Seq2[recipes.Event, error] {
	return func(yield func(recipes.Event, error) bool) {
		for {
			select {
			case e := <-s.events:
				if e != nil && !yield(*e, nil) {
					return
				}
			case <-ctx.Done():
				return
			}
		}
	}
}

// handle delivers an event at the given time.
func (s *eventSource) handle(e *recipes.Event, at time.Time) {
	s.clock.Store(&at)
	s.events <- e
	s.events <- nil // received once e has been handled
	s.clock.Store(nil)
}

// A failingHistory is a history database whose writes can fail.
type failingHistory struct {
	fakeHistory
	failing atomic.Bool
}

func (s *failingHistory) Follow(ctx context.Context, _ string, client record.Follower) error {
	client.Follow(ctx, recipes.Position{})(func(recipes.Event, error) bool { return true })
	return ctx.Err()
}

func (s *failingHistory) Problem() error {
	if s.failing.Load() {
		return errors.New("the disk is full")
	}
	return nil
}

// TestHistoryDistinguishesFreeFromNotObserved uses a console that observed minutes 0 to 30 and 40 to 60.
func TestHistoryDistinguishesFreeFromNotObserved(t *testing.T) {
	t.Parallel()
	history := &failingHistory{}
	for _, h := range []recipes.HoldRecord{
		{ID: "1", Since: minute(10), Granted: recipes.Moment{At: minute(10)}, Ended: recipes.Moment{At: minute(12)}},
		{ID: "2", Since: minute(28), Granted: recipes.Moment{At: minute(28)}, Ended: recipes.Moment{After: minute(30), At: minute(33)}},
	} {
		h.Kind, h.Name, h.Owner, h.End = recipes.KindMutex, "deploy", recipes.Owner{Program: "app"}, recipes.EndUnknown
		history.AllHolds = append(history.AllHolds, record.Hold{Backend: "a", HoldRecord: h})
	}
	o := &eventSource{Watcher: newWatchClient(t, newFakeStore("etcd")), events: make(chan *recipes.Event)}
	c := must(New([]Backend{{Name: "a", Client: o}}, &Options{Record: history, Now: o.now}))
	go c.writers["a"].Run(t.Context())
	o.handle(&recipes.Event{Type: recipes.EventSynced}, minute(0))
	o.handle(reachedEvent(30, 1), minute(30))
	o.handle(&recipes.Event{Type: recipes.EventLost}, minute(31))
	o.handle(reachedEvent(40, 1), minute(40))
	url := listen(t, c)
	at := func(n int) string {
		_, page := get(t, url+"/history?backend=a&name=deploy&span=2m&at="+minute(n).Format(time.RFC3339))
		return page
	}

	const unobserved = "the lock may or may not have been held. No hold is recorded, but the history of that time is incomplete."
	for n, want := range map[int]string{
		-5: unobserved,
		5:  "the lock was free, unless the history for that time has been deleted by a retention limit.",
		20: "03:20:00, the lock was free.",
		29: "the lock was held by app, which acquired it at 2026-12-01 03:28:00. The hold ended no later than 2026-12-01 03:33:00.",
		31: "the lock may have been held by app. The exact start or end of that hold was not observed.",
		36: unobserved,
		50: "03:50:00, the lock was free.",
		70: "04:10:00 is in the future.",
	} {
		require.Contains(t, summaryOf(at(n)), want, "minute %d", n)
	}
	require.Contains(t, at(36), `<rect class="gap" x="0%" width="100%"`)
	require.Contains(t, at(36), "so holds may be missing.</p>")
	require.Contains(t, at(40), `<rect class="gap" x="0%" width="50%"`)
	require.NotContains(t, at(50), `class="gap"`)
	require.Contains(t, at(50), "A console was recording the backend")
	require.NotContains(t, at(60), `class="gap"`, "the coverage must reach the time of the page")

	o.handle(reachedEvent(59, 0), minute(59))
	require.Contains(t, summaryOf(at(50)), "On this store, the console can miss short holds.", "a store without revisions can skip holds")
	history.failing.Store(true)
	require.Contains(t, summaryOf(at(50)), unobserved, "holds may not have been written")
}
