package worker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/history"
	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/recipes"
)

// newAction opens the loop's object and returns the action to repeat on it. To add a recipe, add a kind in package
// history, a case here, and a check in package check.
func (p *Process) newAction(ctx context.Context, spec Loop, loops *sync.WaitGroup) (action, error) {
	switch spec.Kind {
	case history.Mutex, history.Lease:
		return p.newMutexAction(spec)
	case history.Combined:
		return p.newCombinedAction(spec)
	case history.Batch:
		return p.newBatchAction(spec.Name)
	case history.Writer:
		m, err := p.client.RWMutex(spec.Name, nil)
		return func(ctx context.Context, l *loop) { l.readOrWrite(ctx, m) }, err
	case history.Semaphore:
		s, err := p.client.Semaphore(spec.Name, SemaphoreLimit, nil)
		return func(ctx context.Context, l *loop) {
			permits := 1 + l.rand.IntN(2)
			l.lock(ctx, history.Semaphore, spec.Name, permits, func(ctx context.Context) (*recipes.Hold, error) {
				return s.Acquire(ctx, permits)
			})
		}, err
	case history.Election:
		e, err := election.New(p.client, spec.Name, nil)
		if err == nil {
			loops.Go(func() { p.observe(ctx, e) })
		}
		if spec.Name == CheckedElection {
			return func(ctx context.Context, l *loop) { l.leadUntilSick(ctx, e) }, err
		}
		return func(ctx context.Context, l *loop) {
			l.campaign(ctx, e, func(lead *election.Lead, op history.Event) { l.useExclusively(ctx, lead.Context(), op) })
		}, err
	case history.Queue:
		q, err := recipes.NewQueue[int](p.client, spec.Name, &recipes.QueueOptions{MaxAttempts: 1000})
		return func(ctx context.Context, l *loop) { l.produceAndConsume(ctx, q) }, err
	case history.Limiter:
		limiter, err := ratelimit.New(p.client, spec.Name, &ratelimit.Options{Config: LimiterConfig(spec.Name), Strict: true})
		if err == nil {
			p.closers = append(p.closers, limiter.Close)
		}
		return func(ctx context.Context, l *loop) { l.spend(ctx, limiter) }, err
	case history.Counter:
		c, err := p.client.Counter(spec.Name)
		return func(ctx context.Context, l *loop) { l.increment(ctx, c) }, err
	case history.Once:
		once, err := recipes.NewOnce[string](p.client, spec.Name, onceOptions(spec.Name))
		return func(ctx context.Context, l *loop) { l.doOnce(ctx, once) }, err
	case history.Shard:
		partition, err := p.client.Partition(spec.Name, shards, &recipes.PartitionOptions{Settle: settleDelay})
		return func(ctx context.Context, l *loop) { l.joinPartition(ctx, partition) }, err
	case history.Seized:
		m, err := p.client.Mutex(spec.Name, nil)
		return func(ctx context.Context, l *loop) { l.holdSeized(ctx, m) }, err
	case history.Operator:
		return func(ctx context.Context, l *loop) { l.operate(ctx, spec) }, nil
	case history.Round, history.Barrier, history.BarrierWait, history.Latch, history.LatchWait:
		return p.newBarrierAction(spec)
	case history.Job:
		j, err := job.New(p.client, spec.Name, &jobOptions)
		if err == nil {
			loops.Go(func() { p.superviseJob(ctx, spec.Name) })
		}
		return func(ctx context.Context, l *loop) { l.runTick(ctx, j) }, err
	case history.Freezer:
		return p.newFreezerAction(ctx, spec.Name)
	case history.Nested:
		return p.newNestedAction(spec.Name)
	case history.Group:
		g, err := p.client.Group(spec.Name)
		return func(ctx context.Context, l *loop) { l.joinGroup(ctx, g) }, err
	}
	return nil, errors.New("unknown loop kind")
}

