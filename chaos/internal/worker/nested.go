package worker

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/history"
	"github.com/lockctl/lockctl/recipes"
)

// newNestedAction returns an action that acquires locks within locks. The waits form cycles, but never a deadlock:
//
//   - One goroutine at a time passes the gate, takes two of the semaphore's three permits, and waits for the mutex.
//   - The holder of the mutex waits for one permit. The third permit is free, or will be.
//   - Readers and a writer of a further lock wait for the gate or the mutex, so that waits converge.
//
// Any deadlock that a waiter or a search reports is therefore a violation.
func (p *Process) newNestedAction(prefix string) (action, error) {
	opts := &recipes.MutexOptions{FailOnDeadlock: true}
	gate, gateErr := p.client.Mutex(prefix+"gate", opts)
	mutex, mutexErr := p.client.Mutex(prefix+"mutex", opts)
	rw, rwErr := p.client.RWMutex(prefix+"rw", opts)
	sem, semErr := p.client.Semaphore(prefix+"sem", SemaphoreLimit, opts)
	if err := errors.Join(gateErr, mutexErr, rwErr, semErr); err != nil {
		return nil, err
	}
	one, two := sem.Locker(1).Lock, sem.Locker(2).Lock
	chains := [][]lockFunc{
		{gate.Lock, two, mutex.Lock}, {mutex.Lock, one}, {one},
		{rw.RLock, gate.Lock, two, mutex.Lock}, {rw.RLock, mutex.Lock, one}, {rw.Lock, mutex.Lock},
	}
	return func(ctx context.Context, l *loop) {
		l.nest(ctx, ctx, chains[l.rand.IntN(len(chains))])
		l.searchDeadlocks(ctx, prefix)
	}, nil
}

// nest acquires the locks in order, each with the context of the previous hold, and releases them in reverse.
func (l *loop) nest(ctx, held context.Context, locks []lockFunc) {
	if len(locks) == 0 {
		l.pause(held, time.Millisecond, 900*time.Millisecond) // long enough for waiters to record their waits
		return
	}
	wait := longTimeout
	if l.oneIn(10) {
		wait = time.Duration(1 + l.rand.Int64N(int64(2*time.Second)))
	}
	waitCtx, cancel := context.WithTimeout(held, wait)
	defer cancel()
	defer context.AfterFunc(ctx, cancel)()
	hold, err := locks[0](waitCtx)
	if errors.Is(err, recipes.ErrDeadlock) {
		l.reportDeadlock(err)
		return
	}
	if err != nil {
		l.errorText(err)
		return
	}
	l.nest(ctx, hold.Context(), locks[1:])
	// An outer lock must not be released before this one, or two goroutines could be past the gate.
	_ = hold.Unlock(context.WithoutCancel(ctx))
}

// searchDeadlocks checks for a deadlock, and records how many nested waits there were.
func (l *loop) searchDeadlocks(ctx context.Context, prefix string) {
	ctx, cancel := context.WithTimeout(ctx, unlockTimeout)
	defer cancel()
	locks, listErr := l.client.Objects(ctx, recipes.Filter{Kinds: []recipes.Kind{recipes.KindLock}, Prefix: prefix})
	deadlocks, err := l.client.Deadlocks(ctx)
	for _, d := range deadlocks {
		l.reportDeadlock(d)
	}
	e := history.Event{Type: history.Searched}
	for _, lock := range locks {
		e.N += len(lock.NestedWaits())
	}
	if listErr == nil && err == nil {
		l.log.Add(e)
	}
}

func (l *loop) reportDeadlock(deadlock any) {
	l.log.Add(history.Event{Type: history.Violation, Name: "deadlock", Err: fmt.Sprintf("%s found a deadlock where none is possible: %v", l.config.Proc, deadlock)})
}
