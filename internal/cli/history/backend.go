package history

import (
	"context"
	"iter"

	"github.com/lockctl/lockctl/internal/cli/backend"
	"github.com/lockctl/lockctl/internal/cli/cmdutil"
	"github.com/lockctl/lockctl/internal/recordlist"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/record"
)

// A backendSource is a record.Source that reports a backend's current holders and waiters, and as much of its past as
// the store retains.
type backendSource struct{ *backend.Conn }

// Holds implements record.Source.
func (k backendSource) Holds(ctx context.Context, q record.Query) iter.Seq2[record.Hold, error] {
	list, err := k.holds(ctx)
	if err != nil {
		return func(yield func(record.Hold, error) bool) { yield(record.Hold{}, err) }
	}
	return list.Holds(ctx, q)
}

// Stats implements record.Source.
func (k backendSource) Stats(ctx context.Context, q record.Query) (record.Stats, error) {
	list, err := k.holds(ctx)
	if err != nil {
		return record.Stats{}, err
	}
	return list.Stats(ctx, q)
}

// Acts implements record.Source.
func (k backendSource) Acts(ctx context.Context, q record.Query) iter.Seq2[record.Act, error] {
	list, err := &recordlist.List{}, error(nil)
	if !k.Backend.Supports(backend.AuditLog) {
		err = cmdutil.UsageErrorf("%s has no audit log of its own; specify a history database with --record or %s", k.Backend.Name(), EnvVar)
	} else {
		var acts []recipes.Act
		acts, err = k.Recipes.Acts(ctx)
		for _, act := range acts {
			list.AllActs = append(list.AllActs, record.Act{Backend: k.Backend.Name(), Act: act})
		}
	}
	if err != nil {
		return func(yield func(record.Act, error) bool) { yield(record.Act{}, err) }
	}
	return list.Acts(ctx, q)
}

// holds reads all holds that the service knows, from the oldest that it keeps to the present.
func (k backendSource) holds(ctx context.Context) (*recordlist.List, error) {
	oldest := recipes.Position{Position: driver.Position{Revision: 1}}
	list, places := &recordlist.List{}, map[holdKey]int{}
	for ev, err := range k.Client.Follow(ctx, oldest) {
		switch {
		case err != nil:
			return nil, err
		case ev.Type == recipes.EventHold:
			key := holdKey{ev.Hold.Kind.Family(), ev.Hold.Name, ev.Hold.Part, ev.Hold.ID, ev.Hold.Token}
			at, ok := places[key]
			if !ok {
				at = len(list.AllHolds)
				places[key], list.AllHolds = at, append(list.AllHolds, record.Hold{})
			}
			list.AllHolds[at] = record.Hold{Backend: k.Backend.Name(), HoldRecord: ev.Hold}
		case ev.Type == recipes.EventReached && !ev.Position.At.IsZero(): // or it is still telling of the past
			return list, nil
		}
	}
	return nil, ctx.Err()
}

// A holdKey names a hold of a service.
type holdKey struct {
	family         recipes.Kind
	name, part, id string
	token          uint64
}
