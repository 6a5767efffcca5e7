package recipes

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes/driver"
)

func TestOnlyAnObservedWaitMakesAHoldUnconfirmed(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		resumed bool
		steps   []string
		want    string
	}{
		"waited":                         {steps: []string{"reset", "synced", "put a", "put b", "pause", "delete a"}, want: ReasonUnconfirmed},
		"waited across a reconnection":   {steps: []string{"reset", "put a", "put b", "synced", "pause", "reset", "put a", "put b", "synced", "delete a"}, want: ReasonUnconfirmed},
		"held before the stream resumed": {resumed: true, steps: []string{"reset", "put b", "synced"}},
		"clock is behind":                {steps: []string{"reset", "synced", "put b"}},
		"clock is behind, short wait":    {steps: []string{"reset", "synced", "put a", "put b", "delete a"}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				meta, err := marshal(entryMeta{Kind: KindMutex, Version: versionWithFreezes, Since: time.Now().Add(-time.Minute), Timed: true})
				require.NoError(t, err)
				queue := driver.Queue{Space: driver.SpaceLock, Name: "l"}
				a, b := driver.Entry{Queue: queue, ID: "a", Revision: 1, Value: meta}, driver.Entry{Queue: queue, ID: "b", Revision: 2, Value: meta}
				events := map[string]driver.Event{
					"reset": {Type: driver.Reset}, "synced": {Type: driver.Synced},
					"put a": {Type: driver.Put, Entry: a}, "put b": {Type: driver.Put, Entry: b}, "delete a": {Type: driver.Delete, Entry: a},
				}
				var from Position
				if c.resumed {
					from.At = time.Now().Add(-10 * time.Second)
				}
				h := newHistoryBuilder(from)
				h.watchOnly, h.ctx, h.streamCtx = true, t.Context(), t.Context()
				for _, step := range c.steps {
					if step == "pause" {
						time.Sleep(2 * minRecordedWait)
					} else {
						h.handleEvent(events[step])
					}
				}
				time.Sleep(time.Minute)
				h.handleEvent(driver.Event{Type: driver.Delete, Entry: b, SessionOver: true})

				close(h.events)
				var last HoldRecord
				for ev := range h.events {
					last = ev.Hold
				}
				require.Equal(t, []any{"b", EndSession, c.want}, []any{last.ID, last.End, last.Reason})
			})
		})
	}
}
