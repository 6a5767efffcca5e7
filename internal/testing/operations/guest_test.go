package operations_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/faultlink"
	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
)

func testConnections(t *testing.T, d database) {
	dial(t, d.url, 0)
	c := dial(t, d.role("busy", true), 0)
	locktest.Lock(t, c.mutex(t, "held").Lock)
	testwait.Eventually(t, "the pool to grow", func() bool {
		var readers sync.WaitGroup
		for range 50 {
			readers.Go(func() { _, _ = c.Inspect(t.Context(), "held") })
		}
		readers.Wait()
		return query[int](t, d.admin, d.connections) > 2
	})
	require.Eventually(t, func() bool { return query[int](t, d.admin, d.connections) == 1 }, 40*time.Second, 100*time.Millisecond)
}

// testCanceledCalls cancels each call while its statement is in flight, as deadlines do when a client is overloaded.
func testCanceledCalls(t *testing.T, d database) {
	const calls = 40
	link, url := d.link(t)
	mutex, queue := leaseMutex(t, url, "job", time.Hour), dial(t, url, 0).queue(t)
	link.Delay(2*time.Millisecond, 0)
	for name, call := range map[string]func(context.Context) error{
		"lease client": func(ctx context.Context) error {
			hold, err := mutex.Lock(ctx)
			if err != nil {
				return err
			}
			return hold.Unlock(testwait.Context(t))
		},
		"full client": func(ctx context.Context) error {
			_, err := queue.Put(ctx, "item", nil)
			return err
		},
	} {
		var seen sync.Map
		var connections atomic.Int64
		for range calls {
			ctx, cancel := context.WithCancel(t.Context())
			link.Observe(func(conn int, _ faultlink.Direction, _ []byte) {
				if _, known := seen.LoadOrStore(conn, true); !known {
					connections.Add(1)
				}
				cancel()
			})
			if err := call(ctx); err != nil {
				require.ErrorIs(t, err, context.Canceled, name)
			}
			require.NoError(t, call(testwait.Context(t)), "%s: the canceled call must not block the next one", name)
		}
		assert.Less(t, connections.Load(), int64(calls*3/4), name)
	}
}

func testReleasedRows(t *testing.T, d database) {
	c := dial(t, d.url, 0)
	rows := make([]string, 600)
	for i := range rows {
		rows[i] = fmt.Sprintf("('order/%d', '', 5, '', '2001-01-01', '2001-01-01')", i)
	}
	d.exec(t, "INSERT INTO distributed_locks VALUES "+strings.Join(rows, ", "))
	count := func(pattern string) int {
		return query[int](t, d.admin, "SELECT COUNT(*) FROM distributed_locks WHERE name LIKE '"+pattern+"'")
	}
	lockUntil := func(what string, condition func() bool) {
		testwait.Eventually(t, what, func() bool {
			locktest.Unlock(t, locktest.Lock(t, c.mutex(t, "recent").Lock))
			return condition()
		})
	}
	if strings.HasPrefix(d.url, "mysql:") {
		lockUntil("a warning", func() bool { return len(c.warnings) > 0 })
		require.Equal(t, len(rows), count("order/%"))
		_, trigger, _ := strings.Cut(<-c.warnings, "CREATE TRIGGER")
		d.exec(t, "CREATE TRIGGER"+trigger)
		c = dial(t, d.url, 0)
	}
	lockUntil("the old rows to be deleted", func() bool { return count("order/%") == 0 })
	require.Equal(t, 1, count("recent"))
	require.Empty(t, c.warnings)
}

// testBlockedRenewal renews a detached hold while another transaction has locked its row.
func testBlockedRenewal(t *testing.T, d database) {
	c, ctx := dial(t, d.url, 0), testwait.Context(t)
	hold, err := c.AcquireDetached(ctx, "deploy", 20*time.Minute, nil)
	require.NoError(t, err)
	tx, err := d.admin.BeginTx(ctx, nil)
	require.NoError(t, err)
	_, err = tx.ExecContext(ctx, "SELECT * FROM distributed_locks FOR UPDATE")
	require.NoError(t, err)
	defer time.AfterFunc(4*time.Second, func() { _ = tx.Rollback() }).Stop() // outlasts MySQL's wait for the row
	_, err = c.RenewDetached(ctx, hold.Key, time.Hour)
	require.NoError(t, err)
	_, err = leaseMutex(t, d.url, "deploy", 0).TryLock(ctx)
	require.ErrorIs(t, err, recipes.ErrHeld)
}
