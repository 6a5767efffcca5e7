package sqldbtest

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/internal/testing/suite"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb"
)

// openSingleConn returns a pool of one connection and a client that shares it.
func openSingleConn(t *testing.T, d Database, ttl time.Duration) (*sql.DB, *recipes.LeaseClient) {
	t.Helper()
	require.NoError(t, dial(t, d, nil).Close()) // creates the table
	db := d.Open(t)
	db.SetMaxOpenConns(1)
	c, err := d.Client(db, &sqldb.Options{Lease: recipes.LeaseOptions{TTL: quiet.SessionTTL(t, ttl)}})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return db, c
}

func mutex(t *testing.T, c *recipes.LeaseClient, name string) *recipes.LeaseMutex {
	t.Helper()
	m, err := c.Mutex(name, nil)
	require.NoError(t, err)
	return m
}

// testSmallPool checks that one connection can serve many holders, many waiters and the application's own queries for
// longer than the TTL.
func testSmallPool(t *testing.T, d Database) {
	tier.RealTime(t)
	const ttl = 6 * suite.ShortTTL // leaves a busy machine time for that many renewals
	holders, waiters := soak.Or(20, 50), soak.Or(10, 20)
	db, c := openSingleConn(t, d, ttl)
	var holds []*recipes.Hold
	for i := range holders {
		h, err := mutex(t, c, fmt.Sprint("pool ", i)).Lock(testwait.Context(t))
		require.NoError(t, err)
		holds = append(holds, h)
	}
	done := make(chan error, waiters)
	for range waiters {
		m := mutex(t, c, holds[0].Name()) // separate mutexes, so that each waiter contacts the database
		go func() {
			done <- m.Do(testwait.Context(t), func(ctx context.Context, _ *recipes.Hold) error { return ctx.Err() })
		}()
	}
	for end := time.Now().Add(5 * ttl / 4); time.Now().Before(end); {
		var one int
		require.NoError(t, db.QueryRowContext(testwait.Context(t), "SELECT 1").Scan(&one))
		time.Sleep(10 * time.Millisecond) // between queries
	}
	early := len(done)
	for _, h := range holds {
		require.NoError(t, h.Unlock(testwait.Context(t)))
	}
	require.Zero(t, early, "two holders")
	for range waiters {
		require.NoError(t, <-done)
	}
}

// testPoolExhausted occupies the pool's only connection. Holds must end at their deadline, and calls must honor their
// contexts. The client must recover once the connection is free.
func testPoolExhausted(t *testing.T, d Database) {
	tier.RealTime(t)
	db, c := openSingleConn(t, d, suite.ShortTTL)
	h, err := mutex(t, c, "taken").Lock(testwait.Context(t))
	require.NoError(t, err)
	tx, err := db.BeginTx(t.Context(), nil)
	require.NoError(t, err)
	defer func() { _ = tx.Rollback() }() // fails after the Rollback below
	for _, call := range []func(context.Context) (*recipes.Hold, error){mutex(t, c, "other").Lock, mutex(t, c, "other").TryLock} {
		ctx, cancel := context.WithTimeout(t.Context(), suite.ShortTTL/10)
		_, err = call(ctx)
		cancel()
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.ErrorIs(t, err, recipes.ErrUnavailable)
		require.NotErrorIs(t, err, recipes.ErrHeld)
	}
	testwait.Await(t, h.Context().Done(), "the hold to end")
	var lost *recipes.LostError
	require.ErrorAs(t, context.Cause(h.Context()), &lost)
	require.Equal(t, recipes.LostExpired, lost.Reason)
	require.ErrorIs(t, lost, recipes.ErrUnavailable, "the error includes the cause")
	require.NoError(t, tx.Rollback())
	require.ErrorIs(t, h.Unlock(testwait.Context(t)), recipes.ErrLost)
	for _, name := range []string{"taken", "other"} {
		// A stalled machine can outlast the short TTL, so a lost hold is tried again.
		for ctx, lost := testwait.Context(t), true; lost; {
			h, err := mutex(t, c, name).Lock(ctx)
			require.NoError(t, err)
			err = h.Unlock(ctx)
			if lost = errors.Is(err, recipes.ErrLost); !lost {
				require.NoError(t, err)
			}
		}
	}
}
