package oteltrace

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/metric/noop"
	sdkmetric "go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	nooptrace "go.opentelemetry.io/otel/trace/noop"

	"github.com/lockctl/lockctl/recipes"
)

var (
	background = context.Background()
	hold       = recipes.HoldInfo{
		Engine: "etcd", Kind: recipes.KindMutex, Name: "jobs/daily", Owner: recipes.Owner{Program: "app", Host: "db-1", PID: 7},
		Token: 4096, Waited: 2 * time.Second, Held: 20 * time.Second,
	}
)

func holdWith(change func(h *recipes.HoldInfo)) recipes.HoldInfo {
	h := hold
	change(&h)
	return h
}

// newSpanRecorder returns a trace, its provider and a function that returns the finished spans by name.
func newSpanRecorder() (*recipes.Trace, *sdktrace.TracerProvider, func() map[string]tracetest.SpanStub) {
	exporter := tracetest.NewInMemoryExporter()
	provider := sdktrace.NewTracerProvider(sdktrace.WithSyncer(exporter))
	return New(&Options{TracerProvider: provider, MeterProvider: noop.NewMeterProvider()}), provider, func() map[string]tracetest.SpanStub {
		all := map[string]tracetest.SpanStub{}
		for _, s := range exporter.GetSpans() {
			all[s.Name] = s
		}
		return all
	}
}

func attributes(all []attribute.KeyValue) map[string]string {
	texts := map[string]string{}
	for _, a := range all {
		texts[string(a.Key)] = a.Value.String()
	}
	return texts
}

func TestHoldSpans(t *testing.T) {
	t.Parallel()
	trace, provider, spans := newSpanRecorder()
	tracer := provider.Tracer("test")
	caller, callerSpan := tracer.Start(background, "caller")
	trace.Waiting(caller, hold)
	held := trace.Granted(caller, hold)
	_, work := tracer.Start(held, "work")
	work.End()
	// Neither an intermediate span nor a nested hold may change which span ends.
	between, other := tracer.Start(held, "between")
	inner := trace.Granted(between, holdWith(func(h *recipes.HoldInfo) { h.Kind, h.Item = recipes.KindQueue, "7" }))
	trace.Lost(inner, holdWith(func(h *recipes.HoldInfo) { h.Err = &recipes.LostError{Name: "x", Reason: recipes.LostExpired} }))
	trace.Released(between, hold)
	other.End()
	callerSpan.End()

	all := spans()
	parent := func(name string) string {
		for _, s := range all {
			if s.SpanContext.SpanID() == all[name].Parent.SpanID() {
				return s.Name
			}
		}
		return ""
	}
	for name, want := range map[string]string{
		"wait mutex": "caller", "hold mutex": "caller", "work": "hold mutex", "between": "hold mutex", "hold queue": "between",
	} {
		require.Equal(t, want, parent(name), name)
	}
	require.Equal(t, map[string]string{
		"lockctl.engine": "etcd", "lockctl.kind": "mutex", "lockctl.name": "jobs/daily", "lockctl.owner": "app@db-1:7", "lockctl.token": "4096",
	}, attributes(all["hold mutex"].Attributes))
	require.Equal(t, codes.Unset, all["hold mutex"].Status.Code)

	lost := all["hold queue"]
	require.Equal(t, sdktrace.Status{Code: codes.Error, Description: `lock "x" lost: not renewed before the deadline`}, lost.Status)
	require.Equal(t, "7", attributes(lost.Attributes)["lockctl.item"])
	require.Equal(t, "lost", attributes(lost.Attributes)["error.type"])
	require.Equal(t, "expired", attributes(lost.Attributes)["lockctl.reason"])
}

func TestWaitSpanCoversWait(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		trace, _, spans := newSpanRecorder()
		trace.Waiting(background, hold)
		trace.Granted(background, hold)
		wait := spans()["wait mutex"]
		require.Equal(t, hold.Waited, wait.EndTime.Sub(wait.StartTime))
	})
}

func TestGaveUpSpans(t *testing.T) {
	t.Parallel()
	for errorType, test := range map[string]struct {
		err  error
		code codes.Code
	}{
		"held":        {&recipes.HeldError{}, codes.Unset},
		"unavailable": {recipes.ErrUnavailable, codes.Error},
	} {
		trace, _, spans := newSpanRecorder()
		trace.GaveUp(background, holdWith(func(h *recipes.HoldInfo) { h.Kind, h.Err = "my-own", test.err }))
		span := spans()["wait lock"]
		require.Equal(t, errorType, attributes(span.Attributes)["error.type"])
		require.Equal(t, "my-own", attributes(span.Attributes)["lockctl.kind"])
		require.Equal(t, test.code, span.Status.Code)
	}
}

