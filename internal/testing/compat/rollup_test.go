package compat_test

import (
	"context"
	"database/sql"
	"iter"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/history/recordurl"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
)

// A burst is a record.Follower that reports enough holds for a rollup, all just after one time.
type burst struct{ start time.Time }

func (burst) Engine() string { return "test" }

func (b burst) Follow(ctx context.Context, _ recipes.Position) iter.Seq2[recipes.Event, error] {
	return func(yield func(recipes.Event, error) bool) {
		for i := range 17_000 {
			at := recipes.Moment{At: b.start.Add(time.Duration(i) * time.Microsecond)}
			hold := recipes.HoldRecord{Kind: recipes.KindMutex, Name: "burst", Since: at.At, Granted: at, Ended: at, End: recipes.EndReleased}
			if !yield(recipes.Event{Type: recipes.EventHold, Hold: hold}, nil) {
				return
			}
		}
		<-ctx.Done()
	}
}

// endRolledUpHold adds rollups to the database of a running old recorder, which then ends a hold that they include.
func (h *history) endRolledUpHold(t *testing.T) {
	var err error
	h.client, err = etcd.Dial(t.Context(), h.backend, nil)
	require.NoError(t, err)
	defer h.client.Close()
	old := h.startRecorder(t, h.programs.old, "old")
	h.reader, err = recordurl.Open(t.Context(), h.database, nil)
	require.NoError(t, err)
	defer func() { require.NoError(t, h.reader.Close()) }()
	long := h.lock(t, "long")
	h.awaitHolds(t)

	driver, source := "pgx", h.database
	if file, ok := strings.CutPrefix(source, "sqlite:"); ok {
		driver, source = "sqlite", "file:"+file
	}
	db, err := sql.Open(driver, source)
	require.NoError(t, err)
	defer db.Close()
	hasRows := func(table string) (found bool) {
		return db.QueryRow("SELECT EXISTS (SELECT 1 FROM "+table+")").Scan(&found) == nil && found
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- h.reader.Follow(ctx, "other", burst{time.Now()}) }()
	testwait.Eventually(t, "the rollups", func() bool { return hasRows("lockctl_segments") })
	cancel()
	require.ErrorIs(t, <-done, context.Canceled)

	h.unlock(t, long)
	h.traffic(t)
	old.stop(t)
	require.NotContains(t, old.output(), "trouble")
	require.True(t, hasRows("lockctl_changes"), "the hold was rolled up before it ended")
	h.compareReaders(t)
}
