package sqlite_test

import (
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/sqldb"
)

func TestFileLostDuringSession(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	for name, client := range map[string]func(t *testing.T, file string, o *sqldb.Options) *recipes.Client{
		"Dial": dialRecipes,
		"Existing": func(t *testing.T, file string, o *sqldb.Options) *recipes.Client {
			require.NoError(t, dialRecipes(t, file, nil).Close())
			o.Existing = true
			return dialRecipes(t, file, o)
		},
		"Open": func(t *testing.T, file string, o *sqldb.Options) *recipes.Client {
			return openRecipes(t, openPool(t, file, "WAL"), o)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			forEachFault(t, func(t *testing.T, file string, inject func()) {
				hold := locktest.Lock(t, queued(t, client(t, file, renewingOften()), "job").Lock)
				// A slow Lock records its time in the background. Only a renewal reports why the session has ended.
				deadline := hold.Deadline()
				testwait.Eventually(t, "a renewal", func() bool { return hold.Deadline().After(deadline) })
				inject()
				requireLost(t, hold)
			})
		})
	}
}

// TestDialRecipesRecovers checks that a long-lived client's next session is in the file that other clients see.
func TestDialRecipesRecovers(t *testing.T) {
	t.Parallel()
	forEachFault(t, func(t *testing.T, file string, inject func()) {
		c := dialRecipes(t, file, withTTL(time.Hour))
		before := locktest.Lock(t, queued(t, c, "job").Lock)
		inject()
		require.ErrorIs(t, before.Publish(testwait.Context(t), "renewed"), recipes.ErrLost, "reopening the file must not revive a hold")
		testwait.Await(t, before.Context().Done(), "the session to end")
		after := locktest.Lock(t, queued(t, c, "job").Lock)
		require.Greater(t, after.Token(), before.Token())
		_, err := tryLock(t, dial(t, file, nil), "job")
		require.ErrorIs(t, err, recipes.ErrHeld)
		require.NoError(t, guard(t, openPool(t, file, "WAL"), after))
		locktest.Unlock(t, after)
	})
}

func TestGuardQueuedHoldOnLostFile(t *testing.T) {
	t.Parallel()
	forEachFault(t, func(t *testing.T, file string, inject func()) {
		db, o := openPool(t, file, "WAL"), withTTL(time.Hour)
		db.SetMaxOpenConns(1) // a new connection would open the new file
		dialed, opened := dialRecipes(t, file, o), openRecipes(t, db, o)
		holds := []*recipes.Hold{locktest.Lock(t, queued(t, dialed, "dialed").Lock), locktest.Lock(t, queued(t, opened, "opened").Lock)}
		for _, hold := range holds {
			require.NoError(t, guard(t, db, hold))
		}
		inject()
		for _, hold := range holds {
			require.ErrorIs(t, guard(t, db, hold), recipes.ErrLost, hold.Name())
		}
		require.ErrorIs(t, holds[1].Unlock(testwait.Context(t)), recipes.ErrLost)
		_, err := queued(t, opened, "job").TryLock(testwait.Context(t))
		require.ErrorIs(t, err, recipes.ErrInvalid)
		require.ErrorContains(t, err, "deleted or replaced")
		_ = db.Close() // its stale files would keep the dialed client from ending its session
	})
}

// TestWatchMovesToNewFile also checks that a watch does not recreate the file.
func TestWatchMovesToNewFile(t *testing.T) {
	t.Parallel()
	for _, existing := range []bool{false, true} {
		file := newFile(t)
		require.NoError(t, dialRecipes(t, file, nil).Close())
		c := dialRecipes(t, file, &sqldb.Options{Existing: existing})
		syncs, recreated, found := 0, false, false
		for change, err := range c.Watch(testwait.Context(t), recipes.Filter{}) {
			require.NoError(t, err)
			if change.Kind == recipes.WatchSynced {
				syncs++
			}
			if found = change.Kind == recipes.ObjectChanged; found {
				require.Equal(t, "job", change.Object.Name)
				break
			}
			switch {
			case change.Kind == recipes.WatchSynced && syncs == 1:
				require.NoError(t, os.Remove(file))
				if !existing { // the watch reports an empty backend, so there is no event to wait for
					objects, err := c.Objects(testwait.Context(t), recipes.Filter{})
					require.NoError(t, err)
					require.Empty(t, objects)
					break
				}
				continue
			case change.Kind == recipes.WatchLost:
				require.ErrorIs(t, change.Err, recipes.ErrUnavailable)
			default:
				continue
			}
			if !recreated {
				recreated = true
				require.NoFileExists(t, file)
				locktest.Lock(t, queued(t, dialRecipes(t, file, nil), "job").Lock)
			}
		}
		require.True(t, found)
	}
}

func TestDroppedTablesEndSession(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	file := newFile(t)
	c := dialRecipes(t, file, renewingOften())
	hold := locktest.Lock(t, queued(t, c, "job").Lock)
	execute(t, openPool(t, file, "WAL"), "DROP TABLE distributed_locks_sessions")
	testwait.Await(t, hold.Context().Done(), "the session to end")
	locktest.RequireLost(t, hold.Unlock(t.Context()), recipes.LostSession)
	next := dialRecipes(t, file, nil) // recreates the table, and removes the entry whose session is missing
	require.Greater(t, locktest.Lock(t, queued(t, next, "job").Lock).Token(), hold.Token())
}

// TestOtherClientsSession checks that a client can leave a notice in the session of a client that opened the file differently.
func TestOtherClientsSession(t *testing.T) {
	t.Parallel()
	file := newFile(t)
	c := openRecipes(t, openPool(t, file, "WAL"), nil)
	require.NoError(t, c.Connect(t.Context()))
	_, err := openOps(t, file).Enter(t.Context(), txstore.Enter{
		Session: c.SessionID(), Lane: txstore.MaxLanes - 1, Sequence: 1, ID: "notice", Queue: driver.Queue{Space: driver.SpaceInbox, Name: c.SessionID()},
	})
	require.NoError(t, err)
}
