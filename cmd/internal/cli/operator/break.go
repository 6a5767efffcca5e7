package operator

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdline"
	"github.com/lockctl/lockctl/cmd/internal/cmdrun"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/explain"
	"github.com/lockctl/lockctl/cmd/internal/history"
	"github.com/lockctl/lockctl/cmd/internal/output"
	"github.com/lockctl/lockctl/internal/detach"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/internal/text/termtext"
	"github.com/lockctl/lockctl/recipes"
)

// breakOptions are the flags of "lockctl break".
type breakOptions struct {
	reason, entry string
	now, yes      bool
}

// NewBreakCommand returns "lockctl break".
func NewBreakCommand(env *cmdutil.Env) *cobra.Command {
	var o breakOptions
	cmd := &cobra.Command{
		Use:   "break NAME --reason TEXT",
		Short: "Force the release of a lock",
		Long: `Force the release of a lock. The command shows the current holder, asks you to confirm by
typing the lock's name, and then breaks that hold. If the holder has changed in the meantime,
the command has no effect. A waiter that you select with --entry is removed even if it has acquired the
lock in the meantime. To request a voluntary release instead, use "lockctl ask".

The next holder starts only after this one has stopped. That takes about a second, or up to a renewal
interval on PostgreSQL, MySQL and lease stores. A holder that is dead or unreachable keeps the lock until its
TTL ends. A detached hold can no longer be renewed, and lasts until it is released or expires.

The command waits for up to a minute. The break takes effect even if the command exits first. On a lease
store, it appears in "lockctl history" only if LOCKCTL_RECORD is set to a history database.

Exits with code 75 if the lock is not held, the holder has changed, you do not confirm, or the holder
stays connected without responding.`,
		Example: `  lockctl break jobs/daily --reason "db-1 is stuck"
  lockctl break deploy/prod --reason "the runner was deleted" --now --yes
  lockctl break jobs/daily --reason "queued twice" --entry 694d9a1c2f3e4b11-1`,
		Args: cmdline.NameArgs(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			switch {
			case o.reason == "":
				return cmdutil.UsageErrorf("--reason is required: explain why you are breaking the lock")
			case !o.yes && !cmdutil.IsTerminal(env.Stdin):
				return cmdutil.UsageErrorf("cannot ask for confirmation because standard input is not a terminal: use --yes")
			}
			return runBreak(cmd.Context(), env, args[0], o)
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&o.reason, "reason", "", "`TEXT`: reason for breaking the lock (required)")
	flags.StringVar(&o.entry, "entry", "", "`ID` of the holder's or waiter's entry to remove, from \"lockctl show -o json\"\n"+
		"(default: the holder; required if there are several holders)")
	flags.BoolVar(&o.now, "now", false, "free the lock without waiting for the holder, which may still be working when the next one starts;\n"+
		"required for another library's holder, and if the backend is out of space")
	flags.BoolVar(&o.yes, "yes", false, "skip the confirmation prompt")
	return cmd
}

// runBreak shows the entry to remove, asks for confirmation, and breaks the entry. The requests before and after the
// prompt have separate timeouts, so that the user can take any time to answer.
func runBreak(ctx context.Context, env *cmdutil.Env, name string, o breakOptions) (err error) {
	ctx, c, err := backend.ConnectWith(ctx, env, backend.NoTimeout, backend.Options{NoCreate: true, AllowMissing: true})
	if err != nil {
		return err
	}
	defer c.Close(&err)
	readCtx, cancel := context.WithTimeout(ctx, c.Timeout())
	defer cancel()
	operator := cmdrun.NewOperator(env, c)
	lock, err := operator.InspectEntry(readCtx, name, o.entry)
	if err != nil {
		return err
	}
	entry, err := selectEntry(lock, o.entry)
	if err != nil {
		return err
	}
	env.Logf("%s", describeTarget(lock, entry, c.Backend.Supports(backend.WaitQueue) && !entry.IsLease()))
	if !o.now && !entry.CanConfirmBreak() {
		return cmdutil.UsageErrorf("lock %q was not broken, because lockctl cannot tell another library to stop; %s", name, useNow)
	}
	if text := describeWait(entry, o.now); text != "" {
		env.Logf("%s", text)
	}
	if err := confirm(ctx, env, lock, c.Backend.Context, o.yes); err != nil {
		return err
	}
	breakCtx, cancel := detach.WithTimeout(ctx, c.Timeout()+backend.RequestTimeout, func(message string) { env.Logf("%s", message) })
	defer cancel()
	if !isHolder(lock, entry) { // the waiter may have acquired the lock during the prompt
		current, err := c.Client.Inspect(breakCtx, name)
		if err != nil {
			return err
		}
		if isHolder(current, entry) {
			env.Logf("%s has acquired lock %q in the meantime", output.Owner(entry), name)
			lock = current
		}
	}
	defer c.ReportBreakRetries(func(message string) { env.Logf("%s", message) })()
	breakEntry := operator.Break
	if o.now {
		breakEntry = operator.BreakNow
	}
	result := breakJSON{Header: output.NewHeader(c, name), Reason: o.reason, Entry: statejson.NewEntry(entry)}
	result.PendingUntil, err = reportBreak(env, lock, entry, breakEntry(breakCtx, name, entry, o.reason))
	if err != nil {
		return err
	}
	if !c.Backend.Supports(backend.AuditLog) && operator.Keep == nil {
		env.Logf("the break and its reason were not recorded, because %s has no audit log; to record breaks, set %s to the URL of "+
			"a history database (sqlite:FILE or postgres://host/db), not of a console", c.Backend.Name(), history.EnvVar)
	}
	return output.WriteIfJSON(env, result)
}

const useNow = "make sure that the holder has stopped, and then add --now"

// reportBreak logs the result of a break, or returns the command's error. If the entry still exists, it returns when that ends.
func reportBreak(env *cmdutil.Env, lock recipes.Object, entry recipes.Entry, err error) (pendingUntil time.Time, _ error) {
	switch pending, isPending := errors.AsType[*recipes.BreakPendingError](err); {
	case isPending && pending.Overdue():
		err = cmdutil.Errorf(cmdutil.ExitNotAcquired, "lock %q is not free yet: %v; %s", lock.Name, pending, useNow)
	case isPending:
		env.Logf("the break of lock %q takes effect when the hold of %s is released or expires, so the lock may stay held %s; to free it sooner, %s",
			lock.Name, output.Owner(entry), output.UntilText(pending.Until, time.Now(), ""), useNow)
		return pending.Until.UTC().Round(time.Second), nil
	case errors.Is(err, recipes.ErrNotNotified):
		err = fmt.Errorf("%w; %s", err, useNow)
	case errors.Is(err, recipes.ErrConflict) && entry.Frozen() != nil:
		err = cmdutil.WithCode(cmdutil.ExitNotAcquired, err)
	case errors.Is(err, recipes.ErrConflict) && !isHolder(lock, entry):
		err = cmdutil.Errorf(cmdutil.ExitNotAcquired, "lock %q: the waiter shown above has already left the wait queue", lock.Name)
	case errors.Is(err, recipes.ErrConflict):
		err = cmdutil.Errorf(cmdutil.ExitNotAcquired, "lock %q was not broken: the hold shown above has already ended", lock.Name)
	case err == nil:
		env.Logf("%s", describeBreak(lock, entry))
	}
	return time.Time{}, err
}

func isHolder(lock recipes.Object, entry recipes.Entry) bool {
	return slices.ContainsFunc(lock.Holders(), func(e recipes.Entry) bool { return e.ID == entry.ID })
}

// describeTarget describes the entry that is about to be removed. queued is false for a plain lease, which is
// not in a wait queue.
func describeTarget(lock recipes.Object, entry recipes.Entry, queued bool) string {
	verb, since := "is waiting for", "acquired"
	if isHolder(lock, entry) {
		verb = "holds"
	}
	if queued {
		since = "queued"
	}
	return fmt.Sprintf("%s %s lock %q (entry %s, %s at %s)", output.Owner(entry), verb, lock.Name, entry.ID, since, output.Time(entry.Since))
}

// describeWait says how long the break may take, or what skipping the wait risks.
func describeWait(entry recipes.Entry, now bool) string {
	switch delay := human.Compact(entry.BreakDelay(time.Now())); {
	case now:
		return "with --now, the next holder can start while this process is still working; only a fencing token can reject its writes"
	case entry.IsDetached():
		return "the hold is detached, so a break stops its renewals, and it lasts until it is released or for up to " + delay
	case entry.IsDetachedWaiter():
		return ""
	default:
		return "a break waits until this process has stopped, or for up to " + delay + " if it does not respond"
	}
}

// describeBreak reports the result of removing the entry.
func describeBreak(lock recipes.Object, entry recipes.Entry) string {
	if !isHolder(lock, entry) {
		return fmt.Sprintf("removed %s from the wait queue of lock %q", output.Owner(entry), lock.Name)
	}
	text := fmt.Sprintf("broke lock %q, which was held by %s", lock.Name, output.Owner(entry))
	if others := len(lock.Holders()) - 1; others > 0 {
		return fmt.Sprintf("%s; it is still held by %s", text, human.Count(others, "other holder"))
	}
	return text
}

// selectEntry returns the entry with the given ID or, if id is empty, the only holder.
func selectEntry(lock recipes.Object, id string) (recipes.Entry, error) {
	holders := lock.Holders()
	if id != "" {
		i := slices.IndexFunc(lock.Entries, func(e recipes.Entry) bool { return e.ID == id })
		if i < 0 {
			return recipes.Entry{}, cmdutil.Errorf(cmdutil.ExitNotAcquired, "lock %q has no entry %q; list the entry IDs with: lockctl show %s -o json",
				lock.Name, id, explain.NameArgument(lock.Name))
		}
		return lock.Entries[i], nil
	}
	switch len(holders) {
	case 0:
		if len(lock.Entries) > 0 {
			return recipes.Entry{}, cmdutil.Errorf(cmdutil.ExitNotAcquired, "lock %q is not held; to remove a waiter, use --entry with its ID, such as %s for %s",
				lock.Name, lock.Entries[0].ID, output.Owner(lock.Entries[0]))
		}
		return recipes.Entry{}, cmdutil.Errorf(cmdutil.ExitNotAcquired, "lock %q is not held", lock.Name)
	case 1:
		return holders[0], nil
	}
	var ids []string
	for _, e := range holders {
		ids = append(ids, fmt.Sprintf("%s (%s)", e.ID, output.Owner(e)))
	}
	return recipes.Entry{}, cmdutil.UsageErrorf("lock %q has %d holders; choose one with --entry: %s", lock.Name, len(holders), strings.Join(ids, ", "))
}

// confirm prompts for the name of the lock, unless yes is set. contextName may be "".
func confirm(ctx context.Context, env *cmdutil.Env, lock recipes.Object, contextName string, yes bool) error {
	if yes {
		return nil
	}
	where := ""
	if contextName != "" {
		where = fmt.Sprintf(" in context %q", contextName)
	}
	_, _ = fmt.Fprintf(env.Stderr, "Type the name of the lock to break it%s (%s): ", where, termtext.Escape(lock.Name))
	typed := make(chan string, 1)
	go func() { // a read cannot be canceled, so after a signal this goroutine runs until the process exits
		line, _ := bufio.NewReader(io.LimitReader(env.Stdin, 4096)).ReadString('\n')
		typed <- strings.TrimRight(line, "\r\n")
	}()
	select {
	case line := <-typed:
		if !termtext.Confirms(line, lock.Name) {
			return cmdutil.Errorf(cmdutil.ExitNotAcquired, "lock %q was not broken: the name you typed does not match", lock.Name)
		}
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// breakJSON is the JSON output of "lockctl break".
type breakJSON struct {
	output.Header
	Reason string          `json:"reason"` // the reason that the operator gave
	Entry  statejson.Entry `json:"entry"`  // the entry that was broken
	// PendingUntil is set if the entry still exists. It is when the entry ends at the latest.
	PendingUntil time.Time `json:"pending_until,omitzero"`
}
