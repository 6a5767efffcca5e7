package postgres

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// rejectAsynchronous makes every commit fail that has written to the given table without waiting for the disk.
const rejectAsynchronous = `SET synchronous_commit = off;
CREATE FUNCTION reject() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN
	IF current_setting(''synchronous_commit'') = ''off'' THEN RAISE SQLSTATE ''53100''; END IF; RETURN NULL; END';
CREATE CONSTRAINT TRIGGER reject AFTER INSERT OR UPDATE OR DELETE ON distributed_locks INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION reject();`

func TestLeasesCommitSynchronously(t *testing.T) {
	t.Parallel()
	db, ctx := openMigrated(t), testwait.Context(t)
	db.SetMaxOpenConns(1)
	_, err := db.ExecContext(ctx, rejectAsynchronous)
	require.NoError(t, err)
	s, err := newStore(db, dialect(), nil, false)
	require.NoError(t, err)
	lease, err := s.Acquire(ctx, driver.Lease{Name: "a", ID: "first"}, time.Hour)
	require.NoError(t, err)
	require.NoError(t, s.Renew(ctx, lease, time.Hour))
	require.NoError(t, s.Reassign(ctx, lease, "second"))
	lease.ID = "second"
	require.NoError(t, s.Release(ctx, lease))
	_, err = db.ExecContext(ctx, "DELETE FROM distributed_locks")
	require.Error(t, err, "the connection keeps its setting")
}

func TestRecipesCommitSynchronously(t *testing.T) {
	t.Parallel()
	for name, setup := range map[string]string{
		"owner": "",
		"without set_config": `REVOKE EXECUTE ON FUNCTION set_config FROM PUBLIC; CREATE ROLE app;
			GRANT ALL ON ALL TABLES IN SCHEMA public TO app; GRANT ALL ON ALL SEQUENCES IN SCHEMA public TO app; SET ROLE app`,
	} {
		t.Run(name, func(t *testing.T) {
			db, ctx := openMigrated(t), testwait.Context(t)
			require.NoError(t, Migrate(ctx, db, nil))
			db.SetMaxOpenConns(1)
			_, err := db.ExecContext(ctx, rejectAsynchronous+`CREATE CONSTRAINT TRIGGER reject AFTER INSERT OR UPDATE OR DELETE
				ON distributed_locks_entries INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION reject();`+setup)
			require.NoError(t, err)
			c, err := Open(db, nil)
			require.NoError(t, err)
			defer func() { require.NoError(t, c.Close()) }()
			q, err := recipes.NewQueue[int](c, "q", nil)
			require.NoError(t, err)
			_, err = q.Put(ctx, 1, nil)
			require.NoError(t, err)
			_, err = q.PutMany(ctx, make([]recipes.PutItem[int], 2))
			require.NoError(t, err)
			item, err := q.Take(ctx)
			require.NoError(t, err)
			require.NoError(t, item.Ack(ctx))
		})
	}
}