// TestLongLivedHoldStartsNewTraces checks work under a hold that can last for weeks.
func TestLongLivedHoldStartsNewTraces(t *testing.T) {
	t.Parallel()
	trace, provider, spans := newSpanRecorder()
	caller, _ := provider.Tracer("test").Start(background, "caller")
	job := holdWith(func(h *recipes.HoldInfo) { h.Kind = recipes.KindJob })
	held := trace.Granted(caller, job)
	tick := recipes.TickInfo{Engine: "etcd", Name: "reports", Tick: time.Date(2026, 3, 1, 3, 0, 0, 0, time.UTC), Attempt: 2, Token: 8192}
	ticking := trace.TickStarted(held, tick)
	_, work := provider.Tracer("test").Start(ticking, "work")
	work.End()
	tick.Err = errors.New("no space\xff")
	trace.TickEnded(ticking, tick)
	trace.Released(held, job)

	all := spans()
	run, lead := all["run tick"], all["hold job"]
	require.False(t, run.Parent.IsValid())
	require.NotEqual(t, lead.SpanContext.TraceID(), run.SpanContext.TraceID())
	require.Len(t, run.Links, 1)
	require.Equal(t, lead.SpanContext, run.Links[0].SpanContext)
	require.Equal(t, run.SpanContext.SpanID(), all["work"].Parent.SpanID())
	require.Equal(t, sdktrace.Status{Code: codes.Error, Description: "no space\uFFFD"}, run.Status)
	require.Equal(t, map[string]string{
		"lockctl.engine": "etcd", "lockctl.kind": "job", "lockctl.name": "reports", "lockctl.owner": "unknown", "lockctl.token": "8192",
		"lockctl.tick": "2026-03-01T03:00:00Z", "lockctl.attempt": "2", "error.type": "failed",
	}, attributes(run.Attributes))
}

// newMetricRecorder returns a trace and a function that returns its nonzero measurements.
func newMetricRecorder(t *testing.T, opts Options) (*recipes.Trace, func() map[string]string) {
	reader := sdkmetric.NewManualReader()
	opts.MeterProvider = sdkmetric.NewMeterProvider(sdkmetric.WithReader(reader))
	return New(&opts), func() map[string]string {
		var data metricdata.ResourceMetrics
		require.NoError(t, reader.Collect(background, &data))
		all := map[string]string{}
		add := func(name string, set attribute.Set, value string) {
			var labels []string
			for _, a := range set.ToSlice() {
				labels = append(labels, strings.TrimPrefix(string(a.Key), "lockctl.")+"="+a.Value.String())
			}
			if value != "0" {
				all[strings.TrimPrefix(name, "lockctl.")+" "+strings.Join(labels, " ")] = value
			}
		}
		for _, scope := range data.ScopeMetrics {
			for _, m := range scope.Metrics {
				switch d := m.Data.(type) {
				case metricdata.Sum[int64]:
					for _, p := range d.DataPoints {
						add(m.Name, p.Attributes, fmt.Sprint(p.Value))
					}
				case metricdata.Gauge[float64]:
					for _, p := range d.DataPoints {
						add(m.Name, p.Attributes, fmt.Sprint(p.Value, m.Unit))
					}
				case metricdata.Histogram[float64]:
					require.Equal(t, "s", m.Unit)
					for _, p := range d.DataPoints {
						add(m.Name, p.Attributes, fmt.Sprintf("%d/%gs", p.Count, p.Sum))
					}
				}
			}
		}
		return all
	}
}

