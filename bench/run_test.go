package main

import (
	"context"
	"errors"
	"io"
	"regexp"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/bench/internal/report"
	"github.com/lockctl/lockctl/internal/testing/testserver"
)

// fakeBackend reports three commits for each operation of its runners.
type fakeBackend struct{ done int }

func (s *fakeBackend) addrs() []string { return nil }
func (s *fakeBackend) counts(context.Context) ([]report.Count, error) {
	return []report.Count{{Name: "commits", Value: float64(3 * s.done)}}, nil
}
func (s *fakeBackend) sum(context.Context, ...string) (float64, error) { return 0, nil }
func (s *fakeBackend) versions(context.Context) ([]report.Fact, error) { return nil, nil }
func (s *fakeBackend) close() error                                    { return nil }

// fakeRunner completes four operations in each measure call.
type fakeRunner struct {
	name    string
	backend *fakeBackend
	calls   *[]string
	fail    int // which measure call fails, counting from 1
	closed  int
	n       int
}

func (r *fakeRunner) measure(_ context.Context, d time.Duration) ([]time.Duration, error) {
	*r.calls = append(*r.calls, r.name)
	r.n++
	if r.n == r.fail {
		return nil, errors.New("injected failure")
	}
	r.backend.done += 4
	return []time.Duration{d / 4, d / 2, d * 3 / 4, d}, nil
}

func (r *fakeRunner) close() error {
	r.closed++
	return nil
}

// fakeProber is a latencyRunner that counts its probe calls.
type fakeProber struct {
	fakeRunner
	probes int
}

func (r *fakeProber) returnsLatencies() {}
func (r *fakeProber) probe(ctx context.Context, _ time.Duration) error {
	r.probes++
	return ctx.Err()
}
func (r *fakeProber) stats() []report.Count {
	return []report.Count{{Name: "probes", Value: float64(r.probes)}}
}

func stubOpen(r runner, err error) func(context.Context, benchEnv) (runner, error) {
	return func(context.Context, benchEnv) (runner, error) { return r, err }
}

func newTestBench() *bench {
	everything := regexp.MustCompile("")
	return &bench{
		driver: &driver{only: everything, progress: io.Discard},
		rounds: 2, duration: 40 * time.Millisecond, contenders: everything,
	}
}

func TestScenarioRotatesAndDropsFailedPeers(t *testing.T) {
	t.Parallel()
	store := &fakeBackend{}
	var calls []string
	a := &fakeRunner{name: "a", backend: store, calls: &calls}
	b := &fakeRunner{name: "b", backend: store, calls: &calls}
	failing := &fakeRunner{name: "c", backend: store, calls: &calls, fail: 2}
	s := scenario{name: "cycle", title: "title", operation: "cycle", clients: 1, contenders: []contender{
		{"a", report.Ours, stubOpen(a, nil)},
		{"b", report.Peer, stubOpen(b, nil)},
		{"c", report.Peer, stubOpen(failing, nil)},
		{"d", report.Peer, stubOpen(nil, testserver.NotInstalledError("d is not installed"))},
	}}
	result, err := newTestBench().runScenario(context.Background(), store, "fake", s)
	require.NoError(t, err)
	require.Equal(t, []string{"a", "b", "c", "a", "b", "c", "b", "a"}, calls[:8], "the order must rotate between rounds")
	require.Equal(t, []string{"a", "a", "a", "a", "a", "b", "b", "b", "b", "b"}, calls[8:], "the counting round must repeat until it has enough operations")
	require.Equal(t, "fake/cycle", result.Name)
	require.Equal(t, 10*time.Millisecond, result.Results[0].Time())
	require.Len(t, result.Results[1].Samples, 2)
	require.Equal(t, []report.Count{{Name: "commits", Value: 3}}, result.Results[0].Counts)
	require.Equal(t, "failed: injected failure", result.Results[2].SkipReason)
	require.Empty(t, result.Results[2].Samples)
	require.Equal(t, "d is not installed", result.Results[3].SkipReason)
	require.Equal(t, []int{1, 1, 1}, []int{a.closed, b.closed, failing.closed})
}

func TestScenarioProbesBeforeEachRound(t *testing.T) {
	t.Parallel()
	store := &fakeBackend{}
	r := &fakeProber{fakeRunner: fakeRunner{name: "a", backend: store, calls: new([]string)}}
	s := scenario{name: "waiters", contenders: []contender{{"a", report.Ours, stubOpen(r, nil)}}}
	result, err := newTestBench().runScenario(context.Background(), store, "fake", s)
	require.NoError(t, err)
	require.Equal(t, 25*time.Millisecond, result.Results[0].Time(), "the mean of the latencies, not of the intervals")
	require.Equal(t, []report.Count{{Name: "commits", Value: 3}, {Name: "probes", Value: 2}}, result.Results[0].Counts)
}

func TestScenarioFailsIfLockctlFails(t *testing.T) {
	t.Parallel()
	store := &fakeBackend{}
	var calls []string
	a := &fakeRunner{name: "a", backend: store, calls: &calls, fail: 1}
	b := &fakeRunner{name: "b", backend: store, calls: &calls}
	s := scenario{contenders: []contender{{"b", report.Peer, stubOpen(b, nil)}, {"a", report.Ours, stubOpen(a, nil)}}}
	_, err := newTestBench().runScenario(context.Background(), store, "fake", s)
	require.ErrorContains(t, err, "a: injected failure")
	require.Equal(t, []int{1, 1}, []int{a.closed, b.closed})
}

func TestScenarioAndLockNamesAreUnique(t *testing.T) {
	t.Parallel()
	seen := map[string]bool{}
	for _, g := range groups([]int{1, 3}) {
		for _, s := range g.scenarios {
			name := g.name + "/" + s.name
			require.False(t, seen[name], name)
			seen[name] = true
			slugs := map[string]bool{}
			for i, c := range s.contenders {
				require.Equal(t, i == 0, c.role == report.Ours, "%s: lockctl must be the first contender", name)
				require.False(t, slugs[slug(c.name)], "%s: %s must have its own lock", name, c.name)
				slugs[slug(c.name)] = true
			}
		}
	}
	require.True(t, seen["etcd/handoff-16"])
	require.True(t, seen["zookeeper3/cycle"])
}

func TestSlug(t *testing.T) {
	t.Parallel()
	require.Equal(t, "etcdctl-lock-name-true", slug("etcdctl lock NAME true"))
	require.Equal(t, "one-commit---one-event", slug("one commit + one event"))
}

func TestChartFile(t *testing.T) {
	t.Parallel()
	require.Equal(t, "performance-etcd.svg", chartFile("docs/performance.md", "etcd"))
}
