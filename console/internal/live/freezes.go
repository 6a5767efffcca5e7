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
			if err != nil && !errors.Is(err, recipes.ErrConflict) { // locks ignore malformed freezes too
				w.setFreezes(nil)
				return err
			}
			w.ApplyFreezes(freezes)
		}
		return nil
	})
}

// ApplyFreezes stores the backend's active freezes.
func (w *Watcher) ApplyFreezes(freezes []recipes.Freeze) { w.setFreezes(&freezes) }

func (w *Watcher) setFreezes(freezes *[]recipes.Freeze) {
	w.model.mu.Lock()
	defer w.model.mu.Unlock()
	if old := w.backend.status.freezes; old == freezes || old != nil && freezes != nil && slices.Equal(*old, *freezes) {
		return
	}
	w.backend.status.freezes = freezes
	w.model.statusChanged()
}
