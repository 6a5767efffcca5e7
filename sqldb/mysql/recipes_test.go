package mysql_test

import (
	"context"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/mariaserver"
	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/internal/testing/txtest"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/recipetest"
	"github.com/lockctl/lockctl/sqldb"
	"github.com/lockctl/lockctl/sqldb/mysql"
)

// largeServer is enough for the tests that have hundreds of clients at once, and for every test's tables.
var largeServer = []string{"--max-connections=1500", "--innodb-buffer-pool-size=128M", "--innodb-file-per-table=OFF"}

// describeRecipes describes a database on a server.
func describeRecipes(t testing.TB, server *mariaserver.Server, database string) txtest.Database {
	db := openAsRoot(t, server, database)
	return txtest.Database{
		Addr: server.Addr(), TwoCommitsPerExchange: true,
		Create: func(t testing.TB, table string) {
			require.NoError(t, mysql.Migrate(context.Background(), db, &sqldb.Options{Table: table}))
		},
		Backend: func(t testing.TB, table string, link recipetest.Link) txstore.Backend {
			b, err := mysql.Backend("mysql://root@"+txtest.AddrOf(server.Addr(), link)+"/"+database, table)
			require.NoError(t, err)
			return b
		},
		Guard: func(t testing.TB, table string, holds ...*recipes.Hold) (func(), error) {
			tx, err := db.Begin()
			require.NoError(t, err)
			for _, hold := range holds {
				if err := mysql.Guard(context.Background(), tx, hold, &sqldb.Options{Table: table}); err != nil {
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
	server := mariaserver.Start(t, largeServer...)
	database := sync.OnceValue(func() string { return server.Database(t) })
	return func(t testing.TB) txtest.Database {
		if !txtest.Restarts(t) {
			return describeRecipes(t, server, database())
		}
		own := mariaserver.Start(t, largeServer...)
		d := describeRecipes(t, own, own.Database(t))
		d.Restart = own.Restart
		return d
	}
}

// TestRecipes runs every suite only in a soak run, because each of their tests creates its own tables and procedures.
// The other runs cover every procedure.
func TestRecipes(t *testing.T) {
	t.Parallel()
	start := recipeDatabases(t)
	if soak.On() {
		txtest.Run(t, txstore.DefaultPoll, start)
		return
	}
	t.Run("Bridge", func(t *testing.T) {
		t.Parallel()
		txtest.RunBridge(t, start)
	})
	t.Run("Recipes", func(t *testing.T) {
		t.Parallel()
		recipetest.RunSome(t, txtest.Limits(txstore.DefaultPoll), txtest.Start(start),
			"Exclusion", "FIFO", "Names", "Tokens", "ExpireWhileHolding", "ExpireWhileWaiting", "LostReplyToLock", "Watch", "Follow",
			"Publish", "Register", "RegisterUpdate", "Break", "Ask", "Guard", "GuardSeveral", "GuardTurns", "RWOrder", "SemaphoreOrder",
			"QueueWorkers", "QueueWorkerDies", "QueueLostReply", "QueueLimit", "ObjectsRemove", "NothingLeft", "CostOfCycle",
			"Detached", "DetachedExpiry", "OnceByAge", "OnceExpiry")
	})
}

func TestRecipesDelivery(t *testing.T) {
	soak.Only(t) // creates tables and procedures for each case
	txtest.RunDelivery(t, recipeDatabases(t)(t))
}
