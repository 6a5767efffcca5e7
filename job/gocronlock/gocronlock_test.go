package gocronlock_test

import (
	"context"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-co-op/gocron/v2"
	"github.com/google/uuid"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/job/gocronlock"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb/sqlite"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func dial(t *testing.T, server *etcdtest.Server) *recipes.Client {
	t.Helper()
	client, err := etcd.Dial(t.Context(), "etcd://"+server.Addr(), &etcd.Options{TTL: quiet.TTL})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, client.Close()) })
	return client
}

// schedule starts a scheduler that runs a job named "report" every 20 ms.
func schedule(t *testing.T, coordination gocron.SchedulerOption, task func(context.Context), opts ...gocron.JobOption) gocron.Scheduler {
	t.Helper()
	s, err := gocron.NewScheduler(coordination)
	require.NoError(t, err)
	_, err = s.NewJob(gocron.DurationJob(20*time.Millisecond), gocron.NewTask(task), append(opts, gocron.WithName("report"))...)
	require.NoError(t, err)
	s.Start()
	return s
}

func TestLocker(t *testing.T) {
	t.Parallel()
	server, file := etcdtest.Start(t), filepath.Join(t.TempDir(), "locks.db")
	for name, open := range map[string]func(*gocronlock.Options) (*gocronlock.Locker, error){
		"etcd": func(o *gocronlock.Options) (*gocronlock.Locker, error) {
			return gocronlock.NewLocker(dial(t, server), o)
		},
		"sqlite": func(o *gocronlock.Options) (*gocronlock.Locker, error) {
			client, err := sqlite.DialLeases(t.Context(), "sqlite:"+file, nil)
			require.NoError(t, err)
			t.Cleanup(func() { require.NoError(t, client.Close()) })
			return gocronlock.NewLockerOnLeases(client, o)
		},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := open(&gocronlock.Options{MinHold: -1})
			require.ErrorIs(t, err, recipes.ErrInvalid)

			var runs, refusals, token atomic.Uint64
			start := time.Now()
			for range 2 {
				locker, err := open(nil)
				require.NoError(t, err)
				s := schedule(t, gocron.WithDistributedLocker(locker), func(context.Context) {
					hold := locker.Hold("report")
					assert.Equal(t, "gocron/report", hold.Name())
					assert.Less(t, token.Swap(hold.Token()), hold.Token())
					runs.Add(1)
				}, gocron.WithEventListeners(gocron.AfterLockError(func(uuid.UUID, string, error) { refusals.Add(1) })))
				defer func() {
					require.NoError(t, s.Shutdown())
					require.Nil(t, locker.Hold("report"))
				}()
			}
			testwait.Eventually(t, "three runs", func() bool { return runs.Load() >= 3 && refusals.Load() > 0 })
			require.GreaterOrEqual(t, time.Since(start), time.Second, "each run should hold the lock for MinHold")
		})
	}
}

func TestElector(t *testing.T) {
	t.Parallel()
	server := etcdtest.Start(t)
	join := func(runs *atomic.Int64) (elector *gocronlock.Elector, leave func()) {
		e, err := election.New(dial(t, server), "cron", nil)
		require.NoError(t, err)
		elector = gocronlock.NewElector(e)
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() { ended <- elector.Run(ctx) }()
		s := schedule(t, gocron.WithDistributedElector(elector), func(context.Context) { runs.Add(1) })
		return elector, sync.OnceFunc(func() {
			require.NoError(t, s.Shutdown())
			cancel()
			require.ErrorIs(t, <-ended, context.Canceled)
		})
	}
	waitForRuns := func(runs *atomic.Int64) {
		before := runs.Load()
		testwait.Eventually(t, "runs", func() bool { return runs.Load() > before+5 })
	}
	var firstRuns, secondRuns atomic.Int64
	first, leave := join(&firstRuns)
	defer leave()
	waitForRuns(&firstRuns)
	_, leave = join(&secondRuns)
	defer leave()
	waitForRuns(&firstRuns)
	require.Zero(t, secondRuns.Load())

	operator := dial(t, server)
	var seen recipes.Object
	testwait.Eventually(t, "two candidates", func() bool {
		seen, _ = operator.Inspect(t.Context(), "cron")
		return len(seen.Entries) == 2
	})
	require.NoError(t, operator.Break(t.Context(), "cron", seen.Entries[0], "test"))
	waitForRuns(&secondRuns)
	require.ErrorIs(t, first.IsLeader(t.Context()), gocronlock.ErrNotLeader)
	leave()
	waitForRuns(&firstRuns)
}