// newBarrierAction returns the action for a barrier, a double barrier or a latch.
func (p *Process) newBarrierAction(spec Loop) (action, error) {
	switch spec.Kind {
	case history.Round:
		b, err := p.client.DoubleBarrier(spec.Name, RoundSize)
		return func(ctx context.Context, l *loop) { l.crossBarrier(ctx, b) }, err
	case history.Barrier, history.BarrierWait:
		b, err := p.client.Barrier(spec.Name)
		if spec.Kind == history.BarrierWait {
			return func(ctx context.Context, l *loop) { l.awaitBarrier(ctx, b) }, err
		}
		return func(ctx context.Context, l *loop) { l.setAndLift(ctx, b) }, err
	default:
		latch, err := p.client.Latch(spec.Name, latchCount)
		if spec.Kind == history.LatchWait {
			return func(ctx context.Context, l *loop) { l.awaitLatch(ctx, latch) }, err
		}
		return func(ctx context.Context, l *loop) { l.countDown(ctx, latch) }, err
	}
}

func (p *Process) newMutexAction(spec Loop) (action, error) {
	if spec.Kind == history.Lease {
		m, err := p.leases.Mutex(spec.Name, nil)
		return func(ctx context.Context, l *loop) { l.lock(ctx, history.Lease, spec.Name, 0, m.Lock) }, err
	}
	if spec.Redial {
		return func(ctx context.Context, l *loop) { l.dialAndLock(ctx, spec.Name) }, nil
	}
	m, err := p.client.Mutex(spec.Name, &recipes.MutexOptions{Retain: spec.Retain})
	return func(ctx context.Context, l *loop) { l.lock(ctx, history.Mutex, spec.Name, 0, m.Lock) }, err
}

// Timeouts of a loop's calls.
const (
	longTimeout     = 10 * time.Minute // for calls that should wait until they succeed
	maxShortTimeout = 400 * time.Millisecond
	unlockTimeout   = 3 * time.Second
	takeTimeout     = 8 * time.Second // long enough for a queue of slow workers to be served
)

// begin records a Called event, and returns it with a context that limits the wait.
func (l *loop) begin(ctx context.Context, e history.Event) (history.Event, context.Context, context.CancelFunc) {
	e.Loop, e.Op, e.Type, e.Via = l.name, l.ops.Add(1), history.Called, l.via
	wait := longTimeout
	if l.oneIn(10) { // exercise abandoned waits, and cancellation in the middle of a request
		wait = time.Duration(1 + l.rand.Int64N(int64(maxShortTimeout>>l.rand.IntN(7))))
	}
	l.log.Add(e)
	waitCtx, cancel := l.limitWait(ctx, wait)
	return e, waitCtx, cancel
}

// limitWait returns the context for an operation that may end with recordFailure.
func (l *loop) limitWait(ctx context.Context, wait time.Duration) (context.Context, context.CancelFunc) {
	l.giveUpAt = time.Now().Add(wait)
	return context.WithTimeout(ctx, wait)
}

// recordFailure records a Failed event and backs off briefly.
func (l *loop) recordFailure(ctx context.Context, e history.Event, err error) {
	l.logFailure(ctx, e, err)
	l.pause(ctx, 20*time.Millisecond, 100*time.Millisecond)
}

func (l *loop) logFailure(ctx context.Context, e history.Event, err error) {
	e.Type, e.Err, e.Abandoned = history.Failed, l.errorText(err), ctx.Err() != nil || time.Until(l.giveUpAt) <= 0
	if superseded := (*recipes.SupersededError)(nil); errors.As(err, &superseded) {
		e.Name, e.Newer = superseded.Name, superseded.Newer
	}
	if overdue := time.Since(l.giveUpAt); overdue > 0 {
		e.Until = l.log.Now() - overdue
	}
	l.log.Add(e)
}

// errClasses lists the sentinel errors that a worker can encounter.
var errClasses = []error{
	recipes.ErrHeld, recipes.ErrLost, recipes.ErrUnavailable, recipes.ErrConflict, context.Canceled, context.DeadlineExceeded, errRateLimited,
	recipes.ErrSuperseded,
}

