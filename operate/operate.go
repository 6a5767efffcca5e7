// Package operate does what people do to objects by hand: break a lock, requeue dead letters, change a limit. Each
// operation notes who did it and why, for those who look back.
//
//	c := operate.New(client)
//	err := c.Pause(ctx, "mails", recipes.PauseOptions{For: time.Hour, Reason: "new mail server"})
//
// Errors are those of the packages that do it. A Client has no goroutines and no state of its own.
package operate

import (
	"context"
	"fmt"
	"time"

	"github.com/lockctl/lockctl/recipes"
)

// noteTimeout bounds the time in which an act is noted.
const noteTimeout = 5 * time.Second

// A Service is a client of any backend: a *recipes.Client, or a *recipes.LeaseClient or *recipes.UnfencedClient, which have
// locks only.
type Service interface {
	Engine() string
	Owner() recipes.Owner
	Inspect(ctx context.Context, name string) (recipes.Object, error)
	Close() error
}

// A Client changes objects of one backend. All methods but Break need a *recipes.Client, and return recipes.ErrInvalid on a
// backend that has locks only.
type Client struct {
	Service
	// Recipes is the service if it has more than locks, else nil.
	Recipes *recipes.Client
	// Keep writes down that a lock was broken in a store of leases, which can't keep that. Nil writes nothing.
	Keep func(ctx context.Context, act recipes.Act, broken recipes.HoldRecord) error
	// Unnoted is told why something that was done could not be noted. Nil ignores it.
	Unnoted func(error)
	// Silent has nothing noted, for what a program does and no person.
	Silent bool
}

// New makes a Client. Close closes the service.
func New(s Service) *Client {
	c := &Client{Service: s}
	c.Recipes, _ = s.(*recipes.Client)
	return c
}

// needRecipes returns recipes.ErrInvalid if the backend has locks only.
func (c *Client) needRecipes(feature string) error {
	if c.Recipes != nil {
		return nil
	}
	return &recipes.InvalidError{
		Field: "backend", Problem: fmt.Sprintf("is a lease store, which does not support %s; use etcd or ZooKeeper", feature),
	}
}

// Note adds an entry to the audit log, even if ctx is canceled. It reports a failure to Unnoted.
func (c *Client) Note(ctx context.Context, act recipes.Act) {
	c.note(ctx, func(ctx context.Context) error {
		if err := c.needRecipes("an audit log"); err != nil {
			return err
		}
		return c.Recipes.NoteAct(ctx, act)
	})
}

func (c *Client) note(ctx context.Context, write func(context.Context) error) {
	if c.Silent {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), noteTimeout)
	defer cancel()
	if err := write(ctx); err != nil && c.Unnoted != nil {
		c.Unnoted(err)
	}
}
