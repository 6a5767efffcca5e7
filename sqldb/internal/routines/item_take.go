package routines

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/internal/dispatch"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes/driver"
)

// absencePeriod is how long a routine is assumed to stay missing. Each failed call puts an error into the server's log.
const absencePeriod = 10 * time.Minute

// An Optional routine exists only in later versions of the schema. The zero value assumes that it does.
type Optional struct{ missedAt atomic.Pointer[time.Time] }

func (o *Optional) present() bool {
	if o == nil {
		return false
	}
	missedAt := o.missedAt.Load()
	return missedAt == nil || time.Since(*missedAt) > absencePeriod
}

// TakeItems implements txstore.ItemOps. The result has a row "claim" for each item, with the claim's name, revision, ID and
// time, and the item's version and value.
//
// The routine "ack_and_take" also takes the list of "ack", and Take.UntilMicros. Its result has an additional row "applied" for
// each match, whose version is its index. Without that routine, TakeItems makes two calls.
func (o Items) TakeItems(ctx context.Context, t txstore.Take) (_ []txstore.TakenRows, completed []bool, err error) {
	args := []any{t.Session, int64(t.Lane), int64(t.Sequence), []byte(t.Queue), int64(t.Limit), t.Now.UnixMicro(), t.ID, nonNull(t.Value), t.Quiet}
	if len(t.Completions) > 0 && o.AckAndTake.present() {
		r, err := o.call(ctx, "ack_and_take", append(args, listClaims(t.Completions), t.UntilMicros())...)
		if !errors.Is(err, dispatch.ErrUnsupported) {
			completed = make([]bool, len(t.Completions))
			for _, row := range r.rows("applied") {
				completed[row.Version] = true
			}
			return r.taken(), completed, err
		}
		o.AckAndTake.missedAt.Store(new(time.Now()))
	}
	if len(t.Completions) > 0 {
		if completed, err = o.CompleteItems(ctx, t.Completions, t.Quiet); err != nil {
			return nil, nil, err
		}
	}
	r, err := o.call(ctx, "take", args...)
	return r.taken(), completed, err
}

func (r result) taken() (taken []txstore.TakenRows) {
	for _, row := range r.rows("claim") {
		row.Queue.Space = driver.SpaceClaim
		taken = append(taken, txstore.TakenRows{
			Claim: txstore.Row{Key: row.Key, Created: row.Created}, Item: txstore.Row{Version: row.Version, Value: row.Value},
		})
	}
	return taken
}