// errorText returns err's message. It records a violation if err matches none of errClasses.
func (p *Process) errorText(err error) string {
	if !p.isClosedError(err) && !slices.ContainsFunc(errClasses, func(class error) bool { return errors.Is(err, class) }) {
		p.log.Add(history.Event{Type: history.Violation, Name: "errors", Err: fmt.Sprintf("%s received an error that errors.Is cannot classify: %v", p.config.Proc, err)})
	}
	return err.Error()
}

// recordGrant records a Granted event, and records a Lost event if the hold is lost before stop is called.
func (l *loop) recordGrant(held context.Context, e history.Event) (stop func()) {
	e.Type = history.Granted
	l.log.Add(e)
	recorded := make(chan struct{})
	cancel := context.AfterFunc(held, func() {
		defer close(recorded)
		if cause := context.Cause(held); errors.Is(cause, recipes.ErrLost) {
			e.Type, e.Err = history.Lost, cause.Error()
			l.log.Add(e)
		}
	})
	return func() {
		if !cancel() {
			<-recorded
		}
	}
}

// release calls unlock, and records an event before and after the call.
func (l *loop) release(e history.Event, unlock func(ctx context.Context) error) {
	l.releaseAll([]history.Event{e}, unlock)
}

// releaseAll is like release, for a call that ends several operations.
func (l *loop) releaseAll(ops []history.Event, unlock func(ctx context.Context) error) {
	for _, e := range ops {
		e.Type = history.Release
		l.log.Add(e)
	}
	ctx, cancel := context.WithTimeout(context.Background(), unlockTimeout)
	defer cancel()
	err := unlock(ctx)
	for _, e := range ops {
		e.Type = history.Released
		if err != nil {
			e.Err = l.errorText(err)
		}
		l.log.Add(e)
	}
}

// work simulates work until it is finished or held is canceled. The work is usually brief, but occasionally long enough
// for a fault to hit a holder.
func (l *loop) work(held context.Context) {
	if l.oneIn(l.config.Long) && !l.calm.Load() {
		l.pause(held, l.config.LongFor/6, l.config.LongFor)
		return
	}
	l.pause(held, time.Millisecond, 15*time.Millisecond)
}

// A lockFunc acquires a lock.
type lockFunc func(ctx context.Context) (*recipes.Hold, error)

// lock acquires a lock, works and releases it. An exclusive hold also makes a fenced write.
func (l *loop) lock(ctx context.Context, kind, name string, permits int, lock lockFunc) {
	l.hold(ctx, history.Event{Kind: kind, Name: name, N: permits}, lock, func(hold *recipes.Hold, e history.Event) {
		if permits == 0 && kind != history.Reader {
			l.useExclusively(ctx, hold.Context(), e)
		} else {
			l.work(hold.Context())
		}
	})
}

// dialAndLock is like lock, but uses a mutex of a new client, and closes that client afterward.
func (l *loop) dialAndLock(ctx context.Context, name string) {
	var client *recipes.Client
	l.lock(ctx, history.Mutex, name, 0, func(ctx context.Context) (_ *recipes.Hold, err error) {
		if client, err = l.dialer.Redial(ctx); err != nil {
			return nil, err
		}
		m, err := client.Mutex(name, nil)
		if err != nil {
			return nil, err
		}
		return m.Lock(ctx)
	})
	if client != nil {
		l.closeRedialed(client)
	}
}

func (l *loop) closeRedialed(client *recipes.Client) {
	if err := client.Close(); err != nil {
		l.log.Add(history.Event{Type: history.Note, Name: l.config.Proc + ": " + l.errorText(err)})
	}
}

// useExclusively makes a fenced write. A steady loop repeats that until it loses the hold or ctx is canceled.
func (l *loop) useExclusively(ctx, held context.Context, e history.Event) {
	for l.fencedWrite(held, e); l.steady && ctx.Err() == nil && held.Err() == nil; l.fencedWrite(held, e) {
		l.pause(held, minPause, maxPause)
	}
}

