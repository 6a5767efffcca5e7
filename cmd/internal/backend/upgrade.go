package backend

import (
	"context"
	"errors"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes"
)

// maxUpgradeInterval is the longest delay between two checks for a database's tables. Each check opens a connection.
const maxUpgradeInterval = 20 * time.Second

// An Upgrader is the connection of a long-running reader. If the reader started with the lease client of a database, the
// Upgrader switches to the full client once the tables for recipes exist. It is safe for concurrent use.
type Upgrader struct {
	first    *Conn
	full     *Conn         // set before upgraded is closed
	upgraded chan struct{} // never closed if first cannot be upgraded
	stop     func()
}

// NewUpgrader returns an Upgrader that starts with c. Closing the Upgrader does not close c.
func NewUpgrader(c *Conn) *Upgrader {
	u := &Upgrader{first: c, upgraded: make(chan struct{}), stop: func() {}}
	if c.Upgradable() {
		u.stop = cmdutil.Go(context.Background(), u.poll)
	}
	return u
}

// Upgradable reports whether c uses the lease client of a store that also has a full client.
func (c *Conn) Upgradable() bool {
	return c.Backend.Store.database != nil && !c.Backend.Supports(Recipes)
}

// poll dials the full client until that succeeds. It ignores errors, because the lease client reports outages.
func (u *Upgrader) poll(ctx context.Context) {
	b := u.first.Backend
	b.Store = storeFor(b.url)
	backoff := retry.Backoff{Initial: time.Second, Max: maxUpgradeInterval}
	for retry.Sleep(ctx, backoff.Next()) == nil {
		if full, err := b.openExisting(ctx, Options{}); err == nil {
			u.full = full
			close(u.upgraded)
			return
		}
	}
}

// Close stops checking for the tables, and closes the full client if the Upgrader has opened one.
func (u *Upgrader) Close() {
	u.stop()
	if u.full != nil {
		_ = u.full.Client.Close() // it has only read
	}
}

// Conn returns the current connection.
func (u *Upgrader) Conn() *Conn {
	select {
	case <-u.upgraded:
		return u.full
	default:
		return u.first
	}
}

// Final waits until the connection can no longer change, and returns it.
func (u *Upgrader) Final(ctx context.Context) (*Conn, error) {
	if c := u.Conn(); !c.Upgradable() {
		return c, nil
	}
	select {
	case <-u.upgraded:
		return u.full, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// Run calls read with the current connection. After an upgrade, it cancels that call and calls read again. read must
// return nil or the context's error when it is canceled.
func (u *Upgrader) Run(ctx context.Context, read func(ctx context.Context, c *Conn) error) error {
	c := u.Conn()
	if !c.Upgradable() {
		return read(ctx, c)
	}
	untilUpgrade, cancel := context.WithCancel(ctx)
	defer cancel()
	defer cmdutil.Go(ctx, func(ctx context.Context) {
		if _, err := u.Final(ctx); err == nil {
			cancel()
		}
	})()
	err := read(untilUpgrade, c)
	if ctx.Err() != nil || untilUpgrade.Err() == nil || err != nil && !errors.Is(err, context.Canceled) {
		return err
	}
	return read(ctx, u.full)
}

// errStopped ends Run when the consumer of a sequence has stopped, or has received an error.
var errStopped = errors.New("the sequence has ended")

// Engine returns the name of the store.
func (u *Upgrader) Engine() string { return u.first.Client.Engine() }

// Watch is like [recipes.Client.Watch]. An upgrade looks like a reconnection: the watch repeats all objects, reports those
// that are gone, and then reports WatchSynced.
func (u *Upgrader) Watch(ctx context.Context, filter recipes.Filter) iter.Seq2[recipes.Change, error] {
	return func(yield func(recipes.Change, error) bool) {
		unconfirmed := map[string]recipes.Object{} // reported by the lease client, but not yet by the full client
		_ = u.Run(ctx, func(ctx context.Context, c *Conn) error {
			for change, err := range c.Client.Watch(ctx, filter) {
				switch o := change.Object; {
				case change.Kind == recipes.ObjectChanged && c.Upgradable() && !o.Gone():
					unconfirmed[o.Key()] = recipes.Object{Kind: o.Kind, Name: o.Name}
				case change.Kind == recipes.ObjectChanged:
					delete(unconfirmed, o.Key())
				case change.Kind == recipes.WatchSynced && !c.Upgradable():
					for _, key := range slices.Sorted(maps.Keys(unconfirmed)) {
						if !yield(recipes.Change{Kind: recipes.ObjectChanged, Object: unconfirmed[key]}, nil) {
							return errStopped
						}
					}
					clear(unconfirmed)
				}
				if !yield(change, err) || err != nil {
					return errStopped
				}
			}
			return nil
		})
	}
}

// Follow is like [recipes.Client.Follow]. After an upgrade, the stream restarts with EventBegun.
func (u *Upgrader) Follow(ctx context.Context, from recipes.Position) iter.Seq2[recipes.Event, error] {
	return func(yield func(recipes.Event, error) bool) {
		position := from
		_ = u.Run(ctx, func(ctx context.Context, c *Conn) error {
			for event, err := range c.Client.Follow(ctx, position) {
				if event.Type == recipes.EventReached {
					position = event.Position
				}
				if !yield(event, err) || err != nil {
					return errStopped
				}
			}
			return nil
		})
	}
}
