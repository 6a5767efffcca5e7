package permtest

import (
	"context"
	"database/sql"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/internal/permission"
	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/sqldb"
)

// fullSteps has what each use does with a full client.
var fullSteps = map[permission.Use]func(*env){
	permission.Locks: useLocks, permission.Elections: useElections, permission.Detached: useDetached, permission.Semaphores: useSemaphores,
	permission.Builds: useBuilds, permission.Jobs: useJobs, permission.Queues: useQueues, permission.Producers: useProducers,
	permission.Limits: useLimits, permission.Once: useOnce, permission.Registers: useRegisters, permission.Counters: useCounters,
	permission.Latches: useLatches, permission.Barriers: useBarriers, permission.DoubleBarriers: useDoubleBarriers,
	permission.Groups: useGroups, permission.Partitions: usePartitions,

	permission.View: view, permission.Ask: ask, permission.Break: breakLock, permission.Freeze: freeze, permission.ControlJobs: controlJobs,
	permission.EditQueues: editQueues, permission.Acknowledge: acknowledge, permission.Audit: audit, permission.Estimates: noteHoldTime,
	permission.Notifications: handOff,
}

func useLocks(e *env) {
	e.throughFreeze(func(ctx context.Context, c *recipes.Client) error {
		m, err := c.Mutex(e.object(), nil)
		return cycle(ctx, m, err)
	})
	handOff(e)
	answerProbe(e, must(e.user().Mutex(e.object(), nil)))
	check(cycle(e.ctx, must(e.user().RWMutex(e.object()+"/rw", nil)).RLocker(), nil))
	locks := map[string]recipes.Locker[*recipes.Hold]{}
	for _, name := range []string{"a", "b", "c", "d"} { // enough for a batch
		locks[name] = must(e.user().Mutex(e.object()+"/"+name, nil))
	}
	check(must(must(recipes.NewMulti(locks)).Lock(e.ctx)).Unlock(e.ctx))
}

// answerProbe has the administrator check that the user responds while it holds the lock with the use's name.
func answerProbe(e *env, lock recipes.Locker[*recipes.Hold]) {
	hold := must(lock.Lock(e.ctx))
	must(e.admin().Probe(e.ctx, e.object(), e.firstEntry()))
	check(hold.Unlock(e.ctx))
}

// handOff makes the user wait for the administrator's lock.
func handOff(e *env) {
	name := e.object() + "/busy"
	hold, m := must(must(e.admin().Mutex(name, nil)).Lock(e.ctx)), must(e.user().Mutex(name, nil))
	waiter := e.start(func(ctx context.Context) error { return cycle(ctx, m, nil) })
	e.until(waiter, "the waiter", func() bool { return len(must(e.admin().Inspect(e.ctx, name)).Entries) == 2 })
	check(hold.Unlock(e.ctx))
	waiter.wait()
}

func useElections(e *env) {
	lead := must(must(election.New(e.user(), e.object(), nil)).Campaign(e.ctx, "a"))
	check(lead.Proclaim(e.ctx, "b"))
	check(lead.Resign(e.ctx))
}

func useDetached(e *env) {
	var hold recipes.DetachedHold
	e.throughFreeze(func(ctx context.Context, c *recipes.Client) (err error) {
		hold, err = c.AcquireDetached(ctx, e.object(), time.Hour, &recipes.DetachedOptions{ID: "run"})
		return err
	})
	must(e.user().RenewDetached(e.ctx, hold.Key, time.Hour))
	work := must(e.user().AttachDetached(e.ctx, hold.Key, time.Hour))
	c := e.user()
	release := e.start(func(ctx context.Context) error {
		_, _, err := c.CancelDetached(ctx, "run", e.object())
		return err
	})
	e.until(release, "the audit entry of the release", func() bool { // the work keeps the hold until then
		return slices.ContainsFunc(must(e.admin().Acts(e.ctx)), func(a recipes.Act) bool { return a.Do == recipes.ActBreak && a.Name == e.object() })
	})
	_ = work.Unlock(e.ctx) // the release may have ended the work
	release.wait()
	_, _, err := c.CancelDetached(e.ctx, "unknown", e.object())
	check(err)
	must(e.user().ReleaseDetached(e.ctx, must(e.user().AcquireDetached(e.ctx, e.object()+"/free", time.Hour, nil)).Key))
}

func useSemaphores(e *env) {
	e.throughFreeze(func(ctx context.Context, c *recipes.Client) error {
		s, err := c.Semaphore(e.object(), 2, nil)
		return cycle(ctx, s, err)
	})
	answerProbe(e, must(e.user().Semaphore(e.object(), 2, nil)))
	check(must(e.user().Semaphore(e.object(), 2, nil)).SetLimit(e.ctx, 3))
	check(must(must(ratelimit.NewConcurrency(e.user(), e.object()+"/calls", 1)).Acquire(e.ctx, "key")).Unlock(e.ctx))
}

func useBuilds(e *env) {
	e.throughFreeze(func(ctx context.Context, c *recipes.Client) error {
		m, err := c.Mutex(e.object(), &recipes.MutexOptions{Build: 2})
		return cycle(ctx, m, err)
	})
	answerProbe(e, must(e.user().Mutex(e.object(), &recipes.MutexOptions{Build: 1, Rollback: "broken"})))
}

