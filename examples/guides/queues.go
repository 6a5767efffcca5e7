package guides

import (
	"context"
	"errors"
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

func runWorker(ctx context.Context, emails *recipes.Queue[Email], send func(context.Context, Email) error) error {
	return emails.Work(ctx, func(ctx context.Context, item *recipes.Item[Email]) error {
		if item.Value.To == "" {
			return recipes.NoRetry(errors.New("the email has no recipient"))
		}
		return send(ctx, item.Value)
	}, &recipes.WorkOptions{Concurrency: 10, Timeout: time.Minute})
}
