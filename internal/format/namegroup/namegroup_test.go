package namegroup

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
)

func TestGroupsByFirstPathElement(t *testing.T) {
	t.Parallel()
	var g Groups
	for name, want := range map[string]string{
		"jobs/daily":      "jobs/",
		"jobs/eu/nightly": "jobs/",
		"jobs/":           "jobs/",
		"jobs":            Top,
		"":                Top,
		"/jobs":           Top,
		"a\xffb/c":        "a\uFFFDb/",
	} {
		require.Equal(t, want, g.Label(name), name)
	}
}

func TestLabelCountIsBounded(t *testing.T) {
	t.Parallel()
	for _, g := range []*Groups{{}, {Max: 7}, {By: func(name string) string { return name }}} {
		labels := map[string]string{}
		var mu sync.Mutex
		var wg sync.WaitGroup
		for range 4 {
			wg.Go(func() {
				for i := range 300 {
					name := fmt.Sprintf("\xff%d/x", i)
					label := g.Label(name)
					mu.Lock()
					labels[name] = label
					mu.Unlock()
				}
			})
		}
		wg.Wait()
		distinct := map[string]bool{}
		for name, label := range labels {
			require.Equal(t, label, g.Label(name), "a group keeps its label")
			require.True(t, utf8.ValidString(label))
			distinct[label] = true
		}
		require.Len(t, distinct, g.max()+1)
		require.Contains(t, distinct, Other)
	}
}

func TestKnownGroupDoesNotAllocate(t *testing.T) {
	var g Groups
	name := strings.Repeat("jobs/", 20)
	g.Label(name)
	require.Zero(t, testing.AllocsPerRun(100, func() { g.Label(name) }))
}

func BenchmarkOf(b *testing.B) {
	var g Groups
	b.ReportAllocs()
	b.RunParallel(func(pb *testing.PB) {
		for pb.Next() {
			g.Label("jobs/daily")
		}
	})
}

func TestCustomKindsAreLabeledAsLocks(t *testing.T) {
	t.Parallel()
	for kind, want := range map[recipes.Kind]recipes.Kind{recipes.KindQueue: recipes.KindQueue, "my-own": recipes.KindLock, "": recipes.KindLock} {
		require.Equal(t, want, Kind(kind))
	}
}