func TestMetrics(t *testing.T) {
	t.Parallel()
	trace, read := newMetricRecorder(t, Options{})
	for range 5 {
		trace.Waiting(background, hold)
	}
	for range 3 {
		trace.Granted(background, hold)
	}
	trace.GaveUp(background, holdWith(func(h *recipes.HoldInfo) { h.Err = &recipes.HeldError{} }))
	trace.Released(background, hold)
	trace.Lost(background, holdWith(func(h *recipes.HoldInfo) { h.Err = &recipes.LostError{Reason: recipes.LostExpired} }))
	trace.TickEnded(background, recipes.TickInfo{Engine: "etcd", Name: "reports", Took: time.Minute})
	trace.TickEnded(background, recipes.TickInfo{Engine: "etcd", Name: "reports", Took: time.Second, Err: errors.New("no space")})
	for _, d := range []recipes.DecisionInfo{{OK: true, ShadowDenied: true}, {OK: true}, {OK: true, Degraded: true}, {}, {Err: recipes.ErrDenied}} {
		d.Engine, d.Name, d.Key = "etcd", "api", "ann"
		trace.Decided(background, d)
	}
	for range 3 {
		trace.SessionOpened(recipes.SessionInfo{Engine: "etcd"})
	}
	trace.SessionRenewed(recipes.SessionInfo{Engine: "etcd", TTL: 10 * time.Second})
	trace.TTLChanged(recipes.TTLInfo{Engine: "etcd", Target: time.Minute})
	trace.SessionRenewed(recipes.SessionInfo{Engine: "etcd", Err: recipes.ErrUnavailable})
	trace.SessionEnded(recipes.SessionInfo{Engine: "etcd"})
	trace.SessionEnded(recipes.SessionInfo{Engine: "etcd", Err: &recipes.LostError{Reason: recipes.LostSession}})
	trace.Requested(background, recipes.RequestInfo{Engine: "etcd", Op: "enter", Name: "jobs/daily", Took: 2 * time.Second})
	trace.Requested(background, recipes.RequestInfo{Engine: "etcd", Op: "enter", Name: "jobs/daily", Took: time.Second, Err: recipes.ErrUnavailable})
	require.Equal(t, map[string]string{
		"wait.duration engine=etcd group=jobs/ kind=mutex":                     "3/6s",
		"wait.duration error.type=held engine=etcd group=jobs/ kind=mutex":     "1/2s",
		"waiter.count engine=etcd group=jobs/ kind=mutex":                      "1",
		"hold.duration engine=etcd group=jobs/ kind=mutex":                     "2/40s",
		"hold.count engine=etcd group=jobs/ kind=mutex":                        "1",
		"hold.losses engine=etcd group=jobs/ kind=mutex reason=expired":        "1",
		"job.tick.duration engine=etcd group=/":                                "1/60s",
		"job.tick.duration error.type=failed engine=etcd group=/":              "1/1s",
		"limiter.decisions engine=etcd group=/ outcome=admitted":               "1",
		"limiter.decisions degraded=true engine=etcd group=/ outcome=admitted": "1",
		"limiter.decisions engine=etcd group=/ outcome=refused":                "1",
		"limiter.decisions engine=etcd group=/ outcome=shadow_refused":         "1",
		"limiter.decisions engine=etcd group=/ outcome=failed":                 "1",
		"session.count engine=etcd":                                            "1",
		"session.losses engine=etcd reason=session":                            "1",
		"session.renewals engine=etcd":                                         "1",
		"session.renewals error.type=unavailable engine=etcd":                  "1",
		"session.ttl engine=etcd":                                              "10s",
		"target.ttl engine=etcd":                                               "60s",
		"request.duration engine=etcd op=enter":                                "1/2s",
		"request.duration error.type=unavailable engine=etcd op=enter":         "1/1s",
	}, read())
}

// TestDocsListAllInstruments checks the reference page and the package comment.
func TestDocsListAllInstruments(t *testing.T) {
	t.Parallel()
	manual, err := os.ReadFile("../../docs/reference/telemetry.md")
	require.NoError(t, err)
	comment, err := os.ReadFile("oteltrace.go")
	require.NoError(t, err)
	code, err := os.ReadFile("instruments.go")
	require.NoError(t, err)
	names := regexp.MustCompile(`"lockctl\.([\w.]+)"`).FindAllStringSubmatch(string(code), -1)
	require.NotEmpty(t, names)
	for _, name := range names {
		require.Contains(t, string(manual), "| `"+name[1]+"` |")
		require.Contains(t, string(comment), "//\tlockctl."+name[1]+" ")
	}
}

func TestCardinalityIsBounded(t *testing.T) {
	t.Parallel()
	for _, group := range []func(string) string{nil, func(name string) string { return name }} {
		trace, read := newMetricRecorder(t, Options{Group: group})
		for i := range 500 {
			trace.Granted(background, holdWith(func(h *recipes.HoldInfo) {
				h.Name, h.Kind = fmt.Sprintf("\xff%d/x", i), recipes.Kind(fmt.Sprint("kind", i))
			}))
		}
		n := 0
		for name := range read() {
			if strings.HasPrefix(name, "hold.count") {
				n++
			}
		}
		require.Equal(t, 101, n)
	}
}

// BenchmarkTrace measures a lock, one request and one decision with and without an SDK.
func BenchmarkTrace(b *testing.B) {
	for name, opts := range map[string]*Options{
		"none":    {TracerProvider: nooptrace.NewTracerProvider(), MeterProvider: noop.NewMeterProvider()},
		"metrics": {TracerProvider: nooptrace.NewTracerProvider(), MeterProvider: sdkmetric.NewMeterProvider(sdkmetric.WithReader(sdkmetric.NewManualReader()))},
		"spans":   {TracerProvider: sdktrace.NewTracerProvider(), MeterProvider: noop.NewMeterProvider()},
	} {
		b.Run(name, func(b *testing.B) {
			trace := New(opts)
			b.ReportAllocs()
			for b.Loop() {
				trace.Waiting(background, hold)
				trace.Released(trace.Granted(background, hold), hold)
				trace.Requested(background, recipes.RequestInfo{Engine: "etcd", Op: "enter"})
				trace.Decided(background, recipes.DecisionInfo{Engine: "etcd", Name: "api", OK: true})
			}
		})
	}
}
