package sqlite_test

import (
	"cmp"
	"context"
	"database/sql"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb"
	"github.com/lockctl/lockctl/sqldb/sqlite"
)

// fileFaults lists the ways in which an open database can lose its files.
var fileFaults = map[string]func(t *testing.T, file string){
	"all deleted":      func(t *testing.T, file string) { remove(t, file, "", "-wal", "-shm") },
	"database deleted": func(t *testing.T, file string) { remove(t, file, "") },
	"log deleted":      func(t *testing.T, file string) { remove(t, file, "-wal") },
	"index deleted":    func(t *testing.T, file string) { remove(t, file, "-shm") },
	"replaced": func(t *testing.T, file string) {
		other := filepath.Join(t.TempDir(), "other.db")
		require.NoError(t, dial(t, other, nil).Close())
		remove(t, file, "-wal", "-shm")
		require.NoError(t, os.Rename(other, file))
	},
	"directory recreated": func(t *testing.T, file string) {
		require.NoError(t, os.RemoveAll(filepath.Dir(file)))
		require.NoError(t, os.Mkdir(filepath.Dir(file), 0o700))
	},
}

func forEachFault(t *testing.T, test func(t *testing.T, file string, inject func())) {
	for name, fault := range fileFaults {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			file := filepath.Join(t.TempDir(), "locks.db")
			test(t, file, func() { fault(t, file) })
		})
	}
}

func remove(t *testing.T, file string, suffixes ...string) {
	t.Helper()
	for _, suffix := range suffixes {
		require.NoError(t, os.Remove(file+suffix))
	}
}

// renewingOften returns the options for a real-time test that waits for a renewal. It keeps the TTL long, because a
// request gets only a quarter of the TTL, which must be enough on a busy machine.
func renewingOften() *sqldb.Options {
	o := withTTL(quiet.RealTimeTTL)
	o.Lease.Client.RenewalsPerTTL = 16
	return o
}

func withTTL(ttl time.Duration) *sqldb.Options {
	return &sqldb.Options{Lease: recipes.LeaseOptions{TTL: ttl}}
}

// quietly returns a copy of o with the timers of package quiet.
func quietly(t testing.TB, o *sqldb.Options) *sqldb.Options {
	t.Helper()
	copied := *cmp.Or(o, &sqldb.Options{})
	copied.Lease = quiet.Lease(t, "", copied.Lease)
	return &copied
}

func dial(t *testing.T, file string, o *sqldb.Options) *recipes.LeaseClient {
	t.Helper()
	c, err := sqlite.DialLeases(testwait.Context(t), "sqlite:"+escape(file), quietly(t, o))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return c
}

// openPool opens the file as an application would.
func openPool(t *testing.T, file, journal string) *sql.DB {
	t.Helper()
	db, err := sql.Open("sqlite", "file:"+escape(file)+"?_pragma=busy_timeout(10000)")
	require.NoError(t, err)
	t.Cleanup(func() { _ = db.Close() }) // SQLite may fail to checkpoint a deleted log
	_, err = db.ExecContext(testwait.Context(t), "PRAGMA journal_mode = "+journal)
	require.NoError(t, err)
	require.NoError(t, sqlite.MigrateLeases(testwait.Context(t), db, nil))
	return db
}

func open(t *testing.T, db *sql.DB, o *sqldb.Options) *recipes.LeaseClient {
	t.Helper()
	c, err := sqlite.OpenLeases(db, quietly(t, o))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return c
}

func tryLock(t *testing.T, c *recipes.LeaseClient, name string) (*recipes.Hold, error) {
	t.Helper()
	m, err := c.Mutex(name, nil)
	require.NoError(t, err)
	return m.TryLock(testwait.Context(t))
}

func mustLock(t *testing.T, c *recipes.LeaseClient, name string) *recipes.Hold {
	t.Helper()
	hold, err := tryLock(t, c, name)
	require.NoError(t, err)
	return hold
}

func guard(t *testing.T, db *sql.DB, hold *recipes.Hold) error {
	t.Helper()
	tx, err := db.BeginTx(testwait.Context(t), nil)
	require.NoError(t, err)
	defer func() { require.NoError(t, tx.Rollback()) }()
	return sqlite.Guard(testwait.Context(t), tx, hold, nil)
}

