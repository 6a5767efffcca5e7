package live

import (
	"context"
	"errors"
	"iter"
	"slices"
	"time"

	"github.com/lockctl/lockctl/recipes"
)

// ActiveFreezes returns the backend's freezes that have not expired. ok is false if they are unknown.
func (b Backend) ActiveFreezes(now time.Time) (active []recipes.Freeze, ok bool) {
	if b.freezes == nil {
		return nil, false
	}
	return slices.DeleteFunc(slices.Clone(*b.freezes), func(f recipes.Freeze) bool { return !f.Until.IsZero() && !f.Until.After(now) }), true
}

// FreezeOf returns a freeze that covers an object, or nil. The object gets a new snapshot when it is frozen or unfrozen.
func (b Backend) FreezeOf(o recipes.Object) *recipes.Freeze {
	if b.freezes != nil {
		if i := slices.IndexFunc(*b.freezes, func(f recipes.Freeze) bool { return f.CoversObject(o) }); i >= 0 {
			return &(*b.freezes)[i]
		}
	}
	return nil
}

// watchFreezes keeps the freezes in the backend's status up to date, if the backend can have any.
func (w *Watcher) watchFreezes(ctx context.Context, client Client) {
	store, ok := client.(interface {
		WatchFreezes(context.Context) iter.Seq2[[]recipes.Freeze, error]
	})
	if !ok {
		w.ApplyFreezes(nil)
		return
	}
	resubscribe(ctx, func(ctx context.Context) error {
		for freezes, err := range store.WatchFreezes(ctx) {
			switch {
			case err == nil:
				w.ApplyFreezes(freezes)
			case errors.Is(err, recipes.ErrConflict): // its message can name a target that a user may not see
				w.setFreezes(&freezes, `a stored freeze is malformed; "lockctl freeze --list" shows how to repair it`)
			default:
				w.setFreezes(nil, "")
				return err
			}
		}
		return nil
	})
}

// ApplyFreezes stores the backend's active freezes.
func (w *Watcher) ApplyFreezes(freezes []recipes.Freeze) { w.setFreezes(&freezes, "") }

func (w *Watcher) setFreezes(freezes *[]recipes.Freeze, malformed string) {
	w.model.mu.Lock()
	defer w.model.mu.Unlock()
	status := &w.backend.status
	if old := status.freezes; status.MalformedFreeze == malformed && (old == freezes || old != nil && freezes != nil && slices.Equal(*old, *freezes)) {
		return
	}
	status.freezes, status.MalformedFreeze = freezes, malformed
	w.model.statusChanged()
	var changed []string
	for key, slot := range w.model.log.slots {
		if s := slot.snapshot; s.Backend.Name == status.Name && (s.Backend.FreezeOf(s.Object) == nil) != (status.FreezeOf(s.Object) == nil) {
			changed = append(changed, key)
		}
	}
	w.model.republish(changed)
}
