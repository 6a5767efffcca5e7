package worker

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/history"
	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/recipes"
)

// A combined is one lock name that a worker acquires in every way, so that each feature meets every other.
type combined struct {
	Loop
	client *recipes.Client
	err    error // from opening the recipes
}

// newCombinedAction returns an action that acquires the lock in a random way.
func (p *Process) newCombinedAction(spec Loop) (action, error) {
	c := &combined{Loop: spec, client: p.client}
	ways := c.ways()
	if spec.Leases {
		m, err := p.leases.Mutex(c.Name, nil)
		c.err = errors.Join(c.err, err)
		ways["LeaseMutex.Lock"] = c.plain(history.Lease, 0, m.Lock)
		ways["LeaseMutex.TryLock"] = c.plain(history.Lease, 0, m.TryLock)
		ways[history.ViaDetachedLease] = c.detached(p.leases, c.leaseRequest)
	}
	names := slices.Sorted(maps.Keys(ways))
	if spec.Pipelines {
		names = slices.DeleteFunc(names, func(name string) bool {
			return !strings.Contains(name, "Detached") && name != "Lock" && name != "Acquire(1)"
		})
	}
	return func(ctx context.Context, l *loop) {
		if l.via == "" || !l.oneIn(3) { // a repeat can reuse a retained lock
			enabled := c.enabledWays(l, names)
			l.via = enabled[l.rand.IntN(len(enabled))]
		}
		ways[l.via](ctx, l)
	}, c.err
}

// enabledWays returns the ways from which l may choose now. Half of the time, all processes use the same one or two. This is swarm
// testing: in the full mix, features suppress each other, as any waiter ends a retained hold.
func (c *combined) enabledWays(l *loop, all []string) []string {
	period := (l.log.Now() + FreezePeriod/2) / FreezePeriod // each contains a whole freeze
	shared := rand.New(rand.NewPCG(c.Seed, uint64(period)))
	if shared.IntN(2) == 0 || l.calm.Load() {
		return all
	}
	return []string{all[shared.IntN(len(all))], all[shared.IntN(len(all))]}[shared.IntN(2):]
}

// ways returns the ways to acquire the lock with a queue client, by the name under which the history shows them.
func (c *combined) ways() map[string]action {
	mutex := c.mutex(c.Name, nil)
	retained := c.mutex(c.Name, &recipes.MutexOptions{Retain: c.Retain})
	rw, rwErr := c.client.RWMutex(c.Name, nil)
	sem, semErr := c.client.Semaphore(c.Name, SemaphoreLimit, nil)
	e, electionErr := election.New(c.client, c.Name, nil)
	j, jobErr := job.New(c.client, c.Name, &jobOptions)
	multi, multiErr := recipes.NewMulti(map[string]recipes.Locker[*recipes.Hold]{
		c.Name: mutex, c.Partner: c.mutex(c.Partner, &recipes.MutexOptions{FailOnDeadlock: true}),
	})
	c.err = errors.Join(c.err, rwErr, semErr, electionErr, jobErr, multiErr)
	with := func(o recipes.MutexOptions) action { return c.plain(history.Mutex, 0, c.mutex(c.Name, &o).Lock) }
	return map[string]action{
		"Lock":                        c.plain(history.Mutex, 0, mutex.Lock),
		"TryLock":                     c.plain(history.Mutex, 0, mutex.TryLock),
		"retained Lock":               c.plain(history.Mutex, 0, retained.Lock),
		"retained TryLock":            c.plain(history.Mutex, 0, retained.TryLock),
		"MinHold":                     with(recipes.MutexOptions{MinHold: 50 * time.Millisecond}),
		"MaxHold":                     with(recipes.MutexOptions{MaxHold: 10 * time.Millisecond}),
		history.ViaOverride:           with(recipes.MutexOptions{OverrideFreeze: "hotfix"}),
		"RLock":                       c.changing(history.Reader, rw, rw.RLock),
		"TryRLock":                    c.changing(history.Reader, rw, rw.TryRLock),
		"RWMutex.Lock":                c.changing(history.Writer, rw, rw.Lock),
		"Acquire(1)":                  c.plain(history.Semaphore, 1, sem.Lock),
		"Acquire(2)":                  c.plain(history.Semaphore, 2, sem.Locker(2).Lock),
		"TryAcquire":                  c.plain(history.Semaphore, 1, sem.TryLock),
		history.ViaMulti:              func(ctx context.Context, l *loop) { c.holdBoth(ctx, l, multi) },
		"AcquireDetached":             c.detached(c.client, c.anonymousRequest),
		"AcquireDetached with ID":     c.detached(c.client, c.singleRequest),
		"AcquireAnyDetached with ID":  c.detached(c.client, c.poolRequest),
		"AcquireDetached with own ID": c.evicting(c.detached(c.client, c.privateRequest)),
		"Pool":                        c.pooled(map[string]*recipes.Mutex{c.Name: retained, c.Partner: c.mutex(c.Partner, nil)}),
		"Build":                       c.numbered(""),
		history.ViaRollback:           c.numbered("bad release"),
		"Campaign":                    func(ctx context.Context, l *loop) { c.lead(ctx, l, e) },
		"Job.Run":                     func(ctx context.Context, l *loop) { l.runTick(ctx, j) },
	}
}

func (c *combined) mutex(name string, opts *recipes.MutexOptions) *recipes.Mutex {
	m, err := c.client.Mutex(name, opts)
	c.err = errors.Join(c.err, err)
	return m
}

