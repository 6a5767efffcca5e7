package compat_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/recipes"
)

// uses continue the work of the writer. Unlike a listing, they show that its data still has an effect.
var uses = []struct {
	name  string
	since string // the first version that stores the data
	test  func(t *testing.T, c *recipes.Client)
}{
	{"SharedLocks", "v0.0.1", useSharedLocks},
	{"Leader", "v0.0.1", useLeader},
	{"Values", "v0.0.1", useValues},
	{"Queue", "v0.0.1", useQueue},
	{"Results", "v0.0.1", func(t *testing.T, c *recipes.Client) {
		useResults(t, once(c, "payments", nil))
		useResults(t, once(c, strings.Repeat("n", 500), nil))
	}},
	{"Limiters", "v0.0.1", useLimiters},
	{"Job", "v0.0.1", useJob},
	{"PausedQueue", "v0.0.2", usePausedQueue},
	{"AuditLog", "v0.0.2", useAuditLog},
	{"Journal", "v0.0.3", func(t *testing.T, c *recipes.Client) { requireResults(t, once(c, "journaled", nil), 5) }},
	{"Freeze", "v0.0.3", useFreeze},
	{"HoldTimes", "v0.0.3", useHoldTimes},
	{"Records", "v0.1.0", useRecords},
	{"Build", "v0.1.0", useBuild},
	{"Bulk", "v0.1.0", useBulk},
	{"Shadow", "v0.2.0", useShadowLimiter},
	{"Cancellations", "v0.2.0", func(t *testing.T, c *recipes.Client) {
		_, _, err := c.CancelDetached(testwait.Context(t), "run-9", "pipeline") // warns if it cannot extend the log
		require.NoError(t, err)
	}},
}

func useSharedLocks(t *testing.T, c *recipes.Client) {
	ctx, m, pool := testwait.Context(t), must(c.RWMutex("read", nil)), must(c.Semaphore("pool", 0, nil))
	_, err := m.TryLock(ctx)
	require.ErrorIs(t, err, recipes.ErrHeld)
	locktest.Lock(t, m.TryRLock)
	_, err = pool.TryAcquire(ctx, 2)
	require.ErrorIs(t, err, recipes.ErrHeld)
	locktest.Lock(t, pool.TryLock)
}

func useLeader(t *testing.T, c *recipes.Client) {
	leader, err := must(election.New(c, "leader", nil)).Leader(testwait.Context(t))
	require.NoError(t, err)
	require.Equal(t, "10.0.0.7", leader.Value)
}

func useValues(t *testing.T, c *recipes.Client) {
	ctx := testwait.Context(t)
	settings, err := must(recipes.NewRegister[string](c, "settings")).Update(ctx, func(s string) (string, error) { return s + "!", nil })
	require.NoError(t, err)
	require.Equal(t, "<grün>!", settings.Value)
	sum, err := must(c.Counter("builds")).Add(ctx, 2)
	require.NoError(t, err)
	require.EqualValues(t, int64(1<<53+3), sum)
	left, err := must(c.Latch("ready", 3)).CountDown(ctx)
	require.NoError(t, err)
	require.Equal(t, 1, left)
	set, err := must(c.Barrier("gate")).IsSet(ctx)
	require.NoError(t, err)
	require.True(t, set)
}

func queue(c *recipes.Client, name string) *recipes.Queue[string] {
	return must(recipes.NewQueue[string](c, name, nil))
}

// requireDeliveries checks the next values that a worker gets, and acknowledges them.
func requireDeliveries(t *testing.T, q *recipes.Queue[string], values ...string) {
	t.Helper()
	ctx := testwait.Context(t)
	for _, want := range values {
		item, err := q.Take(ctx)
		require.NoError(t, err, want)
		require.Equal(t, want, item.Value)
		require.NoError(t, item.Ack(ctx))
	}
}

func useQueue(t *testing.T, c *recipes.Client) {
	ctx, q := testwait.Context(t), queue(c, "emails")
	duplicate, err := q.Add(ctx, "again", &recipes.PutOptions{ID: "second", KeepExisting: true})
	require.NoError(t, err)
	require.False(t, duplicate.Added)
	_, err = q.Put(ctx, "to new", nil)
	require.NoError(t, err)
	requireDeliveries(t, q, "to urgent", "to second", "to last", "to new") // but no dead or delayed item
	require.NoError(t, q.Revive(ctx, "dead"))
	requireDeliveries(t, q, "to dead")

	q = queue(c, "claimed")
	_, err = q.Put(ctx, "to new", nil)
	require.NoError(t, err)
	requireDeliveries(t, q, "to new")
}

func usePausedQueue(t *testing.T, c *recipes.Client) {
	ctx, q := testwait.Context(t), queue(c, "paused")
	pause, err := q.Paused(ctx)
	require.NoError(t, err)
	require.NotNil(t, pause)
	require.NoError(t, q.Resume(ctx))
	item, err := q.Take(ctx)
	require.NoError(t, err)
	require.Equal(t, 2, item.Attempt())
}

func useBulk(t *testing.T, c *recipes.Client) {
	var numbers []string
	for i := range 150 {
		numbers = append(numbers, fmt.Sprint(i))
	}
	requireDeliveries(t, queue(c, "bulk"), numbers...)
}

