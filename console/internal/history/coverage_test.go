package history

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

func TestObserverReportsCoverageGaps(t *testing.T) {
	t.Parallel()
	var o observer
	gaps := func(now int) (text string) {
		for _, gap := range o.coverage(minute(now)).Gaps(Period{From: minute(0), Until: minute(now)}) {
			text += fmt.Sprintf("[%v %v]", gap.From.Sub(epoch).Minutes(), gap.Until.Sub(epoch).Minutes())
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
