package sqlite_test

import (
	"context"
	"database/sql"
	"fmt"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/internal/testing/txtest"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/recipetest"
	"github.com/lockctl/lockctl/sqldb"
	"github.com/lockctl/lockctl/sqldb/sqlite"
)

// describeRecipes describes a directory with one file for each namespace.
func describeRecipes(t testing.TB) txtest.Database {
	dir := t.TempDir()
	file := func(namespace string) string { return filepath.Join(dir, namespace+".db") }
	// begin starts a write transaction, and returns a function that commits it.
	begin := func(t testing.TB, file string) (*sql.Tx, func()) {
		db, err := sql.Open("sqlite", "file:"+escape(file)+"?_pragma=busy_timeout(30000)&_txlock=immediate")
		require.NoError(t, err)
		tx, err := db.Begin()
		require.NoError(t, err)
		return tx, sync.OnceFunc(func() {
			require.NoError(t, tx.Commit())
			require.NoError(t, db.Close())
		})
	}
	return txtest.Database{
		Create: func(t testing.TB, namespace string) {
			c, err := sqlite.Dial(context.Background(), "sqlite:"+escape(file(namespace)), patient())
			require.NoError(t, err)
			require.NoError(t, c.Close())
		},
		Backend: func(t testing.TB, namespace string, l recipetest.Link) txstore.Backend {
			b, err := sqlite.Backend(file(namespace), &sqldb.Options{})
			require.NoError(t, err)
			if l != nil {
				return l.(*txtest.OpsLink).Wrap(b)
			}
			return b
		},
		Link: func(t testing.TB) recipetest.Link { return txtest.NewOpsLink(t) },
		// There is no server to restart. The equivalent outage is a transaction that outlasts the clients' busy_timeout.
		Restart: func(t testing.TB) {
			files, err := filepath.Glob(file("*"))
			require.NoError(t, err)
			require.NotEmpty(t, files)
			for _, file := range files {
				_, commit := begin(t, file)
				defer commit()
			}
			time.Sleep(2500 * time.Millisecond) // the outage under test
		},
		Guard: func(t testing.TB, namespace string, holds ...*recipes.Hold) (func(), error) {
			tx, commit := begin(t, file(namespace))
			for _, hold := range holds {
				if err := sqlite.Guard(context.Background(), tx, hold, nil); err != nil {
					commit() // Guard changes nothing
					return nil, err
				}
			}
			return commit, nil
		},
		GuardBlocksWrites: true,
	}
}

// patient returns options whose timeouts tolerate a slow machine.
func patient() *sqldb.Options {
	return &sqldb.Options{Lease: recipes.LeaseOptions{Client: recipes.ClientOptions{ConnectTimeout: time.Minute, CloseTimeout: time.Minute}}}
}

func TestRecipes(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	txtest.Run(t, sqlite.RecipesPoll/2, describeRecipes)
}

func TestRecipesDelivery(t *testing.T) {
	soak.Heavy(t)
	txtest.RunDelivery(t, describeRecipes(t))
}

// TestRenewalKeepsExpiryOfOlderVersion checks that a TTL from an older version's short renewal, which looks like a clock
// that was set back, does not shorten a detached hold.
func TestRenewalKeepsExpiryOfOlderVersion(t *testing.T) {
	t.Parallel()
	file := newFile(t)
	c, db := dialRecipes(t, file, nil), openPool(t, file, "WAL")
	hold, err := c.AcquireDetached(t.Context(), "job", 3*time.Hour, nil)
	require.NoError(t, err)
	execute(t, db, "UPDATE distributed_locks_sessions SET ttl = 60e6")

	_, err = c.RenewDetached(t.Context(), hold.Key, time.Minute)
	require.NoError(t, err)
	require.Equal(t, 1, count(t, db, fmt.Sprint("distributed_locks_sessions WHERE expires_at >= ", hold.Expires.UnixMicro())))
}
