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
func (p *agePolicy) reserve(ctx context.Context, call *onceCall) error {
	if err := p.sweeper.announce(ctx, call.found.announced); err != nil {
		return err
	}
	if call.vacant.Version != 0 {
		return nil
	}
	n, ok, err := p.limit.reserve(ctx, p.ledger.maxKeys, p.awaitCount)
	if err != nil || ok {
		return err
	}
	return fmt.Errorf("%w: it has %s, and the limit is %d; retry when older results have expired, or raise OnceOptions.MaxKeys",
		ErrFull, pluralize(n, "result"), p.ledger.maxKeys)
}

// awaitCount returns the result of count. If ctx is done first, the next caller takes over, because a slow count would
// otherwise never finish.
func (p *agePolicy) awaitCount(ctx context.Context) (int, error) {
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
		if !inherited || c.err == nil && c.n < p.ledger.maxKeys { // an inherited refusal may be outdated
			return c.n, c.err
		}
	}
}

func (p *agePolicy) startCount(ctx context.Context) *recordCount {
	c, client := &recordCount{done: make(chan struct{}), err: ErrClosed}, p.ledger.client
	if !client.spawn(func() {
		defer close(c.done)
		ctx, cancel := context.WithTimeout(ctx, sweepStepTimeout)
		defer cancel()
		defer context.AfterFunc(client.ctx, cancel)()
		c.err = p.importOnce(ctx)
		if c.err == nil {
			c.n, c.err = p.count(ctx)
		}
	}) {
		close(c.done)
	}
	return c
}

// count returns the number of records, or an upper bound if that is well below the limit.
func (p *agePolicy) count(ctx context.Context) (int, error) {
	count, limit := p.records.counter(ctx), p.ledger.maxKeys
	nearlyFull := limit - limit/10
	if n, err := hexrange.UpperBound(limit, count); err != nil || n < nearlyFull {
		return n, err
	}
	n, err := count("", limit)
	if err == nil && n >= limit && p.sweeper.forced.Allow(forcedSweepTime) {
		for start, before := time.Now(), math.MaxInt; err == nil && limit <= n && n < before && time.Since(start) < forcedSweepTime; {
			before = n
			if _, err = p.sweeper.step(ctx, true); err == nil {
				n, err = count("", limit)
			}
		}
		if err == nil && n >= limit {
			err = p.sweeper.announceFull(ctx)
		}
	}
	if err == nil && n >= nearlyFull && p.warnings.Allow(onceWarningInterval) {
		p.ledger.client.warn(ctx, slog.LevelWarn, "idempotency keys are near their limit",
			fmt.Errorf("once %q has %s, and refuses new keys at %d; raise OnceOptions.MaxKeys or lower Retention",
				p.ledger.name, pluralize(n, "result"), limit))
	}
	return n, err
}
