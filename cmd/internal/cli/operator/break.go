package operator

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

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

// NewBreakCommand returns "lockctl break".
func NewBreakCommand(env *cmdutil.Env) *cobra.Command {
	var reason, entry string
	var yes bool
	cmd := &cobra.Command{
		Use:   "break NAME --reason TEXT",
		Short: "Force the release of a lock",
		Long: `Force the release of a lock. The command shows the current holder, asks you to confirm by
typing the lock's name, and then breaks that hold. If the holder has changed in the meantime,
the command has no effect. A waiter that you select with --entry is removed even if it has acquired the
lock in the meantime. To request a voluntary release instead, use "lockctl ask".

The holder is notified of who broke the lock and why. On PostgreSQL and MySQL, that happens at its next
renewal, so the command can take several seconds. The holder of a plain lease is not notified, and discovers
the loss at its next renewal. Without a wait queue, the action appears in "lockctl history" only if
LOCKCTL_RECORD is set to a history database.

` + cmdline.LeaseHelp + `

A holder that is unreachable or paused may keep working until it notices the loss. Only a resource
that checks the fencing token rejects such work.

Exits with code 75 if the lock is not held, the holder has changed, or you do not confirm.`,
		Example: `  lockctl break jobs/daily --reason "db-1 is stuck"
  lockctl break jobs/daily --reason "db-1 is stuck" --yes
  lockctl break jobs/daily --reason "queued twice" --entry 694d9a1c2f3e4b11-1`,
		Args: cmdline.NameArgs(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			switch {
			case reason == "":
				return cmdutil.UsageErrorf("--reason is required: explain why you are breaking the lock")
			case !yes && !cmdutil.IsTerminal(env.Stdin):
				return cmdutil.UsageErrorf("cannot ask for confirmation because standard input is not a terminal: use --yes")
			}
			return runBreak(cmd.Context(), env, args[0], reason, entry, yes)
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&reason, "reason", "", "`TEXT`: reason for breaking the lock (required)")
	flags.StringVar(&entry, "entry", "", "`ID` of the holder's or waiter's entry to remove, from \"lockctl show -o json\"\n"+
		"(default: the holder; required if there are several holders)")
	flags.BoolVar(&yes, "yes", false, "skip the confirmation prompt")
	return cmd
}

// runBreak shows the entry to remove, asks for confirmation, and removes the entry. The requests before and after the
// prompt have separate timeouts, so that the user can take any time to answer.
func runBreak(ctx context.Context, env *cmdutil.Env, name, reason, id string, yes bool) (err error) {
	ctx, c, err := backend.ConnectWith(ctx, env, backend.NoTimeout, backend.Options{NoCreate: true, AllowMissing: true, Writes: true})
	if err != nil {
		return err
	}
	defer c.Close(&err)
	readCtx, cancel := context.WithTimeout(ctx, c.Timeout())
	defer cancel()
	operator := cmdrun.NewOperator(env, c)
	lock, err := operator.InspectEntry(readCtx, name, id)
	if err != nil {
		return err
	}
	entry, err := selectEntry(lock, id)
	if err != nil {
		return err
	}
	queued := c.Backend.Supports(backend.WaitQueue) && !entry.IsLease()
	env.Logf("%s", describeTarget(lock, entry, queued))
	if err := confirm(ctx, env, lock, c.Backend.Context, yes); err != nil {
		return err
	}
	breakCtx, cancel := detach.WithTimeout(ctx, c.BreakTimeout(), func(message string) { env.Logf("%s", message) })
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
	err = operator.Break(breakCtx, name, entry, reason)
	switch {
	case errors.Is(err, recipes.ErrConflict) && entry.Frozen() != nil:
		return cmdutil.WithCode(cmdutil.ExitNotAcquired, err)
	case errors.Is(err, recipes.ErrConflict) && !isHolder(lock, entry):
		return cmdutil.Errorf(cmdutil.ExitNotAcquired, "lock %q: the waiter shown above has already left the wait queue", name)
	case errors.Is(err, recipes.ErrConflict):
		return cmdutil.Errorf(cmdutil.ExitNotAcquired, "lock %q was not broken: the hold shown above has already ended", name)
	case err != nil:
		return err
	}
	env.Logf("%s", describeBreak(lock, entry, queued))
	if !c.Backend.Supports(backend.AuditLog) && operator.Keep == nil {
		env.Logf("the break and its reason were not recorded, because %s has no audit log; to record breaks, set %s to the URL of "+
			"a history database (sqlite:FILE or postgres://host/db), not of a console", c.Backend.Name(), history.EnvVar)
	}
	return output.WriteIfJSON(env, breakJSON{output.NewHeader(c, name), reason, statejson.NewEntry(entry)})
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

// describeBreak reports the result of removing the entry.
func describeBreak(lock recipes.Object, entry recipes.Entry, queued bool) string {
	if !isHolder(lock, entry) {
		return fmt.Sprintf("removed %s from the wait queue of lock %q", output.Owner(entry), lock.Name)
	}
	text := fmt.Sprintf("broke lock %q, which was held by %s", lock.Name, output.Owner(entry))
	switch others := len(lock.Holders()) - 1; {
	case others > 0:
		return fmt.Sprintf("%s; it is still held by %s", text, human.Count(others, "other holder"))
	case entry.IsDetached():
		return text + "; the hold was detached, so work outside \"lockctl hold\" may continue until its next renewal"
	case !queued:
		return text + "; the holder is not notified and may keep working until its next lease renewal"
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
	Entry  statejson.Entry `json:"entry"`  // the entry that was removed
}