// requireLost requires that a renewal ends the hold with an error that explains the loss.
func requireLost(t *testing.T, hold *recipes.Hold) {
	t.Helper()
	testwait.Await(t, hold.Context().Done(), "a renewal to detect the loss")
	var lost *recipes.LostError
	require.ErrorAs(t, context.Cause(hold.Context()), &lost)
	require.Equal(t, recipes.LostSession, lost.Reason)
	require.ErrorContains(t, lost, "deleted or replaced")
}

func TestFileLostWhileHeld(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	clients := map[string]func(t *testing.T, file string, o *sqldb.Options) *recipes.LeaseClient{
		"Dial": dial,
		"Existing": func(t *testing.T, file string, o *sqldb.Options) *recipes.LeaseClient {
			require.NoError(t, dial(t, file, nil).Close())
			o.Existing = true
			return dial(t, file, o)
		},
		"Open": func(t *testing.T, file string, o *sqldb.Options) *recipes.LeaseClient {
			return open(t, openPool(t, file, "WAL"), o)
		},
	}
	for name, client := range clients {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			forEachFault(t, func(t *testing.T, file string, inject func()) {
				hold := mustLock(t, client(t, file, renewingOften()), "job")
				inject()
				requireLost(t, hold)
			})
		})
	}
}

// TestDialRecovers checks that a long-lived client's next lock is in the file that other clients see.
func TestDialRecovers(t *testing.T) {
	t.Parallel()
	forEachFault(t, func(t *testing.T, file string, inject func()) {
		c := dial(t, file, withTTL(time.Hour))
		before, kept := mustLock(t, c, "job"), mustLock(t, c, "kept")
		require.NoError(t, before.Unlock(testwait.Context(t)))
		inject()
		after := mustLock(t, c, "job")
		require.Greater(t, after.Token(), before.Token())
		_, err := tryLock(t, dial(t, file, nil), "job")
		require.ErrorIs(t, err, recipes.ErrHeld)
		require.NoError(t, after.Publish(testwait.Context(t), "renewed"))
		require.Error(t, kept.Publish(testwait.Context(t), "renewed"), "reopening the file must not revive a hold")
		require.NoError(t, guard(t, openPool(t, file, "WAL"), after))
		require.NoError(t, after.Unlock(testwait.Context(t)))
	})
}

// TestIdleClientClosesDeletedFile matters because other processes cannot use the new database while a client keeps the
// leftover -shm file open.
func TestIdleClientClosesDeletedFile(t *testing.T) {
	t.Parallel()
	if _, err := os.Stat("/proc/self/fd"); err != nil {
		tier.Unavailable(t, "open files cannot be listed")
	}
	dir, err := filepath.EvalSymlinks(t.TempDir())
	require.NoError(t, err)
	file := filepath.Join(dir, "locks.db")
	dial(t, file, nil)
	closed := func() bool {
		descriptors, err := filepath.Glob("/proc/self/fd/*")
		require.NoError(t, err)
		for _, descriptor := range descriptors {
			if target, _ := os.Readlink(descriptor); target == file+"-shm" {
				return false
			}
		}
		return true
	}
	require.False(t, closed())
	remove(t, file, "")
	testwait.Eventually(t, "the client to close the file", closed)
	require.NoFileExists(t, file)
}

// TestOpenRefusesLostFile checks that no client acquires a lock through a pool whose file is gone.
func TestOpenRefusesLostFile(t *testing.T) {
	t.Parallel()
	forEachFault(t, func(t *testing.T, file string, inject func()) {
		db := openPool(t, file, "WAL")
		used, unused := open(t, db, nil), open(t, db, nil)
		require.NoError(t, mustLock(t, used, "job").Unlock(testwait.Context(t)))
		inject()
		for _, c := range []*recipes.LeaseClient{used, unused} {
			_, err := tryLock(t, c, "job")
			require.ErrorIs(t, err, recipes.ErrInvalid)
			require.ErrorContains(t, err, "deleted or replaced")
		}
		_ = db.Close() // SQLite may fail to checkpoint a deleted log
		mustLock(t, open(t, openPool(t, file, "WAL"), nil), "job")
	})
}

