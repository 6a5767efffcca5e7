package main

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestFalseRejections(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	limit := rateLimit{Rate: 100, Burst: 2} // one token every 10 ms
	admitted := func(sent time.Duration) pacedRequest { return pacedRequest{Sent: sent, OK: true} }
	rejected := func(sent time.Duration) pacedRequest { return pacedRequest{Sent: sent} }
	for name, c := range map[string]struct {
		trace []pacedRequest
		want  int64
	}{
		"empty":                               {nil, 0},
		"the first request counts":            {[]pacedRequest{rejected(0)}, 1},
		"rejection beyond the burst":          {[]pacedRequest{admitted(0), admitted(0), rejected(0)}, 0},
		"just before the refill":              {[]pacedRequest{admitted(0), admitted(0), rejected(10*ms - 1)}, 0},
		"exactly at the refill":               {[]pacedRequest{admitted(0), admitted(0), rejected(10 * ms)}, 1},
		"catch-up burst after a stall":        {[]pacedRequest{admitted(0), admitted(900 * ms), admitted(900 * ms), rejected(900 * ms)}, 0},
		"false rejections spend ideal tokens": {[]pacedRequest{rejected(0), rejected(0), rejected(0)}, 2},
		"ideal rejections spend no tokens":    {[]pacedRequest{admitted(0), admitted(0), admitted(5 * ms), rejected(10 * ms)}, 1},
		"traces are merged by send time":      {[]pacedRequest{rejected(2 * ms), admitted(0), admitted(ms)}, 0},
	} {
		require.Equal(t, c.want, falseRejections(c.trace, limit), name)
	}
}

func TestPacedProcessesShareOneIdealBucket(t *testing.T) {
	t.Parallel()
	row := rateRow{scenario: &rateScenario{limit: rateLimit{Rate: 1, Burst: 2}, load: 50}, contender: rateLeased, processes: 2}
	row.evaluatePaced([]rateResult{
		{Trace: []pacedRequest{{Sent: 0, OK: true}, {Sent: 2}}, Skipped: 1},
		{Trace: []pacedRequest{{Sent: 1}, {Sent: 3}}, Skipped: 4},
	})
	require.Equal(t, []string{"4", "5", "3", "1 (25%)"}, row.cells()[2:6])
}

func TestPacedScheduleIsEvenAcrossTheFleet(t *testing.T) {
	t.Parallel()
	for _, processes := range []int{1, 8, 32} {
		total := 0
		for index := range processes {
			w := rateWorkerConfig{Processes: processes, Index: index, Limit: rateLimit{Rate: 100}, Load: 50, Measure: time.Second}
			for i, due := range w.schedule() {
				require.Equal(t, time.Duration(i*processes+index)*20*time.Millisecond, due)
				total++
			}
		}
		require.Equal(t, 50, total)
	}
}

// TestPacedSkipsOverdueRequests starts a process late, as if it had been descheduled.
func TestPacedSkipsOverdueRequests(t *testing.T) {
	t.Parallel()
	w := rateWorkerConfig{Processes: 1, Limit: rateLimit{Rate: 100}, Load: 50, Measure: 2 * time.Second}
	const stall = time.Second
	var calls atomic.Int64
	r, err := w.runPaced(t.Context(), time.Now().Add(-stall).UnixNano(), func(context.Context) (bool, error) {
		calls.Add(1)
		return false, nil
	})
	require.NoError(t, err)
	require.GreaterOrEqual(t, r.Skipped, int64((stall-maxLateness)/(20*time.Millisecond)))
	require.Len(t, r.Trace, int(calls.Load()))
	require.EqualValues(t, 100, r.Skipped+calls.Load())
	for _, request := range r.Trace {
		require.GreaterOrEqual(t, request.Sent, stall, "the trace must record actual send times")
	}
}

// TestPacedDoesNotWaitForDecisions blocks the first decision until a second request arrives.
func TestPacedDoesNotWaitForDecisions(t *testing.T) {
	t.Parallel()
	w := rateWorkerConfig{Processes: 1, Limit: rateLimit{Rate: 100}, Load: 50, Measure: 2 * time.Second}
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	overlap := errors.New("two requests overlapped")
	rendezvous := make(chan struct{})
	_, err := w.runPaced(ctx, time.Now().UnixNano(), func(ctx context.Context) (bool, error) {
		select {
		case rendezvous <- struct{}{}:
		case <-rendezvous:
			cancel()
			return false, overlap
		case <-ctx.Done():
		}
		return true, nil
	})
	require.ErrorIs(t, err, overlap)
}

func TestPacedGoal(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		falsePercent, falseRefusals, skipped int64
		want                                 string
	}{
		{0, 0, 0, "met"},
		{0, 1, 0, "missed"},
		{1, 9, 0, "met"},
		{1, 10, 0, "missed"},
		{0, 0, 50, "met"},
		{0, 0, 60, "inconclusive"},
		{0, 1, 60, "missed"},
	} {
		s := &rateScenario{load: 50, maxFalsePercent: c.falsePercent}
		row := pacedGoal([]rateRow{
			{scenario: s, admitted: 900, denied: 100, falseRejections: c.falseRefusals, skipped: c.skipped},
			{scenario: s, admitted: 1000},
		})
		require.Equal(t, c.want, row[len(row)-1], "%+v", c)
	}
}