// startJob runs a job that is never due, and waits until it accepts manual runs.
func (e *env) startJob(c *recipes.Client) *task {
	j := must(job.New(c, e.object(), &job.Options{Cron: "0 0 29 2 *", Location: time.UTC}))
	running := e.start(func(ctx context.Context) error {
		return j.Run(ctx, func(context.Context, *job.Run) error { return nil })
	})
	e.until(running, "the job", func() bool {
		state := must(job.Inspect(e.ctx, e.admin(), e.object()))
		return state.Holder != nil && !state.Due().IsZero()
	})
	return running
}

func (e *env) runNow(c *recipes.Client) *task {
	return e.start(func(ctx context.Context) error {
		attempt, err := job.RunNow(ctx, c, e.object(), nil)
		if err == nil {
			_, err = job.Await(ctx, c, e.object(), attempt)
		}
		return err
	})
}

func useJobs(e *env) {
	must(e.user().MarkPresent(e.ctx, e.object()+"/crontab", "a"))() // as "lockctl cron" does
	running := e.startJob(e.user())
	must(must(recipes.NewRegisterIn[map[string]any](e.user(), driver.SpaceJobControl, e.object()+"/aliases")).CompareAndSwap(e.ctx, 0, nil))
	manual := e.runNow(e.admin())
	select {
	case <-running.done:
		check(running.err)
	case <-manual.done:
		check(manual.err)
	}
	running.stop()
}

func (e *env) queue(c *recipes.Client) *recipes.Queue[int] {
	return must(recipes.NewQueue[int](c, e.object(), &recipes.QueueOptions{MaxAttempts: 1, MaxItems: 100}))
}

func useProducers(e *env) {
	must(e.queue(e.user()).Put(e.ctx, 1, nil))
	must(e.queue(e.user()).PutMany(e.ctx, []recipes.PutItem[int]{{Value: 2}, {Value: 3}}))
}

func useQueues(e *env) {
	q := e.queue(e.user())
	worker := e.start(func(ctx context.Context) error {
		item, err := q.Take(ctx)
		if err != nil {
			return err
		}
		return item.Ack(ctx)
	})
	e.untilListed(worker, recipes.KindQueue, 1)
	must(e.queue(e.admin()).Put(e.ctx, 0, nil))
	worker.wait()
	useProducers(e)
	check(must(q.Take(e.ctx)).Release(e.ctx))
	check(must(q.Take(e.ctx)).Return(e.ctx, time.Hour))
	check(must(q.Take(e.ctx)).Ack(e.ctx))
}

func useLimits(e *env) {
	o := &ratelimit.Options{Config: ratelimit.Config{Rate: must(ratelimit.ParseRate("1/h"))}, Timeout: time.Minute}
	l := must(ratelimit.New(e.user(), e.object(), o))
	defer func() { _ = l.Close(e.ctx) }() // after a failure
	must(l.Allow(e.ctx, "key"))
	must(l.Allow(e.ctx, "key"))
	check(l.Close(e.ctx))
	must(ratelimit.Take(e.ctx, e.user(), e.object(), "other", 1, o))
}

func useOnce(e *env) {
	once := must(recipes.NewOnce[int](e.user(), e.object(), nil))
	for range 2 {
		must(once.Do(e.ctx, "key", func(context.Context, *recipes.Hold) (int, error) { return 1, nil }))
	}
}

func useRegisters(e *env) {
	r := must(recipes.NewRegister[int](e.user(), e.object()))
	must(r.CompareAndSwap(e.ctx, 0, 1))
	check(r.Delete(e.ctx, must(r.Update(e.ctx, func(n int) (int, error) { return n + 1, nil })).Version))
}

func useCounters(e *env) { must(must(e.user().Counter(e.object())).Add(e.ctx, 1)) }

func useLatches(e *env) {
	l := must(e.user().Latch(e.object(), 1))
	must(l.CountDown(e.ctx))
	check(l.Wait(e.ctx))
	check(l.Remove(e.ctx))
}

func useBarriers(e *env) {
	b := must(e.user().Barrier(e.object()))
	check(b.Set(e.ctx))
	check(b.Lift(e.ctx))
	check(b.Wait(e.ctx))
}

func useDoubleBarriers(e *env) {
	check(must(must(e.user().DoubleBarrier(e.object(), 1)).Enter(e.ctx)).Leave(e.ctx))
}

func useGroups(e *env) {
	member := must(must(e.user().Group(e.object())).Join(e.ctx, "a"))
	check(member.Update(e.ctx, "b"))
	check(member.Leave(e.ctx))
}

func usePartitions(e *env) {
	p := must(e.user().Partition(e.object(), 1, &recipes.PartitionOptions{Settle: time.Millisecond}))
	var owned atomic.Bool
	member := e.start(func(ctx context.Context) error {
		return p.Run(ctx, func(ctx context.Context, _ *recipes.Shard) error {
			owned.Store(true)
			<-ctx.Done()
			return nil
		})
	})
	e.until(member, "the shard", owned.Load)
	member.stop()
}

// Enqueue adds an item to the named queue in a transaction, for [Role.Extra].
func Enqueue(ctx context.Context, db *sql.DB, c Client, name string) error {
	q := must(recipes.NewQueue[int](c.(*recipes.Client), name, nil))
	tx := must(db.BeginTx(ctx, nil))
	if _, err := sqldb.Enqueue(ctx, tx, q, recipes.PutItem[int]{Value: 1}); err != nil {
		return errors.Join(err, tx.Rollback())
	}
	return tx.Commit()
}
