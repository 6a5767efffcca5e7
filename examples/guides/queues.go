package guides

import (
	"context"
	"database/sql"
	"errors"
	"time"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb"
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

func signUp(ctx context.Context, db *sql.DB, emails *recipes.Queue[Email], address string) error {
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback() }()
	if _, err := tx.ExecContext(ctx, "INSERT INTO users (email) VALUES ($1)", address); err != nil {
		return err
	}
	welcome := recipes.PutItem[Email]{Value: Email{To: address, Subject: "Welcome"}}
	if _, err := sqldb.Enqueue(ctx, tx, emails, welcome); err != nil {
		return err
	}
	return tx.Commit()
}

func runWorker(ctx context.Context, emails *recipes.Queue[Email], send func(context.Context, Email) error) error {
	return emails.Work(ctx, func(ctx context.Context, item *recipes.Item[Email]) error {
		if item.Value.To == "" {
			return recipes.NoRetry(errors.New("the email has no recipient"))
		}
		return send(ctx, item.Value)
	}, &recipes.WorkOptions{Concurrency: 10, Timeout: time.Minute})
}
