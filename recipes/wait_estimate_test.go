package recipes

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestEstimateWait(t *testing.T) {
	t.Parallel()
	now := time.Now()
	minutes := func(all ...int) (d []time.Duration) {
		for _, n := range all {
			d = append(d, time.Duration(n)*time.Minute)
		}
		return d
	}
	lock := func(entry Entry, waiters int, heldFor ...int) Object {
		o := Object{Holding: len(heldFor)}
		for _, d := range minutes(heldFor...) {
			o.HoldingSince = append(o.HoldingSince, now.Add(-d))
		}
		for range len(heldFor) + waiters {
			o.Entries = append(o.Entries, entry)
		}
		return o
	}
	unknownStart := lock(Entry{}, 1, 0)
	unknownStart.HoldingSince[0] = time.Time{}
	for name, tc := range map[string]struct {
		lock    Object
		ahead   int
		samples []time.Duration
		want    int // minutes
	}{
		"next in line":          {lock(Entry{}, 1, 4), 0, minutes(9, 10, 11), 6},
		"third in line":         {lock(Entry{}, 3, 4), 2, minutes(9, 10, 11), 26},
		"one outlier":           {lock(Entry{}, 1, 4), 0, minutes(10, 10, 10, 600), 6},
		"slightly overdue":      {lock(Entry{}, 1, 11), 0, minutes(10, 10, 10), 1},
		"semaphore":             {lock(Entry{Permits: 1}, 3, 2, 7), 2, minutes(10, 10, 10), 13},
		"too few samples":       {lock(Entry{}, 1, 4), 0, minutes(10, 10), 0},
		"samples vary":          {lock(Entry{}, 1, 0), 0, minutes(1, 10, 60), 0},
		"overdue":               {lock(Entry{}, 1, 20), 0, minutes(10, 10, 10), 0},
		"start of hold unknown": {unknownStart, 0, minutes(10, 10, 10), 0},
		"shared":                {lock(Entry{Shared: true}, 1, 4), 0, minutes(10, 10, 10), 0},
		"job":                   {lock(Entry{Kind: KindJob}, 1, 4), 0, minutes(10, 10, 10), 0},
	} {
		require.Equal(t, minutes(tc.want)[0], estimateWait(tc.lock, tc.ahead, tc.samples, now), name)
	}
}
