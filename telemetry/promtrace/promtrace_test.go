package promtrace

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
)

var (
	ctx  = context.Background()
	hold = recipes.HoldInfo{Engine: "etcd", Kind: recipes.KindMutex, Name: "jobs/daily", Waited: 2 * time.Second, Held: 20 * time.Second}
)

func holdWith(change func(h *recipes.HoldInfo)) recipes.HoldInfo {
	h := hold
	change(&h)
	return h
}

func newTrace(t *testing.T, reg prometheus.Registerer, opts *Options) *recipes.Trace {
	t.Helper()
	trace, err := New(reg, opts)
	require.NoError(t, err)
	return trace
}

// samples returns a registry's nonzero samples, without histogram buckets.
func samples(t *testing.T, reg prometheus.Gatherer) []string {
	t.Helper()
	problems, err := testutil.GatherAndLint(reg)
	require.NoError(t, err)
	require.Empty(t, problems)
	families, err := reg.Gather()
	require.NoError(t, err)
	var all []string
	for _, f := range families {
		for _, m := range f.GetMetric() {
			var labels []string
			for _, l := range m.GetLabel() {
				labels = append(labels, l.GetName()+"="+l.GetValue())
			}
			value := fmt.Sprint(m.GetCounter().GetValue() + m.GetGauge().GetValue())
			if h := m.GetHistogram(); h != nil {
				value = fmt.Sprintf("%d/%gs", h.GetSampleCount(), h.GetSampleSum())
			}
			if value != "0" && value != "0/0s" {
				all = append(all, fmt.Sprintf("%s{%s} %s", strings.TrimPrefix(f.GetName(), "lockctl_"), strings.Join(labels, ","), value))
			}
		}
	}
	return all
}

func TestHoldMetrics(t *testing.T) {
	t.Parallel()
	reg := prometheus.NewPedanticRegistry()
	trace := newTrace(t, reg, nil)
	for range 5 {
		trace.Waiting(ctx, hold)
	}
	require.Equal(t, ctx, trace.Granted(ctx, hold))
	trace.Granted(ctx, hold)
	trace.Granted(ctx, hold)
	trace.GaveUp(ctx, holdWith(func(h *recipes.HoldInfo) { h.Err = &recipes.HeldError{} }))
	trace.Released(ctx, hold)
	trace.Lost(ctx, holdWith(func(h *recipes.HoldInfo) { h.Err = &recipes.LostError{Reason: recipes.LostExpired} }))
	require.Equal(t, []string{
		"hold_duration_seconds{engine=etcd,group=jobs/,kind=mutex} 2/40s",
		"holds{engine=etcd,group=jobs/,kind=mutex} 1",
		"holds_lost_total{engine=etcd,group=jobs/,kind=mutex,reason=expired} 1",
		"wait_duration_seconds{engine=etcd,group=jobs/,kind=mutex,outcome=granted} 3/6s",
		"wait_duration_seconds{engine=etcd,group=jobs/,kind=mutex,outcome=held} 1/2s",
		"waiters{engine=etcd,group=jobs/,kind=mutex} 1",
	}, samples(t, reg))
	require.NoError(t, testutil.GatherAndCompare(reg, strings.NewReader(`
# HELP lockctl_holds_lost_total Number of holds that were lost instead of released.
# TYPE lockctl_holds_lost_total counter
lockctl_holds_lost_total{engine="etcd",group="jobs/",kind="mutex",reason="broken"} 0
lockctl_holds_lost_total{engine="etcd",group="jobs/",kind="mutex",reason="closed"} 0
lockctl_holds_lost_total{engine="etcd",group="jobs/",kind="mutex",reason="expired"} 1
lockctl_holds_lost_total{engine="etcd",group="jobs/",kind="mutex",reason="gone"} 0
lockctl_holds_lost_total{engine="etcd",group="jobs/",kind="mutex",reason="max-hold"} 0
lockctl_holds_lost_total{engine="etcd",group="jobs/",kind="mutex",reason="session"} 0
`), "lockctl_holds_lost_total"))
}

