package operate

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/when"
	"github.com/lockctl/lockctl/recipes"
)

const (
	itemTimeout = 5 * time.Second // for one item
	together    = 32              // items that Sweep is at, at one time
)

type queue = recipes.Queue[json.RawMessage]

func (c *Client) queue(name string) (*queue, error) {
	if err := c.needRecipes("work queues"); err != nil {
		return nil, err
	}
	return recipes.NewQueue[json.RawMessage](c.Recipes, name, nil)
}

// settle is what is done with an item: handed out again for ActRequeue, else removed.
func settle(q *queue, do recipes.Action) func(ctx context.Context, id string) error {
	if do == recipes.ActRequeue {
		return q.Revive
	}
	return q.Remove
}

// Items applies an action to the given items of a work queue, one at a time. [recipes.ActRequeue] requeues
// dead letters, and [recipes.ActRemove] removes unclaimed items. Items stops at the first error and returns
// the number of items that it changed.
func (c *Client) Items(ctx context.Context, name string, do recipes.Action, ids []string, reason string) (done int, err error) {
	q, err := c.queue(name)
	if err != nil {
		return 0, err
	}
	defer func() { c.noteItems(ctx, name, do, ids[:done], reason) }()
	for ; done < len(ids) && err == nil; done++ {
		asking, cancel := context.WithTimeout(ctx, itemTimeout)
		err = settle(q, do)(asking, ids[done])
		cancel()
		if err != nil {
			return done, err
		}
	}
	return done, nil
}

// Sweep is like [Client.Items], but processes many items concurrently and skips those whose state has
// changed, for example because another process is handling them. It stops when ctx is done or at the first
// error other than such a conflict. It returns the numbers of items changed and skipped.
func (c *Client) Sweep(ctx context.Context, name string, do recipes.Action, ids []string, reason string) (done, passed int, err error) {
	q, err := c.queue(name)
	if err != nil {
		return 0, 0, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var mu sync.Mutex
	var settled []string
	next := 0
	take := func() (id string, ok bool) {
		mu.Lock()
		defer mu.Unlock()
		if next == len(ids) || ctx.Err() != nil {
			return "", false
		}
		next++
		return ids[next-1], true
	}
	tell := func(id string, result error) {
		mu.Lock()
		defer mu.Unlock()
		switch {
		case result == nil:
			settled = append(settled, id)
		case errors.Is(result, recipes.ErrConflict):
			passed++
		case err == nil:
			err = result
			cancel()
		}
	}
	var working sync.WaitGroup
	for range min(together, len(ids)) {
		working.Go(func() {
			for id, ok := take(); ok; id, ok = take() {
				tell(id, settle(q, do)(ctx, id))
			}
		})
	}
	working.Wait()
	if err == nil && next < len(ids) {
		err = ctx.Err()
	}
	c.noteItems(ctx, name, do, settled, reason)
	return len(settled), passed, err
}

func (c *Client) noteItems(ctx context.Context, name string, do recipes.Action, ids []string, reason string) {
	if len(ids) > 0 {
		c.Note(ctx, recipes.Act{Do: do, Kind: recipes.KindQueue, Name: name, Part: someOf(ids), Reason: reason})
	}
}

// someOf names what there can be a lot of.
func someOf(ids []string) string {
	const shown = 5
	if len(ids) <= shown {
		return strings.Join(ids, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(ids[:shown], ", "), len(ids)-shown)
}

// Pause stops a work queue from delivering items; see [recipes.Queue.Pause].
func (c *Client) Pause(ctx context.Context, name string, o recipes.PauseOptions) error {
	q, err := c.queue(name)
	if err != nil {
		return err
	}
	if err := q.Pause(ctx, &o); err != nil {
		return err
	}
	act := recipes.Act{Do: recipes.ActPause, Kind: recipes.KindQueue, Name: name, Reason: o.Reason}
	if o.For > 0 {
		act.After = "for " + when.Text(o.For.Round(time.Second))
	}
	c.Note(ctx, act)
	return nil
}

// Resume resumes a paused work queue. It returns the pause that it ended, or nil if the queue was not paused.
func (c *Client) Resume(ctx context.Context, name, reason string) (*recipes.QueuePause, error) {
	q, err := c.queue(name)
	if err != nil {
		return nil, err
	}
	pause, err := q.Paused(ctx)
	if err == nil {
		err = q.Resume(ctx)
	}
	if err == nil && pause != nil {
		c.Note(ctx, recipes.Act{Do: recipes.ActResume, Kind: recipes.KindQueue, Name: name, Before: pause.String(), Reason: reason})
	}
	return pause, err
}
