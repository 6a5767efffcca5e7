package live

import (
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
)

func TestHoldsQuantiles(t *testing.T) {
	t.Parallel()
	var none Holds
	require.Zero(t, none.Mean())
	require.Zero(t, none.Quantile(0.5))

	var h Holds
	for i := range 300 {
		h = h.add(time.Duration(i+1) * time.Millisecond)
	}
	require.Equal(t, 300, h.Count)
	require.Len(t, h.Recent, maxHolds)
	require.Equal(t, 173*time.Millisecond, h.Recent[0])
	require.Equal(t, 236500*time.Microsecond, h.Mean())
	require.Equal(t, 236*time.Millisecond, h.Quantile(0.5))
	require.Equal(t, 299*time.Millisecond, h.Quantile(0.99))
	require.Equal(t, 300*time.Millisecond, h.Quantile(1))

	one := none.add(-time.Second)
	require.Zero(t, one.Quantile(0.99), "a clock that steps back must not produce a negative duration")
}

// A field that the comparison ignores would never be updated on an open page.
func TestEveryFieldChangeIsDetected(t *testing.T) {
	t.Parallel()
	entry := recipes.Entry{ID: "a"}
	object := recipes.Object{Kind: recipes.KindMutex, Entries: []recipes.Entry{entry}}
	require.True(t, sameObject(object, object))
	for _, field := range exportedFields(entry) {
		other := entry
		mutate(t, reflect.ValueOf(&other).Elem().FieldByIndex(field.Index))
		require.False(t, entry.Equal(other), field.Name)
	}
	for _, field := range exportedFields(object) {
		switch field.Name {
		case "Name": // part of the key
			continue
		case "HeldSince": // derived from HoldingSince
			continue
		}
		other := object
		mutate(t, reflect.ValueOf(&other).Elem().FieldByIndex(field.Index))
		require.False(t, sameObject(object, other), field.Name)
	}
}

func exportedFields(v any) (fields []reflect.StructField) {
	for _, f := range reflect.VisibleFields(reflect.TypeOf(v)) {
		if f.IsExported() && len(f.Index) == 1 {
			fields = append(fields, f)
		}
	}
	return fields
}

// mutate sets a field to a different value.
func mutate(t *testing.T, field reflect.Value) {
	t.Helper()
	switch v := field.Addr().Interface().(type) {
	case *time.Time:
		*v = v.Add(time.Hour)
	case *recipes.Owner:
		v.Label += "x"
	case *recipes.State:
		*v = recipes.BarrierState{}
	default:
		switch field.Kind() {
		case reflect.String:
			field.SetString(field.String() + "x")
		case reflect.Bool:
			field.SetBool(!field.Bool())
		case reflect.Int, reflect.Int64:
			field.SetInt(field.Int() + 1)
		case reflect.Uint64:
			field.SetUint(field.Uint() + 1)
		case reflect.Slice:
			field.Set(reflect.Append(field, reflect.Zero(field.Type().Elem())))
		default:
			t.Fatalf("unsupported field type %s", field.Type())
		}
	}
}

func TestTrafficSpreadsCountsBetweenSamples(t *testing.T) {
	start := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	var traffic Traffic
	traffic = traffic.add(limiterObject(100, 10), start)
	require.False(t, traffic.active(start))
	traffic = traffic.add(limiterObject(300, 10), start.Add(2*time.Second))
	traffic = traffic.add(limiterObject(300, 40), start.Add(3*time.Second))
	now := start.Add(10 * time.Second)
	require.True(t, traffic.active(now))
	admitted, denied := traffic.PerSecond(now)
	var totalAdmitted, totalDenied float64
	for i := range admitted {
		totalAdmitted, totalDenied = totalAdmitted+admitted[i], totalDenied+denied[i]
	}
	require.InDelta(t, 200, totalAdmitted, 1e-6)
	require.InDelta(t, 30, totalDenied, 1e-6)
	require.InDelta(t, 100, admitted[TrafficSeconds-10], 1e-6)
	require.InDelta(t, 100, admitted[TrafficSeconds-9], 1e-6)
	require.InDelta(t, 30, denied[TrafficSeconds-8], 1e-6)

	later := traffic.add(limiterObject(310, 40), start.Add(100*time.Second))
	require.Len(t, later.samples, 2, "only one sample from before the chart's start should be kept")
	require.False(t, later.active(start.Add(200*time.Second)))
	require.Len(t, traffic.samples, 3, "add must not modify its receiver")
	require.Len(t, traffic.add(limiterObject(1, 0), now).samples, 1, "a recreated limiter should reset the samples")
	require.Empty(t, traffic.add(recipes.Object{Kind: recipes.KindLimiter, State: recipes.LimiterState{Record: json.RawMessage("7")}}, now).samples)
	for range 2 * maxSamples {
		traffic = traffic.add(limiterObject(300, 40), now)
	}
	require.LessOrEqual(t, len(traffic.samples), maxSamples+1)
}

func TestShortNames(t *testing.T) {
	t.Parallel()
	for names, want := range map[string]string{
		"etcd":                                  "etcd",
		"etcd 10.0.0.1:2379,etcd 10.0.0.2:2379": "etcd …1:2379,etcd …2:2379",
		"etcd a:1,etcd a:1 (2),redis 10.0.0.1:6379": "etcd …1,etcd …1 (2),redis",
		"etcd one.example,etcd two.example,prod-eu": "etcd one.example,etcd two.example,prod-eu",
	} {
		var backends []Source
		for name := range strings.SplitSeq(names, ",") {
			backends = append(backends, Source{Name: name})
		}
		var short []string
		for i := range backends {
			short = append(short, shortName(backends, i))
		}
		require.Equal(t, want, strings.Join(short, ","))
	}
}

func TestFilterNarrows(t *testing.T) {
	t.Parallel()
	require.True(t, Filter{words: "web-1 ann", order: ByName}.narrows(Filter{words: "an web", order: ByName}))
	require.False(t, Filter{words: "web", order: ByName}.narrows(Filter{words: "web-1", order: ByName}))
}

// limiterObject returns a limiter with the given counters.
func limiterObject(admitted, denied int) recipes.Object {
	const record = `{"rate":{"tokens":100,"per":1000000000},"burst":50,"policy":"bucket","mode":"leased",` +
		`"period":1000000000,"born":"x","t":5,"level":20,"admitted":%d,"denied":%d}`
	return recipes.Object{Kind: recipes.KindLimiter, Name: "api", State: recipes.LimiterState{
		Written: recipes.Written{Version: 1}, Record: fmt.Appendf(nil, record, admitted, denied),
	}}
}
