// Package recordlist is an in-memory record.Source, for the history that a backend itself still retains.
package recordlist

import (
	"cmp"
	"context"
	"iter"
	"slices"
	"strings"

	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

// A List is a record.Source. It must not be modified during a query.
type List struct {
	AllHolds     []record.Hold
	AuditEntries []record.Act
}

var _ record.Source = (*List)(nil)

// Holds implements record.Source.
func (l *List) Holds(ctx context.Context, q record.Query) iter.Seq2[record.Hold, error] {
	found := l.findHolds(q)
	slices.SortStableFunc(found, func(a, b record.Hold) int {
		return cmp.Or(statejson.Earliest(b.HoldRecord).Compare(statejson.Earliest(a.HoldRecord)), cmp.Compare(b.Token, a.Token), cmp.Compare(a.ID, b.ID))
	})
	return limitResults(ctx, found, q.Limit)
}

// Acts implements record.Source.
func (l *List) Acts(ctx context.Context, q record.Query) iter.Seq2[record.Act, error] {
	var found []record.Act
	for _, a := range l.AuditEntries {
		if len(q.Actions) > 0 && !slices.Contains(q.Actions, a.Do) {
			continue
		}
		if matches(q, a.Backend, a.Kind, a.Name, a.By.User) && !a.At.Before(q.Since) && (q.Until.IsZero() || !a.At.After(q.Until)) {
			found = append(found, a)
		}
	}
	slices.SortStableFunc(found, func(a, b record.Act) int { return b.At.Compare(a.At) })
	return limitResults(ctx, found, q.Limit)
}

func (l *List) findHolds(q record.Query) []record.Hold {
	var found []record.Hold
	for _, h := range l.AllHolds {
		endedBefore := !h.Ended.IsZero() && h.Ended.At.Before(q.Since)
		if matches(q, h.Backend, h.Kind, h.Name, h.Owner.User) && !endedBefore && (q.Until.IsZero() || !statejson.Earliest(h.HoldRecord).After(q.Until)) {
			found = append(found, h)
		}
	}
	return found
}

// matches reports whether a hold or an audit entry passes all of q's filters except for the time range.
func matches(q record.Query, backend string, kind recipes.Kind, name, user string) bool {
	return (q.Name == "" || name == q.Name) && strings.HasPrefix(name, q.Prefix) &&
		(q.Backend == "" || backend == q.Backend) && (q.User == "" || user == q.User) &&
		(len(q.Kinds) == 0 || slices.Contains(q.Kinds, kind) || slices.Contains(q.Kinds, kind.Family()))
}

// limitResults yields up to limit items. A limit of 0 means record.DefaultLimit, and a negative limit means all items.
func limitResults[T any](ctx context.Context, all []T, limit int) iter.Seq2[T, error] {
	if limit == 0 {
		limit = record.DefaultLimit
	}
	if limit > 0 {
		all = all[:min(limit, len(all))]
	}
	return func(yield func(T, error) bool) {
		for _, item := range all {
			if err := ctx.Err(); err != nil {
				yield(item, err)
				return
			}
			if !yield(item, nil) {
				return
			}
		}
	}
}

// Stats implements record.Source.
func (l *List) Stats(_ context.Context, q record.Query) (record.Stats, error) {
	return record.Sum(l.findHolds(q)), nil
}