func TestJobLimiterSessionAndRequestMetrics(t *testing.T) {
	t.Parallel()
	reg := prometheus.NewPedanticRegistry()
	trace := newTrace(t, reg, nil)
	trace.TickEnded(ctx, recipes.TickInfo{Engine: "etcd", Name: "reports", Took: time.Minute})
	trace.TickEnded(ctx, recipes.TickInfo{Engine: "etcd", Name: "reports", Took: time.Second, Err: errors.New("no space")})
	for _, d := range []recipes.DecisionInfo{{OK: true, ShadowDenied: true}, {OK: true}, {OK: true, Degraded: true}, {Degraded: true}, {Err: recipes.ErrDenied}} {
		d.Engine, d.Name, d.Key = "etcd", "api", "ann"
		trace.Decided(ctx, d)
	}
	for range 3 {
		trace.SessionOpened(recipes.SessionInfo{Engine: "etcd"})
	}
	trace.SessionRenewed(recipes.SessionInfo{Engine: "etcd", TTL: 10 * time.Second})
	trace.TTLChanged(recipes.TTLInfo{Engine: "etcd", Target: time.Minute})
	trace.SessionRenewed(recipes.SessionInfo{Engine: "etcd", Err: recipes.ErrUnavailable})
	trace.SessionEnded(recipes.SessionInfo{Engine: "etcd"})
	trace.SessionEnded(recipes.SessionInfo{Engine: "etcd", Err: &recipes.LostError{Reason: recipes.LostSession}})
	trace.Requested(ctx, recipes.RequestInfo{Engine: "etcd", Op: "enter", Name: "jobs/daily", Took: 2 * time.Second})
	trace.Requested(ctx, recipes.RequestInfo{Engine: "etcd", Op: "enter", Name: "jobs/daily", Took: time.Second, Err: recipes.ErrUnavailable})
	require.Equal(t, []string{
		"job_tick_duration_seconds{engine=etcd,group=/,outcome=completed} 1/60s",
		"job_tick_duration_seconds{engine=etcd,group=/,outcome=failed} 1/1s",
		"limiter_decisions_total{engine=etcd,group=/,outcome=admitted} 2",
		"limiter_decisions_total{engine=etcd,group=/,outcome=failed} 1",
		"limiter_decisions_total{engine=etcd,group=/,outcome=refused} 1",
		"limiter_decisions_total{engine=etcd,group=/,outcome=shadow_refused} 1",
		"limiter_degraded_decisions_total{engine=etcd,group=/} 2",
		"request_duration_seconds{engine=etcd,op=enter,outcome=answered} 1/2s",
		"request_duration_seconds{engine=etcd,op=enter,outcome=unavailable} 1/1s",
		"session_renewals_total{engine=etcd,outcome=failed} 1",
		"session_renewals_total{engine=etcd,outcome=renewed} 1",
		"session_ttl_seconds{engine=etcd} 10",
		"sessions{engine=etcd} 1",
		"sessions_lost_total{engine=etcd,reason=session} 1",
		"target_ttl_seconds{engine=etcd} 60",
	}, samples(t, reg))
}

// TestTracesShareRegistry checks that traces share a registry's metrics, unless a wrapper gives them distinct labels.
func TestTracesShareRegistry(t *testing.T) {
	t.Parallel()
	reg := prometheus.NewPedanticRegistry()
	own := func(client string) prometheus.Registerer {
		return prometheus.WrapRegistererWith(prometheus.Labels{"client": client}, prometheus.WrapRegistererWithPrefix("my_", reg))
	}
	for _, r := range []prometheus.Registerer{reg, reg, own("a"), own("a"), own("b")} {
		newTrace(t, r, nil).SessionOpened(recipes.SessionInfo{Engine: "etcd"})
	}
	require.Equal(t, []string{
		"sessions{engine=etcd} 2", "my_lockctl_sessions{client=a,engine=etcd} 2", "my_lockctl_sessions{client=b,engine=etcd} 1",
	}, samples(t, reg))

	reg = prometheus.NewPedanticRegistry()
	require.NoError(t, reg.Register(prometheus.NewGauge(prometheus.GaugeOpts{Name: "lockctl_holds", Help: "Not ours."})))
	_, err := New(reg, nil)
	require.ErrorContains(t, err, "lockctl_holds")
}

// TestCardinalityIsBounded checks that arbitrary names, kinds and custom groups create a bounded number of valid
// series.
func TestCardinalityIsBounded(t *testing.T) {
	t.Parallel()
	for _, opts := range []*Options{nil, {Group: func(name string) string { return name }}} {
		reg := prometheus.NewPedanticRegistry()
		trace := newTrace(t, reg, opts)
		for i := range 500 {
			h := holdWith(func(h *recipes.HoldInfo) {
				h.Name, h.Kind = fmt.Sprintf("a\"}\n\xff%d/x", i), recipes.Kind(fmt.Sprint("kind", i))
			})
			trace.Waiting(ctx, h)
			trace.Granted(ctx, h)
			trace.Released(ctx, h)
			trace.Decided(ctx, recipes.DecisionInfo{Engine: "\xff", Name: h.Name, Key: h.Name})
			trace.TickEnded(ctx, recipes.TickInfo{Name: h.Name})
			trace.Requested(ctx, recipes.RequestInfo{Op: "\xff", Name: h.Name})
		}
		for name, want := range map[string]int{"holds": 101, "limiter_degraded_decisions_total": 101, "request_duration_seconds": 1} {
			n, err := testutil.GatherAndCount(reg, "lockctl_"+name)
			require.NoError(t, err)
			require.Equal(t, want, n, name)
		}
	}
}

func TestHotPathDoesNotAllocate(t *testing.T) {
	trace := newTrace(t, prometheus.NewRegistry(), nil)
	require.Zero(t, testing.AllocsPerRun(100, func() { emitHotPath(trace) }))
}

func emitHotPath(trace *recipes.Trace) {
	trace.Waiting(ctx, hold)
	trace.Granted(ctx, hold)
	trace.Released(ctx, hold)
	trace.Requested(ctx, recipes.RequestInfo{Engine: "etcd", Op: "enter"})
	trace.Decided(ctx, recipes.DecisionInfo{Engine: "etcd", Name: "api", OK: true})
}

func BenchmarkTrace(b *testing.B) {
	trace, err := New(prometheus.NewRegistry(), nil)
	if err != nil {
		b.Fatal(err)
	}
	b.Run("lock", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			emitHotPath(trace)
		}
	})
	b.Run("decision", func(b *testing.B) {
		b.ReportAllocs()
		b.RunParallel(func(pb *testing.PB) {
			for pb.Next() {
				trace.Decided(ctx, recipes.DecisionInfo{Engine: "etcd", Name: "api", OK: true})
			}
		})
	})
}
