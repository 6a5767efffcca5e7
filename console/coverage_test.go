package console

import (
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/record"
)

func minute(n int) time.Time { return night.Add(time.Duration(n) * time.Minute) }

func reached(n int, revision uint64) *recipes.Event {
	return &recipes.Event{Type: recipes.EventReached, Position: recipes.Position{Position: driver.Position{Revision: revision}, At: minute(n)}}
}

func TestObserver(t *testing.T) {
	t.Parallel()
	var o observer
	gaps := func(now int) (text string) {
		for _, gap := range o.coverage(minute(now)).gaps(period{From: minute(0), Until: minute(now)}) {
			text += fmt.Sprintf("[%v %v]", gap.From.Sub(night).Minutes(), gap.Until.Sub(night).Minutes())
		}
		return text
	}
	o.handle(&recipes.Event{Type: recipes.EventBegun}, minute(1))
	o.handle(reached(1, 7), minute(1))
	require.Equal(t, "[0 2]", gaps(2), "the feed has not caught up")
	o.handle(&recipes.Event{Type: recipes.EventSynced}, minute(2))
	require.Equal(t, "[0 2]", gaps(3))

	o.handle(reached(4, 8), minute(4))
	o.handle(&recipes.Event{Type: recipes.EventLost}, minute(5))
	o.handle(reached(4, 9), minute(6))
	require.Equal(t, "[0 2][4 6]", gaps(6), "an outage starts at the last confirmed position, and a replay does not end it")
	o.handle(reached(7, 9), minute(7))
	require.Equal(t, "[0 2][4 7]", gaps(8), "etcd resumes without another EventSynced")

	o.handle(reached(9, 9), minute(9))
	o.stop()
	require.Equal(t, "[0 2][4 7][9 10]", gaps(10))

	for range 2 * maxObserved {
		o.handle(&recipes.Event{Type: recipes.EventSynced}, minute(11))
	}
	require.Len(t, o.coverage(minute(12)).periods, maxObserved)
}

// failingShelf is a history database whose writes can fail.
type failingShelf struct {
	shelf
	failing atomic.Bool
}

func (s *failingShelf) Problem() error {
	if s.failing.Load() {
		return errors.New("the disk is full")
	}
	return nil
}

// TestHistoryDistinguishesFreeFromNotObserved has a console observe minutes 0 to 30 and 40 to 60.
func TestHistoryDistinguishesFreeFromNotObserved(t *testing.T) {
	t.Parallel()
	history := &failingShelf{}
	for _, h := range []recipes.HoldRecord{
		{ID: "1", Since: minute(10), Granted: recipes.Moment{At: minute(10)}, Ended: recipes.Moment{At: minute(12)}},
		{ID: "2", Since: minute(28), Granted: recipes.Moment{At: minute(28)}, Ended: recipes.Moment{After: minute(30), At: minute(33)}},
	} {
		h.Kind, h.Name, h.Owner, h.End = recipes.KindMutex, "deploy", recipes.Owner{Program: "app"}, recipes.EndUnknown
		history.AllHolds = append(history.AllHolds, record.Hold{Backend: "a", HoldRecord: h})
	}
	c := must(New([]Backend{{Name: "a", Client: fullClient(t, newScript("etcd"))}}, &Options{Record: history, Now: func() time.Time { return minute(60) }}))
	c.writers[0].works.Store(true)
	o := &c.writers[0].client.observed
	o.handle(&recipes.Event{Type: recipes.EventSynced}, minute(0))
	o.handle(reached(30, 1), minute(30))
	o.handle(&recipes.Event{Type: recipes.EventLost}, minute(31))
	o.handle(reached(40, 1), minute(40))
	url := listen(t, c)
	at := func(n int) string {
		_, page := get(t, url+"/history?backend=a&name=deploy&span=2m&at="+minute(n).Format(time.RFC3339))
		return page
	}

	const unobserved = "the lock may or may not have been held. No hold is recorded, but this console process was not observing the backend then."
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
		require.Contains(t, explained(at(n)), want, "minute %d", n)
	}
	require.Contains(t, at(36), `<rect class="gap" x="0%" y="18" width="100%"`)
	require.Contains(t, at(36), "so holds may be missing.</p>")
	require.Contains(t, at(40), `<rect class="gap" x="0%" y="18" width="50%"`)
	require.NotContains(t, at(50), `class="gap"`)
	require.Contains(t, at(50), "This console was observing the backend")

	o.handle(reached(59, 0), minute(59))
	require.Contains(t, explained(at(50)), shortHolds, "a store without revisions can skip holds")
	history.failing.Store(true)
	require.Contains(t, explained(at(50)), unobserved, "holds may not have been written")
}
