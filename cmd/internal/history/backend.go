package history

import (
	"context"
	"iter"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/internal/history/recordlist"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/record"
)

// A backendSource is a record.Source that reports a backend's current holders and waiters, and whatever history the
// store retains.
type backendSource struct {
	*backend.Conn
	truncated *bool // see Source.Truncated
}

// Holds implements record.Source.
func (s backendSource) Holds(ctx context.Context, q record.Query) iter.Seq2[record.Hold, error] {
	list, err := s.holds(ctx)
	if err != nil {
		return errorSeq[record.Hold](err)
	}
	return list.Holds(ctx, q)
}

// Stats implements record.Source.
func (s backendSource) Stats(ctx context.Context, q record.Query) (record.Stats, error) {
	list, err := s.holds(ctx)
	if err != nil {
		return record.Stats{}, err
	}
	return list.Stats(ctx, q)
}

// Acts implements record.Source.
func (s backendSource) Acts(ctx context.Context, q record.Query) iter.Seq2[record.Act, error] {
	if !s.Backend.Supports(backend.AuditLog) {
		return errorSeq[record.Act](cmdutil.UsageErrorf(
			"%s has no audit log of its own; specify a history database with --record or %s", s.Backend.Name(), EnvVar))
	}
	acts, err := s.Recipes.Acts(ctx)
	if err != nil {
		return errorSeq[record.Act](err)
	}
	list := &recordlist.List{}
	for _, act := range acts {
		list.AuditEntries = append(list.AuditEntries, record.Act{Backend: s.Backend.Address(), Act: act})
	}
	return list.Acts(ctx, q)
}

// holds reads all holds that the backend retains, from the oldest to the present.
func (s backendSource) holds(ctx context.Context) (*recordlist.List, error) {
	oldest := recipes.Position{Position: driver.Position{Revision: 1}}
	list, indexes := &recordlist.List{}, map[holdKey]int{}
	for ev, err := range s.Client.Follow(ctx, oldest) {
		switch {
		case err != nil:
			return nil, err
		case ev.Type == recipes.EventBegun && ev.Position.Revision > oldest.Revision:
			*s.truncated = true
		case ev.Type == recipes.EventHold:
			key := holdKey{ev.Hold.Kind.Family(), ev.Hold.Name, ev.Hold.Part, ev.Hold.ID, ev.Hold.Token}
			i, ok := indexes[key]
			if !ok {
				i = len(list.AllHolds)
				indexes[key], list.AllHolds = i, append(list.AllHolds, record.Hold{})
			}
			list.AllHolds[i] = record.Hold{Backend: s.Backend.Address(), HoldRecord: ev.Hold}
		case ev.Type == recipes.EventReached && !ev.Position.At.IsZero(): // At is zero while history is being replayed
			return list, nil
		}
	}
	return nil, ctx.Err()
}

// A holdKey identifies a hold within a backend.
type holdKey struct {
	family         recipes.Kind
	name, part, id string
	token          uint64
}

// errorSeq returns a sequence that yields only err.
func errorSeq[T any](err error) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) { yield(*new(T), err) }
}
