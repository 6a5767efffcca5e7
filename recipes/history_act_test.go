package recipes

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes/driver"
)

func TestWatchThatSkipsAuditEntriesReadsTheArchive(t *testing.T) {
	t.Parallel()
	run := func(first, last int) (log actLog) {
		for i := first; i <= last; i++ {
			log.Total, log.Acts = uint64(i), append(log.Acts, Act{Name: strconv.Itoa(i)})
		}
		return log
	}
	put := func(log actLog) driver.Event {
		value, err := marshal(map[string]actLog{"value": log})
		require.NoError(t, err)
		return driver.Event{Type: driver.Put, Entry: driver.Entry{Queue: auditHead, ID: "log", Value: value}}
	}
	for failure, want := range map[error]string{nil: "[1 2 3 4 5]", ErrDenied: "[1]", ErrUnavailable: "[1 lost]"} {
		synctest.Test(t, func(t *testing.T) {
			h := newHistoryBuilder(Position{})
			h.ctx = t.Context()
			h.streamCtx, h.restart = context.WithCancel(t.Context())
			h.withArchive = func(_ context.Context, head actLog, known uint64) ([]actLog, error) {
				if known == 0 {
					return []actLog{head}, nil
				}
				return []actLog{run(1, 3), head}, failure
			}
			h.handleEvent(put(run(1, 1)))
			h.handleEvent(put(run(4, 5)))
			close(h.events)
			var got []string
			for ev := range h.events {
				got = append(got, map[EventType]string{EventAct: ev.Act.Name, EventLost: "lost"}[ev.Type])
			}
			require.Equal(t, want, fmt.Sprint(got))
			require.Equal(t, failure != nil, h.streamCtx.Err() != nil, "a stream with a gap must not continue")
			require.Equal(t, errors.Is(failure, ErrDenied), h.failed != nil)
		})
	}
}
