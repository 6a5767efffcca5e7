package backend

import (
	"context"
	"errors"
	"time"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
)

// maxRedialInterval is the longest delay between two checks for a database's tables. Each check opens a connection.
const maxRedialInterval = 20 * time.Second

// KeepReading calls read, which runs until its context is canceled. If c was opened without a database's tables, KeepReading
// cancels that call once they exist, and calls read again with a new connection.
func (c *Conn) KeepReading(ctx context.Context, read func(context.Context, *Conn) error) error {
	if c.redial == nil {
		return read(ctx, c)
	}
	var full *Conn
	untilCreated, cancel := context.WithCancel(ctx)
	defer cancel()
	stop := cmdutil.Go(ctx, func(ctx context.Context) {
		backoff := retry.Backoff{Initial: time.Second, Max: maxRedialInterval}
		for full == nil && retry.Sleep(ctx, backoff.Next()) == nil {
			full, _ = c.redial(ctx) // read reports outages
		}
		cancel()
	})
	err := read(untilCreated, c)
	stop()
	if full == nil {
		return err
	}
	defer full.Client.Close()
	if ctx.Err() != nil || err != nil && !errors.Is(err, context.Canceled) {
		return err
	}
	return read(ctx, full)
}