// TestGuardOnLostFile checks Guard before any renewal has noticed the loss.
func TestGuardOnLostFile(t *testing.T) {
	t.Parallel()
	forEachFault(t, func(t *testing.T, file string, inject func()) {
		db, o := openPool(t, file, "WAL"), withTTL(time.Hour)
		holds := []*recipes.Hold{mustLock(t, dial(t, file, o), "dialed"), mustLock(t, open(t, db, o), "opened")}
		for _, hold := range holds {
			require.NoError(t, guard(t, db, hold))
		}
		inject()
		for _, hold := range holds {
			require.ErrorIs(t, guard(t, db, hold), recipes.ErrLost, hold.Name())
		}
		require.ErrorIs(t, holds[1].Unlock(testwait.Context(t)), recipes.ErrLost)
		_ = db.Close() // its stale files would keep the dialed client from releasing its lock
	})
}

func TestRollbackJournalLost(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	file := filepath.Join(t.TempDir(), "locks.db")
	db := openPool(t, file, "DELETE")
	hold := mustLock(t, open(t, db, renewingOften()), "job")
	remove(t, file, "")
	require.ErrorIs(t, guard(t, db, hold), recipes.ErrLost)
	requireLost(t, hold)
}

func TestSymlinkRetargeted(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	dir := t.TempDir()
	link := filepath.Join(dir, "current")
	require.NoError(t, os.Symlink(t.TempDir(), link))
	hold := mustLock(t, dial(t, filepath.Join(link, "locks.db"), renewingOften()), "job")
	require.NoError(t, hold.Publish(testwait.Context(t), "renewed"))
	require.NoError(t, os.Remove(link))
	require.NoError(t, os.Symlink(t.TempDir(), link))
	requireLost(t, hold)
}

// TestRoutineFileChanges checks that no lock is lost when SQLite itself creates, truncates or deletes files.
func TestRoutineFileChanges(t *testing.T) {
	t.Parallel()
	ctx, file, o := testwait.Context(t), filepath.Join(t.TempDir(), "locks.db"), withTTL(time.Hour)
	db := openPool(t, file, "DELETE")
	holds := []*recipes.Hold{mustLock(t, open(t, db, o), "opened")}
	renew := func() {
		t.Helper()
		for _, hold := range holds {
			require.NoError(t, hold.Publish(ctx, time.Now()))
			require.NoError(t, guard(t, db, hold))
		}
	}
	require.NoError(t, dial(t, file, nil).Close()) // switches to a write-ahead log
	renew()
	db.SetMaxIdleConns(0) // SQLite now deletes the log after each request
	renew()
	require.NoFileExists(t, file+"-wal")
	holds = append(holds, mustLock(t, dial(t, file, o), "dialed"))
	for _, statement := range []string{"VACUUM", "PRAGMA wal_checkpoint(TRUNCATE)"} {
		_, err := db.ExecContext(ctx, statement)
		require.NoError(t, err)
		renew()
	}
}

// TestWatchSurvivesEmptyFile replaces the file with one that has no table, like a newly created database.
func TestWatchSurvivesEmptyFile(t *testing.T) {
	t.Parallel()
	file, o := filepath.Join(t.TempDir(), "locks.db"), &sqldb.Options{Existing: true}
	require.NoError(t, dial(t, file, nil).Close())
	emptied, lost := false, false
	for change, err := range dial(t, file, o).Watch(testwait.Context(t), recipes.Filter{}) {
		require.NoError(t, err)
		switch {
		case change.Kind == recipes.WatchSynced && !emptied:
			emptied = true
			require.NoError(t, os.WriteFile(file+".new", nil, 0o600))
			require.NoError(t, os.Rename(file+".new", file))
		case change.Kind == recipes.WatchLost && !lost:
			lost = true
			require.ErrorIs(t, change.Err, recipes.ErrUnavailable)
			_, err = sqlite.DialLeases(testwait.Context(t), "sqlite:"+escape(file), o)
			require.ErrorIs(t, err, recipes.ErrInvalid, "a new client still refuses the file")
			mustLock(t, dial(t, file, nil), "job")
		case change.Kind == recipes.ObjectChanged:
			require.Equal(t, "job", change.Object.Name)
			return
		}
	}
	t.Fatal("the watch ended")
}

func TestMissingDirectoryIsNamed(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	file := filepath.Join(dir, "locks.db")
	c := dial(t, file, nil)
	require.NoError(t, os.RemoveAll(dir))
	_, locked := tryLock(t, c, "job")
	_, dialed := sqlite.DialLeases(testwait.Context(t), "sqlite:"+escape(file), nil)
	for _, err := range []error{locked, dialed} {
		require.ErrorIs(t, err, recipes.ErrUnavailable)
		require.ErrorContains(t, err, "directory "+dir+" does not exist")
	}
}
