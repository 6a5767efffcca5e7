package backend

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/connect/reach"
	"github.com/lockctl/lockctl/internal/database/sparepool"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
)

// Open connects to the backend. The caller closes the connection's Client.
//
// A SQL database or Redis has two clients. A command that needs more than a lease store's features gets the full client,
// which creates its tables unless o.NoCreate is set. Any other command gets the full client if those tables exist and the
// user has access to them, and the lease client otherwise. If it writes, it first repairs an incomplete schema.
func (b Backend) Open(ctx context.Context, o Options) (c *Conn, err error) {
	if err := cmp.Or(b.checkCommand(o.Require), b.Require(o.Flags)); err != nil {
		return nil, err
	}
	ctx, release := sparepool.NewContext(ctx)
	defer release()
	switch {
	case b.Store.database == nil || o.LeasesOnly:
		c, err = b.openBasic(ctx, o)
	case (o.Require|o.Flags)&^fencedFeatures != 0:
		c, err = b.openRecipes(ctx, o)
	case o.PreferQueue:
		c, err = b.openPreferringQueue(ctx, o)
	default:
		c, err = b.openEither(ctx, o)
	}
	if b.Context != "" && errors.Is(err, recipes.ErrInvalid) {
		err = fmt.Errorf("context %q: %w", b.Context, err)
	}
	return c, b.explainUnavailable(ctx, err)
}

// Forever is the value of Options.RetryFor that sets no limit.
const Forever = 100 * 365 * 24 * time.Hour

// OpenRetrying calls Open until the backend is reachable or o.RetryFor has elapsed. It does not wait for the default
// backend, which suggests that the user forgot to select one.
func (b Backend) OpenRetrying(ctx context.Context, env *cmdutil.Env, o Options) (*Conn, error) {
	deadline := time.Now().Add(o.RetryFor)
	for first := true; ; first = false {
		c, err := b.Open(ctx, o)
		unreachable := errors.Is(err, recipes.ErrUnavailable) && !errors.Is(err, recipes.ErrNoStore)
		if !unreachable || b.isDefault || !time.Now().Before(deadline) {
			return c, err
		}
		if first && o.RetryFor == Forever {
			env.Logf("%v; retrying until the backend is reachable", err)
		} else if first {
			env.Logf("%v; retrying for up to %v", err, o.RetryFor)
		}
		if retry.Sleep(ctx, retry.Jitter(time.Second)) != nil {
			return nil, err
		}
	}
}

// explainUnavailable adds advice to the error for an unreachable default backend.
func (b Backend) explainUnavailable(ctx context.Context, err error) error {
	if b.isDefault && errors.Is(err, recipes.ErrUnavailable) && ctx.Err() == nil {
		return cmdutil.Errorf(cmdutil.ExitUnavailable,
			`%w; start a local backend with "lockctl dev", or set --backend or LOCKCTL_BACKEND`, err)
	}
	return err
}

// connect returns a connection with the client that dial creates.
func (b Backend) connect(ctx context.Context, dial dialFunc, o Options) (*Conn, error) {
	m := newMonitor()
	warnings := &recipes.Trace{Warned: func(_ context.Context, err error) { b.note("warning: " + err.Error()) }}
	o.warn, o.trace = b.warn, recipes.JoinTraces(m.trace(), warnings, o.Trace)
	client, err := dial(ctx, b.url, o)
	if err != nil {
		return nil, err
	}
	all, _ := client.(*recipes.Client)
	return &Conn{Backend: b, Client: client, Recipes: all, monitor: m}, nil
}

// openBasic connects with the store's only client, or with the lease client of a database. It first requires the lock
// table in any case, so that it can report a missing one, which may be due to a typo in the URL.
func (b Backend) openBasic(ctx context.Context, o Options) (*Conn, error) {
	b.Store = b.Store.leasesOnly()
	strict := o
	strict.AllowMissing = false
	c, err := b.connect(ctx, b.Store.dial, strict)
	if !o.AllowMissing || !errors.Is(err, recipes.ErrNoStore) {
		return c, err
	}
	if c, err = b.connect(ctx, b.Store.dial, o); err == nil {
		missing := "lock table"
		if slices.Contains(b.Store.Schemes, "sqlite") {
			missing += " or database file"
		}
		b.note("no " + missing + " exists yet; it is created when the first lock is acquired")
	}
	return c, err
}

// openRecipes connects with the full client of a database.
func (b Backend) openRecipes(ctx context.Context, o Options) (*Conn, error) {
	c, err := b.connect(ctx, b.Store.database.dial, o)
	if fallbackFor(txstore.SchemaStateOf(err), o.recipeNeed()) != emptyStandIn {
		return c, err
	}
	// The lease client rejects a URL that can never work, such as one with a missing directory.
	b.Store = b.Store.leasesOnly()
	if c, err = b.connect(ctx, b.Store.dial, o); err != nil {
		return nil, err
	}
	c.Recipes, err = memory.Open(memory.NewServer(), nil)
	if err != nil {
		return nil, errors.Join(err, c.Client.Close())
	}
	c.Client = emptyRecipes{c.Client, c.Recipes}
	b.note(b.Store.database.missing + ", so there is nothing to read")
	return c, nil
}

