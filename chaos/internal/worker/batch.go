package worker

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/history"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes"
)

const (
	// batchLocks is large enough that most of a burst's locks are free, and small enough that batches collide.
	batchLocks = 48
	// burstPeriod is the time between the instants at which the goroutines of all processes start together.
	burstPeriod = 1500 * time.Millisecond
)

// BatchLoop returns the workload whose requests share commits.
func BatchLoop() Loop { return Loop{Kind: history.Batch, Name: "batch/", Times: 6} }

// newBatchAction returns an action that acquires one lock or several at the same instant as the loop's other goroutines, so that
// their requests share commits.
func (p *Process) newBatchAction(prefix string) (action, error) {
	var mutexes []*recipes.Mutex
	var errs []error
	for i := range batchLocks {
		name := fmt.Sprint(prefix, i)
		if i%16 == 0 {
			name = history.FrozenPrefix + name
		}
		m, err := p.client.Mutex(name, nil)
		mutexes, errs = append(mutexes, m), append(errs, err)
	}
	return func(ctx context.Context, l *loop) {
		if retry.Sleep(ctx, burstPeriod-l.log.Now()%burstPeriod) != nil {
			return
		}
		l.via = ""
		if !l.oneIn(6) {
			m := mutexes[l.rand.IntN(batchLocks)]
			l.lock(ctx, history.Mutex, m.Name(), 0, m.Lock)
			return
		}
		l.via = history.ViaMulti
		locks := map[string]recipes.Locker[*recipes.Hold]{}
		for _, i := range l.rand.Perm(batchLocks)[:5] {
			locks[mutexes[i].Name()] = mutexes[i]
		}
		l.holdAll(ctx, locks)
	}, errors.Join(errs...)
}

// holdAll holds locks with a Multi. It records one operation for each.
func (l *loop) holdAll(ctx context.Context, locks map[string]recipes.Locker[*recipes.Hold]) {
	multi, _ := recipes.NewMulti(locks) // the names are valid
	names := slices.Sorted(maps.Keys(locks))
	first, waitCtx, cancel := l.begin(ctx, history.Event{Kind: history.Mutex, Name: names[0]})
	defer cancel()
	ops := []history.Event{first}
	for _, name := range names[1:] {
		op := first
		op.Name, op.Op = name, l.ops.Add(1)
		l.log.Add(op)
		ops = append(ops, op)
	}
	lock := multi.Lock
	if l.oneIn(4) {
		lock = multi.TryLock
	}
	hold, err := lock(waitCtx)
	if err != nil {
		for _, op := range ops {
			l.logFailure(ctx, op, err)
		}
		return
	}
	for i := range ops {
		ops[i].Token = hold.Tokens()[ops[i].Name]
		defer l.recordGrant(hold.Context(), ops[i])()
	}
	l.fencedWrite(hold.Context(), ops[l.rand.IntN(len(ops))])
	l.releaseAll(ops, hold.Unlock)
}
