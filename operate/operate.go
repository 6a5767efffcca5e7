// Package operate implements operator actions, such as breaking a lock, requeuing dead letters or changing a
// limit. Each action adds an entry to the audit log that records who performed it and why.
//
//	c := operate.New(client)
//	err := c.Pause(ctx, "emails", recipes.PauseOptions{For: time.Hour, Reason: "new mail server"})
//
// Methods return the errors of the underlying packages. A [Client] starts no background goroutines and keeps
// no state of its own.
package operate

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/lockctl/lockctl/recipes"
)

// auditTimeout limits the time to write an audit entry.
const auditTimeout = 5 * time.Second

// A Service is a client for any kind of backend. [*recipes.Client] implements it, as do [*recipes.LeaseClient]
// and [*recipes.UnfencedClient], which support only locks.
type Service interface {
	Engine() string
	Owner() recipes.Owner
	Inspect(ctx context.Context, name string) (recipes.Object, error)
	Close() error
}

// A Client performs operator actions on one backend. All methods except [Client.Break] require a
// [*recipes.Client], and return [recipes.ErrInvalid] with a lease client.
type Client struct {
	Service
	// Recipes is Service as a *recipes.Client, or nil if it is a lease client.
	Recipes *recipes.Client
	// Keep, if not nil, is called to record that a lock was broken by a lease client, which has no audit log
	// of its own.
	Keep func(ctx context.Context, act recipes.Act, broken recipes.HoldRecord) error
	// Unnoted is called with the error when an action succeeded but its audit entry could not be written. If it
	// is nil, the error is reported as described for [recipes.Trace].Warned.
	Unnoted func(error)
	// Silent suppresses the audit entries that this package writes. Use it for automated changes. It does not
	// affect the entries that recipes.Client itself writes for Break and Ask.
	Silent bool
}

// New returns a Client for s. Closing the Client closes s.
func New(s Service) *Client {
	c := &Client{Service: s}
	c.Recipes, _ = s.(*recipes.Client)
	return c
}

// requireRecipes returns recipes.ErrInvalid if Service is a lease client.
func (c *Client) requireRecipes(feature string) error {
	if c.Recipes != nil {
		return nil
	}
	return &recipes.InvalidError{
		Field:   "backend",
		Problem: fmt.Sprintf("has a lease client, which does not support %s; use etcd, ZooKeeper, or Dial on a SQL database or Redis", feature),
	}
}

// Note adds an entry to the audit log, even if ctx is canceled. It reports a failure to [Client.Unnoted].
func (c *Client) Note(ctx context.Context, act recipes.Act) {
	c.audit(ctx, func(ctx context.Context) error {
		if err := c.requireRecipes("an audit log"); err != nil {
			return err
		}
		return c.Recipes.NoteAct(ctx, act)
	})
}

func (c *Client) audit(ctx context.Context, write func(context.Context) error) {
	if c.Silent {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), auditTimeout)
	defer cancel()
	switch err := write(ctx); {
	case err == nil:
	case c.Unnoted != nil:
		c.Unnoted(err)
	case c.Recipes != nil:
		c.Recipes.Warn(ctx, &recipes.Warning{Level: slog.LevelWarn, Message: "cannot write an audit entry", Err: err})
	default:
		slog.WarnContext(ctx, "lockctl: cannot write an audit entry", "error", err)
	}
}
