package ratelimit

import (
	"encoding/json"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// busyWindow returns a window of a minute with one token spent at each of n random times.
func busyWindow(t *testing.T, n int) (*record, []int64) {
	config, err := Config{Rate: Rate{10_000, time.Minute}, Policy: Window}.withDefaults()
	require.NoError(t, err)
	s, rnd := newRecord(config, "x"), rand.New(rand.NewPCG(1, 1))
	var times []int64
	for range n {
		s.advance(s.T + 1 + rnd.Int64N(int64(time.Minute)/int64(n)))
		s.log(1, s.T)
		times = append(times, s.T)
	}
	return s, times
}

// requireDelay checks that every token leaves the window at its time or at most delay later.
func requireDelay(t *testing.T, s *record, times []int64, delay time.Duration) {
	require.EqualValues(t, len(times), s.logged())
	for _, e := range s.Log {
		require.GreaterOrEqual(t, e.at(), times[e.tokens()-1])
		require.LessOrEqual(t, time.Duration(e.at()-times[0]), delay)
		times = times[e.tokens():]
	}
}

func TestWindowLogIsExactUntilItIsMerged(t *testing.T) {
	s, times := busyWindow(t, maxLog)
	requireDelay(t, s, times, 0)
	s, times = busyWindow(t, 20*maxLog)
	require.Len(t, s.Log, maxLog)
	requireDelay(t, s, times, time.Minute/100)
}

func TestWindowSurvivesRewritesByAnOlderRelease(t *testing.T) {
	s, times := busyWindow(t, 100)
	for range 3 {
		s.summarize()
		data, err := json.Marshal(s)
		require.NoError(t, err)
		var fields map[string]json.RawMessage
		require.NoError(t, json.Unmarshal(data, &fields))
		delete(fields, "log")
		data, err = json.Marshal(fields)
		require.NoError(t, err)
		s = &record{}
		require.NoError(t, json.Unmarshal(data, s))
		requireDelay(t, s, times, time.Minute/slotsPerWindow)
	}
}
