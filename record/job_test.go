package record_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
	"github.com/lockctl/lockctl/record"
)

func TestRunEndsWithItsProcess(t *testing.T) {
	t.Parallel()
	server, r := memory.NewServer(), database{dialect: record.SQLite}.record(t, openSQLite(t), nil)
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	open := func() *recipes.Client {
		c, err := memory.Open(server, nil)
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, c.Close()) })
		return c
	}
	// start begins a run that never finishes. Closing the client leaves its outcome unrecorded, as a crash would.
	start := func(name string) *recipes.Client {
		c, started := open(), make(chan struct{})
		j, err := job.New(c, name, &job.Options{Every: time.Second})
		require.NoError(t, err)
		wg.Go(func() {
			_ = j.Run(ctx, func(context.Context, *job.Run) error { // it fails with ErrClosed
				close(started)
				<-ctx.Done()
				return nil
			})
		})
		testwait.Await(t, started, "the run to start")
		return c
	}
	awaitEnd := func(name string, want recipes.Ending) {
		t.Helper()
		testwait.Eventually(t, "the run of "+name+" to have the end "+string(want), func() bool {
			for _, h := range holds(t, r, record.Query{Name: name}) {
				if h.Part != "" {
					return h.End == want
				}
			}
			return false
		})
	}

	require.NoError(t, start("unobserved").Close())
	observed, observer := start("observed"), open()
	start("alive")
	wg.Go(func() { _ = r.Follow(ctx, "mem", observer) }) // it returns the context's error
	awaitEnd("unobserved", recipes.EndUnknown)
	awaitEnd("observed", "")
	require.NoError(t, observed.Close())
	awaitEnd("observed", recipes.EndUnknown)
	awaitEnd("alive", "")
}
