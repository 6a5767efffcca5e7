package locks

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"
	"unicode"

	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdline"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/explain"
	"github.com/lockctl/lockctl/internal/detach"
	"github.com/lockctl/lockctl/recipes"
)

// refTimeout is how long the commands that use a detached hold try to connect, and then to make their change. It outlasts a
// failover, because a failure would leave the lock held or lose it.
const refTimeout = 30 * time.Second

// A holdRef refers to a detached hold, either by its key, or by its ID and the names that "acquire" was given.
type holdRef struct {
	key   recipes.HoldKey
	id    string
	names []string
}

// addTo makes cmd take "KEY" or "NAME... --id ID".
func (r *holdRef) addTo(cmd *cobra.Command) {
	cmd.Flags().StringVar(&r.id, "id", "", "`ID` that was passed to acquire; the arguments are then the same lock names")
	cmd.Flags().Bool("any", false, "the names are the members of a pool, as for acquire")
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if err := misplacedDuration(cmd, args); err != nil {
			return err
		}
		switch {
		case cmd.Flags().Changed("id"):
			return r.setNames(cmd, args)
		case len(args) > 1:
			return cmdutil.UsageErrorf("%s: unexpected argument %q; give one key, or lock names and --id", cmdline.CommandName(cmd), args[1])
		}
		return r.setKey(cmdline.CommandName(cmd), strings.Join(args, ""))
	}
}

func (r *holdRef) checkID(isSet func(flag string) bool) error {
	r.id = strings.TrimSpace(r.id)
	if isSet("id") && (!strings.ContainsFunc(r.id, isAlphanumeric) || strings.HasPrefix(r.id, "-")) {
		return cmdutil.UsageErrorf(`--id requires a value that is unique to this run and does not start with "-"; check that its variable is set`)
	}
	return nil
}

func isAlphanumeric(r rune) bool { return unicode.IsLetter(r) || unicode.IsDigit(r) }

func (r *holdRef) setNames(cmd *cobra.Command, names []string) error {
	if err := r.checkID(cmd.Flags().Changed); err != nil {
		return err
	}
	for _, name := range names {
		if _, err := recipes.ParseHoldKey(name); err == nil {
			return cmdutil.UsageErrorf("%s: give either a key, or lock names and --id", cmdline.CommandName(cmd))
		}
	}
	if pool, _ := cmd.Flags().GetBool("any"); !pool && len(names) > 1 && cmd.Name() == "renew" {
		return cmdutil.UsageErrorf("renew extends one hold; call it for each lock, or for a pool, add --any")
	}
	r.names = names
	return cmdline.NameArgs(1, maxNames)(cmd, names)
}

// setKey parses the key that a command or flag was given.
func (r *holdRef) setKey(where, text string) (err error) {
	const hint = `pass the output of "lockctl acquire"`
	if text == "" || text == "--" {
		return cmdutil.UsageErrorf("%s: the key is missing or empty; %s, and check that it succeeded", where, hint)
	}
	r.key, err = recipes.ParseHoldKey(text)
	if err != nil {
		return cmdutil.UsageErrorf(`%s: the argument is not a complete key; %s, or the lock's name and --id; `+
			`for another process's lock, use "lockctl ask NAME" or "lockctl break NAME"`, where, hint)
	}
	r.names = []string{r.key.Name()}
	return nil
}

// configure selects the kind of client that can find the hold.
func (r holdRef) configure(o *backend.Options) {
	o.NoCreate, o.RetryFor = true, refTimeout
	if r.id != "" {
		o.AllowMissing = true // a cleanup step also runs if nothing was ever acquired
	} else {
		o.Require, o.LeasesOnly = backend.WaitQueue.If(!r.key.IsLease()), r.key.IsLease()
	}
}

// connect calls run with a connection that can find the hold.
func (r holdRef) connect(ctx context.Context, env *cmdutil.Env, run func(context.Context, *backend.Conn) error) (err error) {
	policy := func(ctx context.Context, _ *backend.Conn) (context.Context, func()) {
		return detach.WithTimeout(ctx, refTimeout, func(message string) { env.Logf("%s", message) })
	}
	var options backend.Options
	r.configure(&options)
	ctx, c, err := backend.ConnectWith(ctx, env, policy, options)
	if err != nil {
		return err
	}
	defer c.Close(&err)
	return explainDetached(c, run(ctx, c))
}

// use calls f with the hold's key. If the hold has ended, the error explains that.
func (r holdRef) use(ctx context.Context, c *backend.Conn, f func(recipes.HoldKey) error) (err error) {
	hold := recipes.DetachedHold{Key: r.key}
	if r.id != "" {
		hold, err = c.Client.FindDetached(ctx, r.id, r.names...)
	}
	if err == nil {
		err = f(hold.Key)
	}
	if errors.Is(err, recipes.ErrLost) {
		return cmdutil.Errorf(cmdutil.ExitLost, "%s lost: %s", locksText(r.names), r.endedText(ctx, c))
	}
	return err
}

// endedText explains that the hold was not found. It names the backend, because the wrong one gives the same result.
func (r holdRef) endedText(ctx context.Context, c *backend.Conn) string {
	if !r.key.MatchesBackend(c.Backend.ID()) {
		return fmt.Sprintf("the hold is not on the backend %s, and was acquired with another URL; use the same backend as for acquire", c.Backend.Name())
	}
	text := "the hold has expired, was released or broken, or is not on the backend " + c.Backend.Name()
	if r.id != "" {
		text = fmt.Sprintf("no hold has the ID %q on the backend %s; it has ended, or was never acquired there", r.id, c.Backend.Name())
	}
	ctx, cancel := context.WithTimeout(ctx, explain.HolderTimeout)
	defer cancel()
	if lock, err := c.Client.Inspect(ctx, r.names[0]); err == nil && lock.Holding > 0 && len(r.names) == 1 {
		if e := lock.Entries[0]; e.IsEnding() && (r.id != "" && e.HoldID() == r.id || r.id == "" && e.Token == r.key.Token()) {
			return `the hold is being released or broken; if that was interrupted, run "lockctl release" again`
		}
		text += "; the lock is now " + explain.HoldersText(lock)
		if id := lock.Entries[0].HoldID(); id != "" && id == r.id {
			return fmt.Sprintf("the acquire with the ID %q has not completed; run it again", id)
		} else if id != "" {
			text += fmt.Sprintf(", with the ID %q", id)
		}
	}
	return text
}

// explainDetached rewords an error about a detached hold for the command line.
func explainDetached(c *backend.Conn, err error) error {
	if errors.Is(err, errors.ErrUnsupported) {
		return cmdutil.UsageErrorf(`%s cannot expire a lock without a connected client, so it does not support acquire; `+
			`run the steps under one "lockctl hold", or use etcd, ZooKeeper, Redis or a SQL database`, c.Backend.Store.Name)
	}
	return cmdutil.FlagError(err, map[string]string{"key": "the key", "ID": "--id", "names": "the list of names"})
}