// emptyRecipes is a lease client that also closes the empty stand-in for Conn.Recipes.
type emptyRecipes struct {
	Client
	standIn *recipes.Client
}

func (c emptyRecipes) Close() error { return errors.Join(c.standIn.Close(), c.Client.Close()) }

// openEither connects to a database with its full client if possible, and otherwise with its lease client, if fallbackFor
// allows that.
func (b Backend) openEither(ctx context.Context, o Options) (*Conn, error) {
	started := time.Now()
	full, err := b.openExisting(ctx, o)
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, os.ErrDeadlineExceeded) { // don't wait twice
		return full, err
	}
	next := fallbackFor(txstore.SchemaStateOf(err), o.lockNeed())
	if next != redial && !next.usesLeases() {
		return full, err
	}
	basic, basicErr := b.openBasic(ctx, o)
	if basicErr != nil {
		return nil, basicErr
	}
	if next == redial {
		full, err = b.openExisting(ctx, o)
		next = fallbackFor(txstore.SchemaStateOf(err), o.lockNeed())
	}
	if !next.usesLeases() {
		_ = basic.Client.Close() // it holds nothing
		return full, err
	}
	basic.RecipesDenied = errors.Is(err, recipes.ErrDenied)
	if errors.Is(err, recipes.ErrNoStore) {
		basic.noTablesAt, basic.openFull = started, func(ctx context.Context) (*Conn, error) { return b.openExisting(ctx, o) }
	}
	if next == leasesWithWarning {
		b.warnOfFallback(err, o.Writes)
	}
	return basic, nil
}

// openPreferringQueue is like openEither, but tries to create the tables before it settles for the lease client.
func (b Backend) openPreferringQueue(ctx context.Context, o Options) (*Conn, error) {
	c, err := b.openEither(ctx, o)
	if err != nil || c.Recipes != nil {
		return c, err
	}
	full, err := b.openRecipes(ctx, o)
	if err == nil {
		if err = full.Recipes.Connect(ctx); err == nil {
			_ = c.Client.Close() // it holds nothing
			return full, nil
		}
		_ = full.Client.Close() // it has no session
	}
	b.note("warning: without the wait queue, no other command can evict this waiter: " + err.Error())
	return c, nil
}

// warnOfFallback reports that err keeps a command from using the full client.
func (b Backend) warnOfFallback(err error, writes bool) {
	if writes {
		b.note("warning: continuing without the wait queue, and ignoring any freeze: " + err.Error())
	} else {
		b.note("warning: only the holders of locks are visible: " + err.Error())
	}
}

// openExisting connects with the full client of a database in which recipes have been used. A writer repairs their schema
// if it is incomplete.
func (b Backend) openExisting(ctx context.Context, o Options) (*Conn, error) {
	o.NoCreate, o.AllowMissing = true, false
	c, err := b.connect(ctx, b.Store.database.dial, o)
	if fallbackFor(txstore.SchemaStateOf(err), o.lockNeed()) == repair {
		incomplete := err
		o.NoCreate = false
		if c, err = b.connect(ctx, b.Store.database.dial, o); err != nil {
			if err.Error() != incomplete.Error() {
				b.note("cannot repair the schema: " + err.Error())
			}
			return nil, incomplete
		}
		b.note("recreated the missing parts of the schema for recipes")
	}
	if err != nil || !o.Writes {
		return c, err
	}
	if err := c.Recipes.Connect(ctx); err != nil { // the user may be allowed only to read the tables
		_ = c.Client.Close() // it has no session
		kind := txstore.ErrInUse
		if errors.Is(err, recipes.ErrNoStore) && !errors.Is(err, recipes.ErrDenied) {
			kind = txstore.ErrIncomplete
		}
		return nil, &reach.Error{Text: err.Error(), Kind: kind, Cause: err}
	}
	return c, nil
}

// noTablesValidity is how long the absence of the tables for recipes rules out a freeze. It must be less than the time that
// recipes.Client.Freeze waits after its write.
const noTablesValidity = 2 * time.Second

// ReopenIfFrozen returns a connection with the full client if c has the lease client for lack of tables, and a freeze of
// the named lock has created them since. Otherwise it returns nil. Call it after a lock was granted.
func (c *Conn) ReopenIfFrozen(ctx context.Context, name string) *Conn {
	if c.openFull == nil || time.Since(c.noTablesAt) < noTablesValidity {
		return nil
	}
	full, err := c.openFull(ctx)
	if err == nil {
		var f *recipes.Freeze
		if f, err = full.Recipes.Frozen(ctx, recipes.KindLock, name); f != nil {
			return full
		}
		_ = full.Client.Close() // it holds nothing
	}
	state := txstore.SchemaStateOf(err)
	if state == txstore.SchemaIncomplete && errors.Is(err, recipes.ErrNoStore) { // only a session needs the missing part
		state = txstore.SchemaMissing
	}
	if err != nil && ctx.Err() == nil && fallbackFor(state, writeLocks) != leasesSilently {
		c.Backend.warnOfFallback(err, true)
	}
	return nil
}

// note logs a message about the backend, once.
func (b Backend) note(message string) {
	if b.warn != nil {
		b.warn(message)
	}
}
