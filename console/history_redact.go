package console

import (
	"context"
	"errors"
	"iter"

	"github.com/lockctl/lockctl/console/access"
	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/console/internal/redact"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

// historyFor returns the history as a user may read it. A handler that reads Options.Record directly must use a
// historyScope, and redact the result itself.
func (c *Console) historyFor(user principal) record.Source {
	if user.mayAll(access.SeeValues, "", "") {
		return c.opts.Record
	}
	return redactedHistory{c.opts.Record, user}
}

// A redactedHistory removes values and errors from the history. Its Stats contain neither.
type redactedHistory struct {
	record.Source
	user principal
}

// backend returns the console's name for the backend of a row.
func (r redactedHistory) backend(q record.Query, name string) string {
	if q.Backend != "" { // the row can have another name of the same backend
		name = q.Backend
	}
	return r.user.console.names.resolve(name)
}

// Holds implements record.Source.
func (r redactedHistory) Holds(ctx context.Context, q record.Query) iter.Seq2[record.Hold, error] {
	return func(yield func(record.Hold, error) bool) {
		for h, err := range r.Source.Holds(ctx, q) {
			if !r.user.may(access.SeeValues, r.backend(q, h.Backend), h.Name) {
				h.HoldRecord = redact.Hold(h.HoldRecord)
			}
			if !yield(h, err) {
				return
			}
		}
	}
}

// Acts implements record.Source. Omitted entries don't count toward the limit, so paging neither stops early nor
// reveals them.
func (r redactedHistory) Acts(ctx context.Context, q record.Query) iter.Seq2[record.Act, error] {
	return func(yield func(record.Act, error) bool) {
		left, all := q.Limit, q
		all.Limit = -1
		if left == 0 {
			left = record.DefaultLimit
		}
		for a, err := range r.Source.Acts(ctx, all) {
			if backend := r.backend(q, a.Backend); err == nil && !r.user.may(access.SeeValues, backend, a.Name) {
				if redact.IsLimiterKey(r.user.console.model, backend, recipes.Object{Kind: a.Kind, Name: a.Name}) {
					continue
				}
				a.Act = redact.Act(a.Act)
			}
			left--
			if !yield(a, err) || left == 0 {
				return
			}
		}
	}
}

// A historyScope restricts a query of many objects to those that a user may see.
type historyScope struct {
	backends []live.Backend
	recorded []string                        // their names in the database
	shown    map[string]string               // the console's name for each name in the database
	match    func(backend, name string) bool // takes a name from recorded; nil if the user may see everything
}

// newHistoryScope returns the scope for one backend, or for all if backend is "".
func (c *Console) newHistoryScope(user principal, backend string) (historyScope, error) {
	s := historyScope{shown: map[string]string{}}
	for _, b := range user.pages.Model.Backends() {
		if recorded := c.names.recorded(b.Name); backend == "" || b.Name == backend {
			s.backends, s.recorded, s.shown[recorded] = append(s.backends, b), append(s.recorded, recorded), b.Name
		}
	}
	if len(s.backends) == 0 { // a query would select all backends
		return s, errors.New("the backend does not exist")
	}
	if !user.mayAll(access.See, backend, "") {
		s.match = func(backend, name string) bool { return user.may(access.See, s.shown[backend], name) }
	}
	return s, nil
}