// hold acquires a lock, calls use and releases the lock, recording each step.
func (l *loop) hold(ctx context.Context, e history.Event, lock lockFunc, use func(*recipes.Hold, history.Event)) {
	e, waitCtx, cancel := l.begin(ctx, e)
	defer cancel()
	hold, err := lock(waitCtx)
	if err != nil {
		l.recordFailure(ctx, e, err)
		return
	}
	e.Name, e.Token = hold.Name(), hold.Token() // a pool chooses the lock
	defer l.recordGrant(hold.Context(), e)()
	use(hold, e)
	l.release(e, hold.Unlock)
}

// fencedWrite increments the lock's register. Half of the time, it writes without checking that it still holds the
// lock, as much real code does. Only the fencing token then prevents a stale write.
func (l *loop) fencedWrite(held context.Context, e history.Event) {
	register := "lock/" + e.Name // all kinds of hold share it
	if e.Kind == history.Shard {
		register = "shard/" + e.Name
	}
	value, err := l.vault.Open(e, register, e.Token)
	if e.Kind != history.Shard && err == nil { // shards are held for a long time anyway
		if keep := time.Duration(l.nextHold.Swap(0)); keep > 0 {
			e.Type = history.LongHold
			l.log.Add(e)
			l.pause(held, keep, keep+time.Millisecond)
		}
	}
	l.work(held)
	if checksHold := l.oneIn(2); err != nil || checksHold && held.Err() != nil {
		return
	}
	_ = l.vault.Write(e, register, e.Token, value+1) // the history records the outcome
}

// readOrWrite holds a read-write lock as a reader, as a writer, or as a writer that downgrades.
func (l *loop) readOrWrite(ctx context.Context, m *recipes.RWMutex) {
	switch {
	case !l.oneIn(3):
		l.lock(ctx, history.Reader, m.Name(), 0, m.RLock)
	case !l.oneIn(4):
		l.lock(ctx, history.Writer, m.Name(), 0, m.Lock)
	default:
		l.downgrade(ctx, m)
	}
}

// downgrade acquires a write lock and downgrades it to a read lock.
func (l *loop) downgrade(ctx context.Context, m *recipes.RWMutex) {
	l.hold(ctx, history.Event{Kind: history.Writer, Name: m.Name()}, m.Lock, func(hold *recipes.Hold, e history.Event) {
		l.fencedWrite(hold.Context(), e)
		l.changeMode(hold, e, history.Downgraded, m.Downgrade)
		l.work(hold.Context())
	})
}

// changeMode upgrades or downgrades a hold, records an event of the given type, and reports whether the call succeeded.
func (l *loop) changeMode(hold *recipes.Hold, e history.Event, typ history.EventType, change func(context.Context, *recipes.Hold) error) bool {
	ctx, cancel := context.WithTimeout(hold.Context(), unlockTimeout>>l.rand.IntN(10))
	defer cancel()
	e.Since = l.log.Now()
	if typ == history.Downgraded { // the process may be killed before it can record the result
		e.Type = history.Downgrading
		l.log.Add(e)
	}
	e.Type = typ
	if err := change(ctx, hold); err != nil {
		e.Err = l.errorText(err)
	}
	l.log.Add(e)
	return e.Err == ""
}

// campaign waits to be elected, calls use and resigns.
func (l *loop) campaign(ctx context.Context, e *election.Election, use func(*election.Lead, history.Event)) {
	op, waitCtx, cancel := l.begin(ctx, history.Event{Kind: history.Election, Name: e.Name()})
	defer cancel()
	lead, err := e.Campaign(waitCtx, fmt.Sprintf("%s %d", l.config.Proc, op.Op))
	if err != nil {
		l.recordFailure(ctx, op, err)
		return
	}
	op.Token = lead.Term()
	defer l.recordGrant(lead.Context(), op)()
	use(lead, op)
	l.release(op, lead.Resign)
}

// observe records each leader that it sees.
func (p *Process) observe(ctx context.Context, e *election.Election) {
	for view, err := range e.Observe(ctx) {
		if err == nil && view.State == election.Led {
			p.log.Add(history.Event{Type: history.SawLeader, Kind: history.Election, Name: e.Name(), Token: view.Leader.Term})
		}
	}
}
