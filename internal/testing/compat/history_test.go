package compat_test

import (
	"context"
	"iter"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/history/recordurl"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

// TestHistory has each release record a history. The working tree must read it whole, and resume the recording.
func TestHistory(t *testing.T) {
	eachRelease(t, "v0.0.2", func(t *testing.T, _ release, writer string) {
		for name, database := range map[string]backendFactory{"SQLite": sqliteFile, "PostgreSQL": startPostgres(t)} {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				testHistory(t, writer, "etcd://"+etcdtest.Start(t).Addr()+"/prod?ttl="+quiet.TTL.String(), database(t))
			})
		}
	})
}

func testHistory(t *testing.T, writer, backend, database string) {
	stored := write(t, writer, "history", backend, database)
	ctx := testwait.Context(t)
	h, err := recordurl.Open(ctx, database, &recordurl.Options{Options: record.Options{
		Trouble: func(err error) { t.Error("recording failed:", err) },
	}})
	require.NoError(t, err)
	defer func() { require.NoError(t, h.Close()) }()
	holds := func(backend string) ([]record.Hold, error) {
		return collect(h.Holds(ctx, record.Query{Backend: backend, Limit: -1}))
	}
	allTime := record.Period{From: time.Unix(0, 0), Until: time.Now().Add(24 * time.Hour)}
	readers := map[string]reader{
		"holds prod": func() (any, error) { return holds("prod") },
		"holds busy": func() (any, error) { return holds("busy") },
		"audit log":  func() (any, error) { return collect(h.Acts(ctx, record.Query{})) },
		"statistics": func() (any, error) { return h.Stats(ctx, record.Query{Backend: "busy"}) },
		"coverage":   func() (any, error) { return h.Coverage(ctx, "prod", allTime) },
		"deadlocks":  func() (any, error) { return h.Deadlocks(ctx, "prod", allTime) },
	}
	stored.requireSame(t, readers)

	before, err := holds("prod")
	require.NoError(t, err)
	c := dial(t, backend)
	recording, stop := context.WithCancel(ctx)
	stopped := make(chan error, 1)
	go func() { stopped <- h.Follow(recording, "prod", c) }()
	defer func() {
		stop()
		require.ErrorIs(t, <-stopped, context.Canceled)
	}()
	locktest.Lock(t, must(c.Mutex("new", nil)).Lock)
	var after []record.Hold
	testwait.Eventually(t, "the new hold to be recorded", func() bool {
		after, err = holds("prod")
		require.NoError(t, err)
		return slices.ContainsFunc(after, func(h record.Hold) bool { return h.Name == "new" })
	})
	require.Len(t, after, len(before)+1, "each hold is recorded once")
	open := after[slices.IndexFunc(after, func(h record.Hold) bool { return h.Name == "open" })]
	require.Equal(t, recipes.EndReleased, open.End, "the recorder catches up from the stored position")

	for _, changed := range []string{"holds prod", "coverage", "deadlocks"} {
		delete(stored.Observed, changed)
	}
	stored.requireSame(t, readers) // a migration may wait for the first write
}

func collect[T any](seq iter.Seq2[T, error]) (all []T, _ error) {
	for element, err := range seq {
		if err != nil {
			return nil, err
		}
		all = append(all, element)
	}
	return all, nil
}
