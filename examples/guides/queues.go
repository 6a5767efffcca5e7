package guides

import (
	"context"
	"log"
	"time"

	"github.com/lockctl/lockctl/recipes"
)

// An Email is a work item. Queues store their items as JSON.
type Email struct {
	To      string `json:"to"`
	Subject string `json:"subject"`
}

func enqueueWelcome(ctx context.Context, client *recipes.Client) error {
	emails, err := recipes.NewQueue[Email](client, "emails", nil)
	if err != nil {
		return err
	}
	welcome := Email{To: "ann@example.org", Subject: "Welcome"}
	_, err = emails.Put(ctx, welcome, &recipes.PutOptions{ID: "welcome-ann"})
	return err
}

// runWorker processes items one at a time, until ctx is canceled.
func runWorker(ctx context.Context, emails *recipes.Queue[Email], send func(context.Context, Email) error) error {
	for {
		item, err := emails.Take(ctx)
		if err != nil {
			if ctx.Err() != nil || !recipes.Retryable(err) {
				return err
			}
			log.Printf("taking an email: %v", err)
			select {
			case <-ctx.Done():
			case <-time.After(time.Second):
			}
			continue
		}
		// The item's context is canceled before another worker can receive the item.
		if err = send(item.Context(), item.Value); err == nil {
			err = item.Ack(item.Context())
		} else {
			err = item.Fail(item.Context(), time.Minute, recipes.Failure{Error: err.Error()})
		}
		if err != nil {
			log.Printf("email %s may be delivered again: %v", item.ID(), err)
		}
	}
}
