package cli

import (
	"context"
	"iter"

	"github.com/lockctl/lockctl/internal/recordlist"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/record"
)

// serviceRecord is a record of what the service itself knows: who holds something and who waits, and what was before as far
// as it keeps that.
func (a *app) serviceRecord(ctx context.Context) (context.Context, *openRecord, error) {
	ctx, c, err := a.look(ctx, whileAnswering)
	if err != nil {
		return nil, nil, err
	}
	return ctx, &openRecord{source: ownRecord{c}, close: c.close}, nil
}

// An ownRecord is what the service of a connection knows. It implements record.Source.
type ownRecord struct{ *connection }

// Holds implements record.Source.
func (k ownRecord) Holds(ctx context.Context, q record.Query) iter.Seq2[record.Hold, error] {
	list, err := k.holds(ctx)
	if err != nil {
		return func(yield func(record.Hold, error) bool) { yield(record.Hold{}, err) }
	}
	return list.Holds(ctx, q)
}

// Stats implements record.Source.
func (k ownRecord) Stats(ctx context.Context, q record.Query) (record.Stats, error) {
	list, err := k.holds(ctx)
	if err != nil {
		return record.Stats{}, err
	}
	return list.Stats(ctx, q)
}

// Acts implements record.Source.
func (k ownRecord) Acts(ctx context.Context, q record.Query) iter.Seq2[record.Act, error] {
	list, err := &recordlist.List{}, error(nil)
	if k.client == nil {
		err = usageError("%s has no audit log of its own; specify a history database with --record or %s", k.backend.name(), recordVariable)
	} else {
		var acts []recipes.Act
		acts, err = k.client.Acts(ctx)
		for _, act := range acts {
			list.AllActs = append(list.AllActs, record.Act{Backend: k.backend.name(), Act: act})
		}
	}
	if err != nil {
		return func(yield func(record.Act, error) bool) { yield(record.Act{}, err) }
	}
	return list.Acts(ctx, q)
}

// holds reads all holds that the service knows, from the oldest that it keeps to the present.
func (k ownRecord) holds(ctx context.Context) (*recordlist.List, error) {
	oldest := recipes.Position{Position: driver.Position{Revision: 1}}
	list, places := &recordlist.List{}, map[holdKey]int{}
	for ev, err := range k.service.Follow(ctx, oldest) {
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
			list.AllHolds[at] = record.Hold{Backend: k.backend.name(), HoldRecord: ev.Hold}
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
