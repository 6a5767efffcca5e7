package recipes

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/internal/throttle"
)

// recentResult is the age below which the eviction of a result causes a warning.
const recentResult = 24 * time.Hour

// A countPolicy retains the newest results in the ledger. It also honors the records of an agePolicy.
type countPolicy struct {
	ledger   *onceLedger
	records  onceRecords
	warnings throttle.Cooldown
}

func (p *countPolicy) peek(ctx context.Context, call *onceCall) (*onceRecord, error) {
	value, found, view, err := p.ledger.peek(ctx, call.key)
	call.unlocked = view
	if !found {
		return nil, err
	}
	return &onceRecord{Value: value}, nil
}

func (p *countPolicy) checks(string) []driver.Queue { return nil }

func (p *countPolicy) admit(ctx context.Context, call *onceCall) (*onceRecord, error) {
	value, found, err := p.ledger.lookup(ctx, call)
	if found {
		return &onceRecord{Value: value}, nil
	}
	if err != nil || len(p.records.name) > maxRecordsName {
		return nil, err
	}
	r, err := p.records.lookup(ctx, call)
	if errors.Is(err, ErrDenied) { // permissions that predate records must keep working
		err = nil
	}
	return r, err
}

func (p *countPolicy) record(ctx context.Context, call *onceCall, r onceRecord) (_ *onceRecord, err error) {
	if r.Problem == "" { // the ledger can store only values
		r.Value, err = p.ledger.record(ctx, call, r.Value)
	}
	return &r, err
}

func (p *countPolicy) replace(ctx context.Context, old *onceView, added, next onceResults) error {
	if err := p.ledger.results.swap(ctx, old, next); err != nil {
		return err
	}
	var newest int64
	for _, r := range old.evicted(added, next) {
		newest = max(newest, r.At)
	}
	if age := time.Since(time.Unix(newest, 0)); age < recentResult && p.warnings.Allow(onceWarningInterval) {
		p.ledger.client.warn(ctx, slog.LevelWarn, "idempotency result evicted early",
			fmt.Errorf("once %q: evicted a result after only %v, so a retry would run its operation again; "+
				"set OnceOptions.Retention to keep results by age", p.ledger.name, max(age.Truncate(time.Second), time.Second)))
	}
	return nil
}

func (p *countPolicy) close(context.Context) error { return nil }