func runAgain(context.Context, *recipes.Hold) (string, error) {
	return "", errors.New("the operation ran again")
}

func once(c *recipes.Client, name string, opts *recipes.OnceOptions) *recipes.Once[string] {
	return must(recipes.NewOnce[string](c, name, opts))
}

// requireResults checks that a Once returns the writer's results for the keys from 0 to count-1.
func requireResults(t *testing.T, o *recipes.Once[string], count int) {
	t.Helper()
	for i := range count {
		result, err := o.Do(testwait.Context(t), fmt.Sprint(i), runAgain)
		require.NoError(t, err, "key %d", i)
		require.Equal(t, fmt.Sprint("paid ", i), result)
	}
}

// useResults also checks the results after a write, which may migrate them.
func useResults(t *testing.T, o *recipes.Once[string]) {
	requireResults(t, o, 3)
	_, err := o.Do(testwait.Context(t), rand.Text()[:8], func(context.Context, *recipes.Hold) (string, error) { return "", nil })
	require.NoError(t, err)
	requireResults(t, o, 3)
}

func useRecords(t *testing.T, c *recipes.Client) {
	opts := &recipes.OnceOptions{Retention: 24 * time.Hour}
	ctx, requests := testwait.Context(t), once(c, "requests", opts)
	_, err := requests.DoWithFingerprint(ctx, "0", []byte("another body"), runAgain)
	require.ErrorIs(t, err, recipes.ErrKeyReused)
	_, err = requests.DoWithFingerprint(ctx, "0", []byte("body"), runAgain)
	require.NoError(t, err)
	useResults(t, requests)
	useResults(t, once(c, "payments", opts)) // a program that switches from retention by count
}

// limiter returns a limiter that has only the stored configuration.
func limiter(t *testing.T, c *recipes.Client, name string) *ratelimit.Limiter {
	l := must(ratelimit.New(c, name, &ratelimit.Options{Timeout: quiet.Timeout}))
	t.Cleanup(func() { require.NoError(t, l.Close(context.Background())) })
	return l
}

func useLimiters(t *testing.T, c *recipes.Client) {
	ctx := testwait.Context(t)
	for name, keys := range map[string]map[string]int64{
		"bucket": {"": 6, "ann": 6, "bob": 9, "unused": 10},
		"window": {"": 6, "ann": 6, "unused": 10},
	} {
		l := limiter(t, c, name)
		for key, left := range keys {
			all, err := l.AllowN(ctx, key, left)
			require.NoError(t, err)
			require.True(t, all.OK, "%s/%s has %d tokens", name, key, left)
			more, err := l.Allow(ctx, key)
			require.NoError(t, err)
			require.False(t, more.OK, "%s/%s has only %d tokens", name, key, left)
		}
	}
}

func useShadowLimiter(t *testing.T, c *recipes.Client) {
	d, err := limiter(t, c, "shadow").AllowN(testwait.Context(t), "", 7)
	require.NoError(t, err)
	require.True(t, d.OK)
	require.True(t, d.ShadowDenied)
}

// useJob checks that a job resumes at the first tick that the writer has not run.
func useJob(t *testing.T, c *recipes.Client) {
	ctx, cancel := context.WithCancel(testwait.Context(t))
	defer cancel()
	state, err := job.Inspect(ctx, c, "cleanup")
	require.NoError(t, err)
	var tick time.Time
	cleanup := must(job.New(c, "cleanup", &job.Options{Every: time.Second, Missed: job.RunEach, MaxMissed: 1000}))
	err = cleanup.Run(ctx, func(_ context.Context, run *job.Run) error {
		tick = run.Tick
		cancel()
		return nil
	})
	require.ErrorIs(t, err, context.Canceled)
	require.WithinDuration(t, state.Completed.Add(time.Second), tick, 0)
}

func useAuditLog(t *testing.T, c *recipes.Client) {
	ctx := testwait.Context(t)
	before, err := c.Acts(ctx)
	require.NoError(t, err)
	require.NoError(t, c.NoteAct(ctx, recipes.Act{Do: recipes.ActLift, Kind: recipes.KindBarrier, Name: "gate"}))
	after, err := c.Acts(ctx)
	require.NoError(t, err)
	require.Len(t, after, len(before)+1)
	require.Subset(t, after, before)
}

func useFreeze(t *testing.T, c *recipes.Client) {
	ctx, m := testwait.Context(t), must(c.Mutex("frozen/web", nil))
	_, err := m.TryLock(ctx)
	require.ErrorIs(t, err, recipes.ErrFrozen)
	_, err = c.Unfreeze(ctx, "frozen/", "")
	require.NoError(t, err)
	locktest.Lock(t, m.Lock)
}

func useHoldTimes(t *testing.T, c *recipes.Client) {
	x, err := c.Explain(testwait.Context(t), heldLock)
	require.NoError(t, err)
	require.InDelta(t, 10, x.Estimate.Hours(), 1)
}

func useBuild(t *testing.T, c *recipes.Client) {
	_, err := must(c.Mutex("deploy", &recipes.MutexOptions{Build: 6})).TryLock(testwait.Context(t))
	require.ErrorIs(t, err, recipes.ErrSuperseded)
	locktest.Lock(t, must(c.Mutex("deploy", &recipes.MutexOptions{Build: 8})).TryLock)
}
