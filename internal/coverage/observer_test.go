package coverage

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

var epoch = time.Date(2026, 12, 1, 3, 0, 0, 0, time.UTC)

func minute(n int) time.Time { return epoch.Add(time.Duration(n) * time.Minute) }

func reached(n int, revision uint64) *recipes.Event {
	return &recipes.Event{Type: recipes.EventReached, Position: recipes.Position{Position: driver.Position{Revision: revision}, At: minute(n)}}
}

func TestObserverReportsPeriods(t *testing.T) {
	t.Parallel()
	var o Observer
	periods := func(now int) (text string) {
		for _, p := range o.Report(minute(now)).Periods {
			text += fmt.Sprintf("[%s%v %v]", map[bool]string{true: "down "}[p.Outage], p.From.Sub(epoch).Minutes(), p.Until.Sub(epoch).Minutes())
		}
		return text
	}
	o.Handle(&recipes.Event{Type: recipes.EventLost, Err: recipes.ErrNoStore}, minute(0))
	o.Handle(&recipes.Event{Type: recipes.EventBegun}, minute(1))
	o.Handle(reached(1, 7), minute(1))
	require.Empty(t, periods(2), "missing tables are not an outage, and the feed has not caught up")
	o.Handle(&recipes.Event{Type: recipes.EventSynced}, minute(2))
	o.Handle(reached(4, 8), minute(4))
	require.Equal(t, "[2 4]", periods(5))
	require.True(t, o.Report(minute(5)).Live)

	o.Handle(&recipes.Event{Type: recipes.EventLost}, minute(5))
	o.Handle(&recipes.Event{Type: recipes.EventLost}, minute(6))
	o.Handle(reached(4, 9), minute(6))
	require.Equal(t, "[2 4][down 5 6]", periods(6), "a period ends at the last confirmed position, and a replay does not end an outage")
	o.Handle(reached(7, 9), minute(7))
	o.Handle(reached(9, 9), minute(9))
	o.Stop(minute(10))
	require.Equal(t, "[2 4][down 5 7][7 9]", periods(11), "etcd resumes without another EventSynced")
	require.False(t, o.Report(minute(11)).Live)

	for range 2 * maxPeriods {
		o.Handle(&recipes.Event{Type: recipes.EventSynced}, minute(11))
	}
	require.Len(t, o.Report(minute(12)).Periods, maxPeriods)
}
