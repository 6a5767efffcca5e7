package postgres_test

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/pgserver"
	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/internal/testing/txtest"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/recipetest"
	"github.com/lockctl/lockctl/sqldb"
	"github.com/lockctl/lockctl/sqldb/postgres"
)

// manyConnections is enough for the tests that have hundreds of clients at once.
var manyConnections = []string{"-c", "max_connections=1500"}

// describeRecipes describes the database at url, whose host is addr. Clients also get the given URL parameters.
func describeRecipes(t testing.TB, addr, url, parameters string) txtest.Database {
	db := openDB(t, url)
	db.SetMaxIdleConns(8)
	options := func(table string) *postgres.Options { return &postgres.Options{Options: sqldb.Options{Table: table}} }
	return txtest.Database{
		Addr: addr,
		Create: func(t testing.TB, table string) {
			require.NoError(t, postgres.Migrate(context.Background(), db, options(table)))
		},
		Backend: func(t testing.TB, table string, link recipetest.Link) txstore.Backend {
			b, err := postgres.Backend(strings.Replace(url, addr, txtest.AddrOf(addr, link), 1)+parameters, table)
			require.NoError(t, err)
			return b
		},
		Guard: func(t testing.TB, table string, holds ...*recipes.Hold) (func(), error) {
			tx, err := db.Begin()
			require.NoError(t, err)
			for _, hold := range holds {
				if err := postgres.Guard(context.Background(), tx, hold, options(table)); err != nil {
					require.NoError(t, tx.Rollback())
					return nil, err
				}
			}
			return func() { require.NoError(t, tx.Commit()) }, nil
		},
	}
}

// recipeDatabases returns a function that describes a database on a shared server, or on its own server for a test that
// restarts it.
func recipeDatabases(t *testing.T) func(testing.TB) txtest.Database {
	server := pgserver.Start(t, manyConnections...)
	url := sync.OnceValue(func() string { return server.Database(t) })
	return func(t testing.TB) txtest.Database {
		if !txtest.Restarts(t) {
			return describeRecipes(t, server.Addr(), url(), "")
		}
		own := pgserver.Start(t, manyConnections...)
		d := describeRecipes(t, own.Addr(), own.Database(t), "")
		d.Restart = own.Restart
		return d
	}
}

func TestRecipes(t *testing.T) {
	t.Parallel()
	txtest.Run(t, 2500*time.Millisecond, recipeDatabases(t))
}

func TestRecipesDelivery(t *testing.T) {
	soak.Only(t)
	txtest.RunDelivery(t, recipeDatabases(t)(t))
}
