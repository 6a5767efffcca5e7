package console

import (
	"context"
	"time"

	"github.com/lockctl/lockctl/console/access"
	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/console/internal/redact"
	"github.com/lockctl/lockctl/recipes"
)

// queueReadTimeout limits how long the API waits for the items of one queue.
const queueReadTimeout = 20 * time.Second

// withAllItems adds the items that the model omits from a large queue. Programs rely on the API's list, so it is complete
// for any queue within the default limit of earlier releases. If the read fails, the summary is marked as stale.
func (p principal) withAllItems(ctx context.Context, row *live.Snapshot) *live.Snapshot {
	if s, _ := row.Object.State.(recipes.QueueState); s.Omitted == nil || s.Total() > recipes.DefaultMaxItems || row.Stale {
		return row
	}
	full := &live.Snapshot{Backend: row.Backend, Object: row.Object, Stale: true}
	ctx, cancel := context.WithTimeout(ctx, queueReadTimeout)
	defer cancel()
	select {
	case p.console.queueReads <- struct{}{}:
		defer func() { <-p.console.queueReads }()
	case <-ctx.Done():
		return full
	}
	filter := recipes.Filter{Kinds: []recipes.Kind{recipes.KindQueue}, Name: row.Object.Name, SummarizeAbove: recipes.DefaultMaxItems}
	for change, err := range p.console.backends[row.Backend.Name].Client.Watch(ctx, filter) {
		if err != nil || change.Kind != recipes.ObjectChanged {
			break
		}
		full.Object, full.Stale = change.Object, false
	}
	if !p.may(access.SeeValues, row.Backend.Name, row.Object.Name) {
		full.Object = redact.Object(full.Object)
	}
	return full
}
