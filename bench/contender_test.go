package main

import (
	"context"
	"errors"
	"os/exec"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestClientSetReturnsSortedGrantTimes(t *testing.T) {
	t.Parallel()
	var done atomic.Int64
	client := func(_ context.Context, granted func()) error {
		granted()
		done.Add(1)
		return nil
	}
	c := &clientSet{cycles: []cycleFunc{client, client, client}}
	times, err := c.measure(context.Background(), 20*time.Millisecond)
	require.NoError(t, err)
	require.Len(t, times, int(done.Load()))
	require.True(t, slices.IsSorted(times))
	require.GreaterOrEqual(t, times[len(times)-1], 10*time.Millisecond)
}

func TestClientSetRunsMinCyclesWhenSlow(t *testing.T) {
	t.Parallel()
	c := &clientSet{cycles: []cycleFunc{func(_ context.Context, granted func()) error {
		time.Sleep(20 * time.Millisecond)
		granted()
		return nil
	}}}
	times, err := c.measure(context.Background(), time.Millisecond)
	require.NoError(t, err)
	require.Len(t, times, minCycles)
}

func TestClientSetStopsAtFirstError(t *testing.T) {
	t.Parallel()
	c := &clientSet{cycles: []cycleFunc{
		func(context.Context, func()) error { return errors.New("injected failure") },
		func(ctx context.Context, _ func()) error { <-ctx.Done(); return ctx.Err() },
	}}
	_, err := c.measure(context.Background(), time.Hour)
	require.EqualError(t, err, "injected failure")
}

func TestClientSetClosesInReverseOrder(t *testing.T) {
	t.Parallel()
	var order []int
	closer := func(i int, err error) func() error {
		return func() error { order = append(order, i); return err }
	}
	c := &clientSet{closers: []func() error{closer(1, errors.New("first opened")), closer(2, errors.New("last opened")), closer(3, nil)}}
	require.EqualError(t, c.close(), "last opened")
	require.Equal(t, []int{3, 2, 1}, order)
}

func TestProcessExchangesLines(t *testing.T) {
	t.Parallel()
	p, err := startProcess(exec.Command("cat"))
	require.NoError(t, err)
	for _, text := range []string{"one", "two"} {
		require.NoError(t, p.writeLine(text))
		line, err := p.readLine(time.Minute)
		require.NoError(t, err)
		require.Equal(t, text, line)
	}
	_, err = p.readLine(time.Millisecond)
	require.ErrorContains(t, err, "cat did not respond within 1ms")
	require.NoError(t, p.writeLine("unread"))
	require.NoError(t, p.stop())
}

func TestProcessFailureIncludesStderr(t *testing.T) {
	t.Parallel()
	p, err := startProcess(exec.Command("sh", "-c", "echo that is why >&2; exit 3"))
	require.NoError(t, err)
	_, err = p.readLine(time.Minute)
	require.ErrorContains(t, err, "sh exited unexpectedly")
	err = p.stop()
	require.ErrorContains(t, err, "exit status 3")
	require.ErrorContains(t, err, "that is why")
}

func TestTailBufferLimitsSize(t *testing.T) {
	t.Parallel()
	var out tailBuffer
	for range tailSize {
		_, err := out.Write([]byte("ab\n"))
		require.NoError(t, err)
	}
	require.LessOrEqual(t, len(out.String()), tailSize)
	require.True(t, len(out.String()) > tailSize-10)
}

func TestParseGrantTimes(t *testing.T) {
	t.Parallel()
	times, err := parseGrantTimes("[3, 1000, 2]")
	require.NoError(t, err)
	require.Equal(t, []time.Duration{2, 3, time.Microsecond}, times)
	_, err = parseGrantTimes("Traceback")
	require.Error(t, err)
}

func TestParseCounters(t *testing.T) {
	t.Parallel()
	page := `# TYPE etcd_server_proposals_applied_total gauge
etcd_server_proposals_applied_total 1.25e+06
grpc_server_msg_received_total{grpc_method="Range",grpc_service="etcdserverpb.KV",grpc_type="unary"} 7
grpc_server_msg_received_total{grpc_method="RangeStream",grpc_service="etcdserverpb.KV",grpc_type="server_stream"} 100
grpc_server_msg_sent_total{grpc_method="Range",grpc_service="etcdserverpb.KV",grpc_type="unary"} 100
grpc_server_msg_received_total{grpc_method="Watch",grpc_service="etcdserverpb.Watch",grpc_type="bidi_stream"} 5
grpc_server_msg_sent_total{grpc_method="Watch",grpc_service="etcdserverpb.Watch",grpc_type="bidi_stream"} 6
`
	require.Equal(t, []float64{1.25e6, 7, 5, 6}, parseCounters(page))
}

func TestParseProcStat(t *testing.T) {
	t.Parallel()
	total, ok := parseProcStat("42 (a (b) c) S 1 42 42 0 -1 4194560 1 2 3 4 150 25 9 9 20 0 1 0 100 1 1")
	require.True(t, ok)
	require.Equal(t, 1750*time.Millisecond, total)
	_, ok = parseProcStat("42 (a) S 1")
	require.False(t, ok)
}

func TestMeasureCPU(t *testing.T) {
	t.Parallel()
	c := &clientSet{cycles: []cycleFunc{func(_ context.Context, granted func()) error {
		granted()
		return nil
	}}}
	stop := measureCPU(c)
	times, err := c.measure(context.Background(), 50*time.Millisecond)
	require.NoError(t, err)
	counts := stop(len(times))
	require.Len(t, counts, 1)
	require.Positive(t, counts[0].Value)
	require.Empty(t, measureCPU(&fakeRunner{})(1))
}

func TestSingleClientReportsLockAndUnlockTimes(t *testing.T) {
	t.Parallel()
	c := &clientSet{cycles: []cycleFunc{func(_ context.Context, granted func()) error {
		time.Sleep(2 * time.Millisecond)
		granted()
		time.Sleep(8 * time.Millisecond)
		return nil
	}}}
	_, err := c.measure(context.Background(), time.Millisecond)
	require.NoError(t, err)
	stats := c.stats()
	require.Len(t, stats, 2)
	require.GreaterOrEqual(t, stats[0].Value, 2000.0)
	require.GreaterOrEqual(t, stats[1].Value, 8000.0)
	c.cycles = append(c.cycles, c.cycles[0])
	require.Len(t, c.stats(), 1, "several clients report only the holder changes")
}

func TestHolderChangePercent(t *testing.T) {
	require.InDelta(t, 100, holderChangePercent([][]time.Duration{{1, 3, 5}, {2, 4}}), 0)
	require.InDelta(t, 25, holderChangePercent([][]time.Duration{{1, 2, 3}, {4, 5}}), 0)
	require.Zero(t, holderChangePercent([][]time.Duration{{1}, nil}))
}
