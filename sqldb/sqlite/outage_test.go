package sqlite_test

import (
	"database/sql"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/outagetest"
	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb"
	"github.com/lockctl/lockctl/sqldb/sqlite"
)

// TestHoldSurvivesLockedFile tests SQLite's equivalent of an outage, which is another connection's long write transaction.
func TestHoldSurvivesLockedFile(t *testing.T) {
	soak.Only(t)
	tier.RealTime(t)
	t.Parallel()
	file := escape(filepath.Join(t.TempDir(), "locks.db"))
	c, err := sqlite.DialLeases(t.Context(), "sqlite:"+file, &sqldb.Options{Lease: recipes.LeaseOptions{TTL: outagetest.TTL}})
	require.NoError(t, err)
	defer func() { require.NoError(t, c.Close()) }()
	m, err := c.Mutex("outage", nil)
	require.NoError(t, err)
	hold := locktest.Lock(t, m.Lock)

	db, err := sql.Open("sqlite", "file:"+file+"?_pragma=busy_timeout(10000)&_txlock=immediate")
	require.NoError(t, err)
	defer func() { require.NoError(t, db.Close()) }()
	var tx *sql.Tx
	outage := outagetest.Outage{
		Begin: func() {
			tx, err = db.BeginTx(t.Context(), nil)
			require.NoError(t, err)
		},
		End: func() { require.NoError(t, tx.Rollback()) },
	}
	outagetest.Survive(t, hold, outage, outagetest.TTL/2)

	outage.Begin()
	defer outage.End()
	testwait.Await(t, hold.Context().Done(), "the loss")
	locktest.RequireLost(t, hold.Unlock(t.Context()), recipes.LostExpired)
}
