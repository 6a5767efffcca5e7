package routines

import (
	"context"
	"database/sql"

	"github.com/lockctl/lockctl/internal/text/oneline"
)

// A Client is a *recipes.Client or a *recipes.LeaseClient.
type Client interface {
	Prepare(ctx context.Context, setup func(context.Context) error) error
}

// Dial returns a client that owns db, after connect has sent the first requests. It closes db on failure. newClient must send
// no requests.
func Dial[C Client](ctx context.Context, db *sql.DB, newClient func() (C, error), connect func(context.Context) error) (none C, err error) {
	client, err := newClient()
	if err != nil {
		return none, oneline.Join(err, db.Close())
	}
	if err := client.Prepare(ctx, connect); err != nil {
		return none, err
	}
	return client, nil
}
