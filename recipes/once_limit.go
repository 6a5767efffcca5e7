package recipes

import (
	"context"
	"fmt"
	"log/slog"
	"math"
	"time"

	"github.com/lockctl/lockctl/recipes/internal/hexrange"
)

// forcedSweepTime is how long a full Once sweeps before it refuses a key, and the least time between two such sweeps.
const forcedSweepTime = time.Second

// A recordCount is a count of the records that may still be in progress.
type recordCount struct {
	done chan struct{} // closed when n and err are set
	n    int
	err  error
}

// reserve returns ErrFull if there is no room for the caller's record.
func (p *onceStore) reserve(ctx context.Context, call *onceCall) error {
	if err := p.sweeper.announce(ctx, call.found.announced); err != nil {
		return err
	}
	if call.vacant.Version != 0 {
		return nil
	}
	n, ok, err := p.limit.reserve(ctx, p.maxKeys, p.awaitCount)
	if err != nil || ok {
		return err
	}
	return fmt.Errorf("%w: it has %s, and the limit is %d; retry when older results have expired, or raise OnceOptions.MaxKeys",
		ErrFull, pluralize(n, "result"), p.maxKeys)
}

// awaitCount returns the result of count. If ctx is done first, the next caller takes over, because a slow count would
// otherwise never finish.
func (p *onceStore) awaitCount(ctx context.Context) (int, error) {
	for {
		inherited := p.counting != nil
		if !inherited {
			p.counting = p.startCount(context.WithoutCancel(ctx))
		}
		c := p.counting
		select {
		case <-c.done:
		case <-ctx.Done():
			return 0, ctx.Err()
		}
		p.counting = nil
		if !inherited || c.err == nil && c.n < p.maxKeys { // an inherited refusal may be outdated
			return c.n, c.err
		}
	}
}

func (p *onceStore) startCount(ctx context.Context) *recordCount {
	c, client := &recordCount{done: make(chan struct{}), err: ErrClosed}, p.client
	if !client.spawn(func() {
		defer close(c.done)
		ctx, cancel := context.WithTimeout(ctx, sweepStepTimeout)
		defer cancel()
		defer context.AfterFunc(client.ctx, cancel)()
		c.n, c.err = p.count(ctx)
	}) {
		close(c.done)
	}
	return c
}

// estimate returns about how many records there are, and an upper bound. Both are exact near the limit.
func (p *onceStore) estimate(ctx context.Context) (n, bound int, err error) {
	count := p.counter(ctx)
	if n, bound, err = hexrange.Estimate(p.maxKeys, count); err != nil || bound < nearLimit(p.maxKeys) {
		return n, bound, err
	}
	n, err = count("", p.maxKeys)
	return n, n, err
}

// count returns an upper bound of the number of records. It sweeps a full Once first, and reports one that is nearly full.
func (p *onceStore) count(ctx context.Context) (int, error) {
	limit := p.maxKeys
	n, bound, err := p.estimate(ctx)
	swept := err == nil && n >= limit && p.sweeper.forced.Allow(forcedSweepTime)
	for start, before := time.Now(), math.MaxInt; swept && err == nil && limit <= n && n < before && time.Since(start) < forcedSweepTime; {
		before = n
		if _, err = p.sweeper.step(ctx, true); err == nil {
			n, err = p.counter(ctx)("", limit)
			bound = n
		}
	}
	if err == nil {
		err = p.sweeper.storeCount(ctx, n, swept && n >= limit)
	}
	if err == nil && n >= nearLimit(limit) && p.warnings.Allow(onceWarningInterval) {
		p.client.warn(ctx, slog.LevelWarn, "idempotency keys are near their limit",
			fmt.Errorf("once %q has %s, and refuses new keys at %d; raise OnceOptions.MaxKeys or lower Retention",
				p.name, pluralize(n, "result"), limit))
	}
	return bound, err
}
