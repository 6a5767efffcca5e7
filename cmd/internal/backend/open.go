package backend

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/database/sqlitefile"
	"github.com/lockctl/lockctl/internal/text/errdetail"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
)

// Open connects to the backend. The caller closes the connection's Client.
//
// On a SQL database or Redis, it returns the full client, which creates its tables unless o.NoCreate is set. Only the URL's
// leases parameter and o.LeasesOnly select the lease client.
func (b Backend) Open(ctx context.Context, o Options) (c *Conn, err error) {
	if err := cmp.Or(b.checkCommand(o.Require), b.Require(o.Flags)); err != nil {
		return nil, err
	}
	if b.Store.database == nil || b.Store.leases || o.LeasesOnly {
		c, err = b.openBasic(ctx, o)
	} else {
		c, err = b.openFull(ctx, o)
	}
	if b.Context != "" && errors.Is(err, recipes.ErrInvalid) {
		err = fmt.Errorf("context %q: %w", b.Context, err)
	}
	return c, b.explainUnavailable(ctx, err)
}

// Forever is the value of Options.RetryFor that sets no limit.
const Forever = 100 * 365 * 24 * time.Hour

// OpenRetrying calls Open until the backend is reachable or o.RetryFor has elapsed. It does not wait for the default
// backend, which suggests that the user forgot to select one. It refuses a database that would vanish with the command.
func (b Backend) OpenRetrying(ctx context.Context, env *cmdutil.Env, o Options) (*Conn, error) {
	if b.identity.Path == sqlitefile.Memory {
		return nil, cmdutil.UsageErrorf("an in-memory database is private to one command, so its locks exclude no other process: name a file, as in sqlite:locks.db")
	}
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
	o.warn, o.trace = b.warn, recipes.JoinTraces(m.trace(), &recipes.Trace{Warned: b.warned}, o.Trace)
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

// openFull connects with the full client of a database. If its tables are missing and o.AllowMissing is set, no client can
// have stored anything but leases, so the connection reads only those.
func (b Backend) openFull(ctx context.Context, o Options) (*Conn, error) {
	dial := func(ctx context.Context) (*Conn, error) { return b.connect(ctx, b.Store.database.dial, o) }
	c, err := dial(ctx)
	if !o.AllowMissing || txstore.SchemaStateOf(err) != txstore.SchemaMissing {
		return c, err
	}
	leases := b
	leases.Store = b.Store.leasesOnly()
	// The lease client also rejects a URL that can never work, such as one with a missing directory.
	if c, err = leases.connect(ctx, b.Store.dial, o); err != nil {
		return nil, err
	}
	c.redial = dial
	if o.Require&Recipes != 0 {
		c.Recipes, err = memory.Open(memory.NewServer(), nil)
		if err != nil {
			return nil, errors.Join(err, c.Client.Close())
		}
		c.Client = emptyRecipes{c.Client, c.Recipes}
	}
	b.note(b.Store.database.missing + "; the first command that writes creates them")
	return c, nil
}

// emptyRecipes is a lease client that also closes the empty stand-in for Conn.Recipes.
type emptyRecipes struct {
	Client
	standIn *recipes.Client
}

func (c emptyRecipes) Close() error { return errors.Join(c.standIn.Close(), c.Client.Close()) }

// warned logs a warning of a client. It logs every interruption of a watch, because the last line must describe the present.
func (b Backend) warned(_ context.Context, err error) {
	if _, recurs := errors.AsType[*errdetail.WatchStatusError](err); recurs && b.log != nil {
		b.log(err.Error())
		return
	}
	b.note("warning: " + err.Error())
}

// note logs a message about the backend, once.
func (b Backend) note(message string) {
	if b.warn != nil {
		b.warn(message)
	}
}
