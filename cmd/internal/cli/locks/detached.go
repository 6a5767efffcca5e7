package locks

import (
	"context"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdline"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/output"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/internal/input/parse"
	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/recipes"
)

// NewRenewCommand returns "lockctl renew".
func NewRenewCommand(env *cmdutil.Env) *cobra.Command {
	var ref holdRef
	var duration time.Duration
	cmd := &cobra.Command{
		Use:   "renew {KEY | NAME... --id ID} --for DURATION",
		Short: "Extend a lock that was taken with acquire",
		Long: `Make the hold that "lockctl acquire" returned last for at least the given time from now. Renewing
never shortens a hold. Success proves that the lock has been held without interruption. To keep
renewing while a command runs, use "lockctl hold" with --key or --id instead.

Exits with code 76 if the hold has expired, or was released or broken.`,
		Example: `  lockctl renew "$KEY" --for 30m || exit
  lockctl renew deploy/prod --id "$RUN" --for 30m || exit`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := checkHoldDuration(duration, cmd.Flags().Changed); err != nil {
				return err
			}
			return ref.connect(cmd.Context(), env, func(ctx context.Context, c *backend.Conn) error {
				return ref.use(ctx, c, func(key recipes.HoldKey) error {
					hold, err := c.Client.RenewDetached(ctx, key, duration)
					if err != nil {
						return err
					}
					reportDetached(env, hold, env.Attended())
					return output.WriteIfJSON(env, newDetachedJSON(c, hold))
				})
			})
		},
	}
	addHoldDurationFlag(cmd.Flags(), &duration)
	ref.addTo(cmd)
	return cmd
}

// NewReleaseCommand returns "lockctl release".
func NewReleaseCommand(env *cmdutil.Env) *cobra.Command {
	var ref holdRef
	cmd := &cobra.Command{
		Use:   "release {KEY | NAME... --id ID}",
		Short: "Release a lock that was taken with acquire",
		Long: `Release the hold that "lockctl acquire" returned. If that hold has already ended, change nothing,
print a notice and exit with code 0. Another holder of the same lock is never affected.

A command that runs under the hold with "lockctl hold" is terminated first, and killed
after one second. If it is unreachable, release waits for about its TTL.

With --id, no key is needed, and an acquire with that ID that is still waiting is evicted too.

Exits with code 64 if the key was acquired with another backend URL, and its hold is not found.`,
		Example: `  lockctl release "$KEY"
  lockctl release deploy/prod --id "$RUN"`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return ref.connect(cmd.Context(), env, func(ctx context.Context, c *backend.Conn) error { return runRelease(ctx, env, c, ref) })
		},
	}
	ref.addTo(cmd)
	return cmd
}

func runRelease(ctx context.Context, env *cmdutil.Env, c *backend.Conn, ref holdRef) (err error) {
	result := releasedJSON{Header: output.NewHeader(c, ref.names[0])}
	released := ref.names
	if ref.id == "" {
		result.Released, err = c.Client.ReleaseDetached(ctx, ref.key)
	} else {
		released, result.Evicted, err = c.Client.CancelDetached(ctx, ref.id, ref.names...)
		if len(released) > 0 {
			result.Header, result.Released = output.NewHeader(c, released[0]), true
		}
	}
	if err != nil && ctx.Err() != nil {
		env.Logf("%s may still be held; run this command again", locksText(ref.names))
	}
	if err != nil {
		return err
	}
	if result.Evicted > 0 {
		env.Logf("%s: evicted %s with the ID %q", locksText(ref.names), human.Count(result.Evicted, "waiter"), ref.id)
	}
	switch {
	case result.Released && env.Attended():
		env.Logf("released %s", locksText(released))
	case result.Released, result.Evicted > 0:
	case !ref.key.MatchesBackend(c.Backend.ID()):
		return cmdutil.UsageErrorf("%s was not released: %s", locksText(ref.names), ref.endedText(ctx, c))
	default:
		env.Logf("%s: nothing to release: %s", locksText(ref.names), ref.endedText(ctx, c))
	}
	return output.WriteIfJSON(env, result)
}

// detachedJSON is the JSON output of "acquire" and "renew".
type detachedJSON struct {
	output.Header
	Key     recipes.HoldKey `json:"key"`              // the key that "renew" and "release" require
	Token   string          `json:"token,omitempty"`  // the fencing token
	Expires time.Time       `json:"expires"`          // when the hold expires unless it is renewed
	Reused  bool            `json:"reused,omitempty"` // an earlier "acquire" with the same ID had taken the hold
}

func newDetachedJSON(c *backend.Conn, hold recipes.DetachedHold) detachedJSON {
	return detachedJSON{output.NewHeader(c, hold.Key.Name()), hold.Key, statejson.Token(hold.Key.Token()), hold.Expires, hold.Reused}
}

// releasedJSON is the JSON output of "release".
type releasedJSON struct {
	output.Header
	Released bool `json:"released"`          // false if the hold had already ended
	Evicted  int  `json:"evicted,omitempty"` // the number of waiters with the same ID that were evicted
}

func reportDetached(env *cmdutil.Env, hold recipes.DetachedHold, wanted bool) {
	switch until := output.UntilText(hold.Expires, time.Now(), ""); {
	case wanted && hold.Reused:
		env.Logf("lock %q is already held with this ID; holding it %s", hold.Key.Name(), until)
	case wanted:
		env.Logf("holding lock %q %s", hold.Key.Name(), until)
	}
}

func addHoldDurationFlag(flags *pflag.FlagSet, d *time.Duration) {
	flags.DurationVar(d, "for", 0, "`DURATION` after which the lock expires, from 1s to 30 days (required)")
}

func checkHoldDuration(d time.Duration, isSet func(flag string) bool) error {
	switch {
	case !isSet("for"):
		return cmdutil.UsageErrorf("--for is required: it frees the lock if no later step releases it; for example, use --for 1h")
	case d < recipes.MinDetachedDuration || d > recipes.MaxDetachedDuration:
		return cmdutil.UsageErrorf("--for must be from 1 second to 30 days")
	}
	return nil
}

// misplacedDuration returns an error if the second of two arguments looks like the value for --for.
func misplacedDuration(cmd *cobra.Command, args []string) error {
	if len(args) != 2 || cmd.Flags().Lookup("for") == nil || cmd.Flags().Changed("for") {
		return nil
	}
	if _, err := parse.Duration(args[1]); err == nil {
		return cmdutil.UsageErrorf("%s: unexpected argument %q; put --for before the duration", cmdline.CommandName(cmd), args[1])
	}
	return nil
}
