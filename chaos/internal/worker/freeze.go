package worker

import (
	"context"
	"strconv"
	"strings"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/history"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes"
)

// FreezePeriod is the interval between freezes. All workers freeze at the same time, so that the locks are mostly free.
const FreezePeriod = 20 * time.Second

// frozenFor is how long a freeze lasts after it has taken effect.
const frozenFor = 1500 * time.Millisecond

// freezeTarget returns a worker's own prefix of history.FrozenPrefix, so that no worker ends another's freeze. It is the
// same for all processes of the worker.
func freezeTarget(proc string) string {
	worker, _, _ := strings.Cut(proc, ".")
	n, _ := strconv.Atoi(strings.TrimPrefix(worker, "w"))
	if n >= len(history.FrozenPrefix) {
		return ""
	}
	return history.FrozenPrefix[:len(history.FrozenPrefix)-n] + "*"
}

// newFreezerAction returns the action of a Freezer. It always uses the real driver. A target other than
// history.FrozenPrefix is frozen as it is, so only one worker may have it.
func (p *Process) newFreezerAction(ctx context.Context, target string) (action, error) {
	if target == history.FrozenPrefix {
		target = freezeTarget(p.config.Proc)
	}
	client := p.client
	if p.config.Mutant != "" {
		var err error
		if client, err = p.dialer.Redial(ctx); err != nil {
			return nil, err
		}
		p.closers = append(p.closers, func(context.Context) error { return client.Close() })
	}
	return func(ctx context.Context, l *loop) {
		if target == "" { // there are more workers than prefixes
			<-ctx.Done()
			return
		}
		l.unfreeze(ctx, client, target) // an earlier process may have died during its freeze
		if retry.Sleep(ctx, FreezePeriod-l.log.Now()%FreezePeriod) == nil && !l.calm.Load() {
			l.freeze(ctx, client, target)
		}
	}, nil
}

// expiringFreeze is the duration of a freeze that is left to expire, including the time that it needs to take effect.
const expiringFreeze = 5500 * time.Millisecond

// freeze freezes the target, and waits until the freeze has been in effect for a while.
func (l *loop) freeze(ctx context.Context, client *recipes.Client, target string) {
	freezeCtx, cancel := context.WithTimeout(ctx, FreezePeriod/2)
	defer cancel()
	e, opts := history.Event{Type: history.Frozen, Name: target}, recipes.FreezeOptions{}
	if l.config.ExactClocks && l.oneIn(3) {
		e.Until, opts.Until = l.log.Now()+expiringFreeze-time.Millisecond, time.Now().Add(expiringFreeze) // the clocks are read at different times
	}
	if _, err := client.Freeze(freezeCtx, target, &opts); err != nil {
		l.errorText(err)
		return
	}
	l.log.Add(e)
	retry.Sleep(ctx, frozenFor)
}

// unfreeze retries until the worker's freeze has certainly ended.
func (l *loop) unfreeze(ctx context.Context, client *recipes.Client, target string) {
	l.log.Add(history.Event{Type: history.Unfreezing, Name: target})
	for ctx.Err() == nil {
		requestCtx, cancel := context.WithTimeout(ctx, unlockTimeout)
		_, err := client.Unfreeze(requestCtx, target, "")
		cancel()
		if err == nil {
			return
		}
		l.errorText(err)
		l.pause(ctx, 20*time.Millisecond, 100*time.Millisecond)
	}
}