// use calls step a few times. In a long hold, it repeats step for up to c.Linger, so that freezes, breaks and faults begin
// and end during the hold. Half of the holders honor a release request.
func (c *combined) use(ctx, held context.Context, l *loop, asked <-chan recipes.Request, step func()) {
	end := time.Now()
	if l.oneIn(l.config.Long) {
		end = end.Add(time.Duration(l.rand.Int64N(int64(c.Linger))))
	}
	if time.Until(end) > c.Linger/3 {
		l.log.Add(history.Event{Type: history.LongHold, Name: c.Name})
	}
	honors := l.oneIn(2)
	for step(); ctx.Err() == nil && held.Err() == nil && (!honors || len(asked) == 0); step() {
		if time.Now().Before(end) && !l.calm.Load() {
			l.pause(held, minPause, maxPause)
		} else if l.oneIn(2) {
			return
		}
	}
}

// plain returns an action for a hold whose mode never changes.
func (c *combined) plain(kind string, permits int, lock lockFunc) action {
	return func(ctx context.Context, l *loop) {
		c.holdPlain(ctx, l, history.Event{Kind: kind, Name: c.Name, N: permits}, lock)
	}
}

func (c *combined) holdPlain(ctx context.Context, l *loop, e history.Event, lock lockFunc) {
	l.hold(ctx, e, lock, func(hold *recipes.Hold, e history.Event) {
		c.use(ctx, hold.Context(), l, hold.Asked(), func() { l.access(hold, e, e.N == 0) })
	})
}

// changing returns an action for a hold that is upgraded and downgraded at random.
func (c *combined) changing(kind string, rw *recipes.RWMutex, lock lockFunc) action {
	return func(ctx context.Context, l *loop) {
		l.hold(ctx, history.Event{Kind: kind, Name: c.Name}, lock, func(hold *recipes.Hold, e history.Event) {
			exclusive := kind == history.Writer
			c.use(ctx, hold.Context(), l, hold.Asked(), func() {
				switch {
				case l.oneIn(2):
				case exclusive:
					l.changeMode(hold, e, history.Downgraded, rw.Downgrade)
					exclusive = false // even a failed call may take effect
				default:
					exclusive = l.changeMode(hold, e, history.Upgraded, rw.Upgrade)
				}
				l.access(hold, e, exclusive)
				if e.Op%2 == 0 { // the other holders must detect a loss without this request
					c.checkListed(l, hold, e)
				}
			})
		})
	}
}

// checkListed checks that operators do not see a holder as a waiter.
func (c *combined) checkListed(l *loop, hold *recipes.Hold, e history.Event) {
	ctx, cancel := context.WithTimeout(hold.Context(), unlockTimeout)
	defer cancel()
	lock, err := c.client.Inspect(ctx, c.Name)
	switch {
	case err != nil:
		l.errorText(err)
	case slices.ContainsFunc(lock.Entries, recipes.Entry.IsLease): // read after the queue, so it can be the hold's successor
	case slices.ContainsFunc(lock.Waiters(), func(w recipes.Entry) bool { return w.Token == hold.Token() }):
		l.log.Add(history.Event{Type: history.Violation, Name: "listed", Op: e.Op, Err: "was held, but Inspect listed it as a waiter"})
	}
}

// access works under a hold. Some holders also publish values, which rewrites the queue entry.
func (l *loop) access(hold *recipes.Hold, e history.Event, exclusive bool) {
	if exclusive {
		l.fencedWrite(hold.Context(), e)
	} else {
		l.work(hold.Context())
	}
	if e.Op%4 == 0 && l.oneIn(2) {
		ctx, cancel := context.WithTimeout(hold.Context(), unlockTimeout>>l.rand.IntN(10))
		defer cancel()
		e.Type, e.Since = history.Published, l.log.Now()
		if err := hold.Publish(ctx, e.Op); err != nil {
			e.Err = l.errorText(err)
		}
		l.log.Add(e)
	}
}

func (c *combined) lead(ctx context.Context, l *loop, e *election.Election) {
	l.campaign(ctx, e, func(lead *election.Lead, op history.Event) {
		c.use(ctx, lead.Context(), l, lead.Asked(), func() { l.fencedWrite(lead.Context(), op) })
	})
}

// holdBoth holds the lock and its partner. It records one operation for each.
func (c *combined) holdBoth(ctx context.Context, l *loop, multi *recipes.Multi) {
	own, waitCtx, cancel := l.begin(ctx, history.Event{Kind: history.Mutex, Name: c.Name})
	defer cancel()
	partner := own
	partner.Name, partner.Op = c.Partner, l.ops.Add(1)
	l.log.Add(partner)
	lock := multi.Lock
	if l.oneIn(4) {
		lock = multi.TryLock
	}
	hold, err := lock(waitCtx)
	if err != nil {
		l.recordFailure(ctx, own, err)
		l.recordFailure(ctx, partner, err)
		return
	}
	own.Token, partner.Token = hold.Tokens()[c.Name], hold.Tokens()[c.Partner]
	defer l.recordGrant(hold.Context(), own)()
	defer l.recordGrant(hold.Context(), partner)()
	c.use(ctx, hold.Context(), l, hold.Holds()[c.Name].Asked(), func() {
		l.fencedWrite(hold.Context(), own)
		l.fencedWrite(hold.Context(), partner)
	})
	l.release(own, func(ctx context.Context) error {
		if l.oneIn(2) {
			l.release(partner, hold.Unlock)
		} else { // the loss of only one lock has the same effect, but is rare
			l.release(partner, hold.Holds()[c.Partner].Unlock)
		}
		if retry.Sleep(hold.Context(), unlockTimeout) == nil {
			l.log.Add(history.Event{Type: history.Violation, Name: "multi", Op: partner.Op, Err: "ended, but the context of its MultiHold was not canceled"})
		}
		return hold.Unlock(ctx)
	})
}
