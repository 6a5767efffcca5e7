package console

import (
	"cmp"
	"context"
	"iter"
	"maps"
	"sync"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

// A catchUp is the client that the history follows. The history resumes where it stopped, so only its feed has the holds that
// ended while no console was running. The judge receives those as well, without waiting for them to be written.
type catchUp struct {
	record.Follower
	backend string
	judge   *judge
	synced  chan struct{} // closed when the feed first reaches the present

	observed observer

	mu     sync.Mutex
	missed latestTerms // of the feed, until synced is closed
}

func newCatchUp(client record.Follower, backend string, j *judge) *catchUp {
	return &catchUp{Follower: client, backend: backend, judge: j, synced: make(chan struct{}), missed: latestTerms{}}
}

// Follow implements record.Follower.
func (c *catchUp) Follow(ctx context.Context, from recipes.Position) iter.Seq2[recipes.Event, error] {
	return func(yield func(recipes.Event, error) bool) {
		defer c.observed.stop()
		for event, err := range c.Follower.Follow(ctx, from) {
			if err == nil {
				c.observe(&event)
			}
			if !yield(event, err) {
				return
			}
		}
	}
}

func (c *catchUp) observe(e *recipes.Event) {
	c.observed.handle(e, c.judge.hub.now())
	if e.Type == recipes.EventHold && !e.Hold.Ended.Exact() {
		c.judge.rememberLoss(c.backend, e.Hold)
	}
	select {
	case <-c.synced:
		return
	default:
	}
	switch e.Type {
	case recipes.EventSynced:
		close(c.synced)
	case recipes.EventHold:
		c.mu.Lock()
		defer c.mu.Unlock()
		c.missed.add(e.Hold)
	}
}

// terms returns the terms that the feed has replayed so far.
func (c *catchUp) terms() latestTerms {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.missed)
}

// latestTerms has the latest term of each election, by name.
type latestTerms map[string]recipes.HoldRecord

// add ignores holds that are not terms. Of two reports of one term it keeps the first start and the first end.
func (t latestTerms) add(h recipes.HoldRecord) {
	known, ok := t[h.Name]
	switch {
	case h.Kind != recipes.KindElection || h.Granted.IsZero():
	case ok && known.ID == h.ID && known.Token == h.Token:
		if known.Ended.IsZero() {
			h.Granted = known.Granted
			t[h.Name] = h
		}
	case cmp.Or(h.Granted.At.Compare(known.Granted.At), cmp.Compare(h.Token, known.Token)) > 0:
		t[h.Name] = h
	}
}
