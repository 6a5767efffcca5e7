package operate

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/parallel"
	"github.com/lockctl/lockctl/internal/input/parse"
	"github.com/lockctl/lockctl/recipes"
)

const (
	itemTimeout      = 5 * time.Second // per item
	sweepConcurrency = 32              // items that Sweep processes at once
)

type queue = recipes.Queue[json.RawMessage]

// openQueue is not a method, because every package that uses Client would then compile the generic queue.
func openQueue(c *Client, name string) (*queue, error) {
	if err := c.requireRecipes("work queues"); err != nil {
		return nil, err
	}
	return recipes.NewQueue[json.RawMessage](c.Recipes, name, nil)
}

// itemAction returns the function that requeues an item for ActRequeue, or removes it for any other action.
func itemAction(q *queue, do recipes.Action) func(ctx context.Context, id string, match func(recipes.ItemInfo) bool) error {
	if do == recipes.ActRequeue {
		return q.ReviveFunc
	}
	return q.RemoveFunc
}

// Items applies an action to the given items of a work queue, one at a time. [recipes.ActRequeue] requeues
// dead letters, and [recipes.ActRemove] removes unclaimed items. Items stops at the first error and returns
// the number of items that it changed.
func (c *Client) Items(ctx context.Context, name string, do recipes.Action, ids []string, reason string) (done int, err error) {
	return c.ItemsFunc(ctx, name, do, ids, nil, reason)
}

// ItemsFunc is like [Client.Items], but stops with [recipes.ErrConflict] at an item for which match reports false. The check
// is atomic with the change; see [recipes.Queue.RemoveFunc].
func (c *Client) ItemsFunc(
	ctx context.Context, name string, do recipes.Action, ids []string, match func(recipes.ItemInfo) bool, reason string,
) (done int, err error) {
	q, err := openQueue(c, name)
	if err != nil {
		return 0, err
	}
	defer func() { c.auditItems(ctx, name, do, ids[:done], reason) }()
	for ; done < len(ids) && err == nil; done++ {
		itemCtx, cancel := context.WithTimeout(ctx, itemTimeout)
		err = itemAction(q, do)(itemCtx, ids[done], match)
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
func (c *Client) Sweep(ctx context.Context, name string, do recipes.Action, ids []string, reason string) (done, skipped int, err error) {
	return c.SweepFunc(ctx, name, do, ids, nil, reason)
}

// SweepFunc is like [Client.Sweep], but also skips the items for which match reports false. The check is atomic with the
// change; see [recipes.Queue.RemoveFunc]. SweepFunc calls match concurrently.
func (c *Client) SweepFunc(
	ctx context.Context, name string, do recipes.Action, ids []string, match func(recipes.ItemInfo) bool, reason string,
) (done, skipped int, err error) {
	q, err := openQueue(c, name)
	if err != nil {
		return 0, 0, err
	}
	var mu sync.Mutex
	var changed []string
	err = parallel.For(ctx, len(ids), sweepConcurrency, func(ctx context.Context, i int) error {
		err := itemAction(q, do)(ctx, ids[i], match)
		mu.Lock()
		defer mu.Unlock()
		switch {
		case err == nil:
			changed = append(changed, ids[i])
		case errors.Is(err, recipes.ErrConflict):
			skipped++
		default:
			return err
		}
		return nil
	})
	c.auditItems(ctx, name, do, changed, reason)
	return len(changed), skipped, err
}

func (c *Client) auditItems(ctx context.Context, name string, do recipes.Action, ids []string, reason string) {
	if len(ids) > 0 {
		c.Note(ctx, recipes.Act{Do: do, Kind: recipes.KindQueue, Name: name, Part: summarizeIDs(ids), Reason: reason})
	}
}

// summarizeIDs lists the first few IDs and counts the rest.
func summarizeIDs(ids []string) string {
	const shown = 5
	if len(ids) <= shown {
		return strings.Join(ids, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(ids[:shown], ", "), len(ids)-shown)
}

// Pause stops a work queue from delivering items; see [recipes.Queue.Pause].
func (c *Client) Pause(ctx context.Context, name string, o recipes.PauseOptions) error {
	q, err := openQueue(c, name)
	if err != nil {
		return err
	}
	if err := q.Pause(ctx, &o); err != nil {
		return err
	}
	act := recipes.Act{Do: recipes.ActPause, Kind: recipes.KindQueue, Name: name, Reason: o.Reason}
	if o.For > 0 {
		act.After = "for " + parse.FormatDuration(o.For.Round(time.Second))
	}
	c.Note(ctx, act)
	return nil
}

// Resume resumes a paused work queue. It returns the pause that it ended, or nil if the queue was not paused.
func (c *Client) Resume(ctx context.Context, name, reason string) (*recipes.QueuePause, error) {
	q, err := openQueue(c, name)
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
