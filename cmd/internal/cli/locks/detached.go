package locks

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdline"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/explain"
	"github.com/lockctl/lockctl/cmd/internal/output"
	"github.com/lockctl/lockctl/internal/input/parse"
	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/recipes"
)

// This file has "renew" and "release", which act on the key that "acquire" prints.

// keyTimeout is how long "renew" and "release" try to connect, and then to make their change. It outlasts a failover,
// because a failure would leave the lock held or lose it.
const keyTimeout = 30 * time.Second

// NewRenewCommand returns "lockctl renew".
func NewRenewCommand(env *cmdutil.Env) *cobra.Command {
	var duration time.Duration
	cmd := &cobra.Command{
		Use:   "renew KEY --for DURATION",
		Short: "Extend a lock that was taken with acquire",
		Long: `Make the hold that "lockctl acquire" returned last for at least the given time from now. Renewing
never shortens a hold. Success proves that the lock has been held without interruption, so call
renew at the start of each step that depends on the lock.

Exits with code 76 if the hold has expired, or was released or broken.`,
		Example: `  lockctl renew "$KEY" --for 30m || exit`,
		Args:    keyArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := checkHoldDuration(duration, cmd.Flags().Changed); err != nil {
				return err
			}
			return withKey(cmd.Context(), env, args[0], func(ctx context.Context, c *backend.Conn, key recipes.HoldKey) error {
				hold, err := c.Client.RenewDetached(ctx, key, duration)
				if errors.Is(err, recipes.ErrLost) {
					return cmdutil.Errorf(cmdutil.ExitLost, "lock %q lost: %s", key.Name(), endedText(ctx, c, key))
				}
				if err != nil {
					return err
				}
				reportDetached(env, hold, env.Attended())
				return output.WriteIfJSON(env, newDetachedJSON(c, hold))
			})
		},
	}
	addHoldDurationFlag(cmd.Flags(), &duration)
	return cmd
}

// NewReleaseCommand returns "lockctl release".
func NewReleaseCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "release KEY",
		Short: "Release a lock that was taken with acquire",
		Long: `Release the hold that "lockctl acquire" returned. If that hold has already ended, change nothing,
print a notice and exit with code 0. A later holder of the same lock is never affected.`,
		Example: `  lockctl release "$KEY"`,
		Args:    keyArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			return withKey(cmd.Context(), env, args[0], func(ctx context.Context, c *backend.Conn, key recipes.HoldKey) error {
				released, err := c.Client.ReleaseDetached(ctx, key)
				switch {
				case err != nil:
					return err
				case !released:
					env.Logf("lock %q: nothing to release: %s", key.Name(), endedText(ctx, c, key))
				case env.Attended():
					env.Logf("released lock %q", key.Name())
				}
				return output.WriteIfJSON(env, releasedJSON{output.NewHeader(c, key.Name()), released})
			})
		},
	}
}

// detachedJSON is the JSON output of "acquire" and "renew".
type detachedJSON struct {
	output.Header
	Key     recipes.HoldKey `json:"key"`             // the key that "renew" and "release" require
	Token   string          `json:"token,omitempty"` // the fencing token
	Expires time.Time       `json:"expires"`         // when the hold expires unless it is renewed
}

func newDetachedJSON(c *backend.Conn, hold recipes.DetachedHold) detachedJSON {
	return detachedJSON{output.NewHeader(c, hold.Key.Name()), hold.Key, statejson.Token(hold.Key.Token()), hold.Expires}
}

// releasedJSON is the JSON output of "release".
type releasedJSON struct {
	output.Header
	Released bool `json:"released"` // false if the hold had already ended
}

func reportDetached(env *cmdutil.Env, hold recipes.DetachedHold, wanted bool) {
	if wanted {
		env.Logf("holding lock %q %s", hold.Key.Name(), output.UntilText(hold.Expires, time.Now(), ""))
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
	if len(args) != 2 || cmd.Flags().Lookup("for") == nil {
		return nil
	}
	if _, err := parse.Duration(args[1]); err == nil {
		return cmdutil.UsageErrorf("%s: unexpected argument %q; put --for before the duration", cmdline.CommandName(cmd), args[1])
	}
	return nil
}

// keyArgs accepts the key of a detached hold.
func keyArgs(cmd *cobra.Command, args []string) error {
	const hint = `pass the output of "lockctl acquire"`
	if len(args) > 1 {
		if err := misplacedDuration(cmd, args); err != nil {
			return err
		}
		return cmdutil.UsageErrorf("%s: unexpected argument %q; give one key", cmdline.CommandName(cmd), args[1])
	}
	if len(args) == 0 || args[0] == "" {
		return cmdutil.UsageErrorf("%s: the key is missing or empty; %s, and check that it succeeded", cmdline.CommandName(cmd), hint)
	}
	if _, err := recipes.ParseHoldKey(args[0]); err != nil {
		return cmdutil.UsageErrorf(`%s: the argument is not a complete key; %s, or for another process's lock, use "lockctl ask NAME" or "lockctl break NAME"`,
			cmdline.CommandName(cmd), hint)
	}
	return nil
}

// withKey connects with the kind of client that acquired a key, and calls run.
func withKey(ctx context.Context, env *cmdutil.Env, text string, run func(context.Context, *backend.Conn, recipes.HoldKey) error) (err error) {
	key, err := recipes.ParseHoldKey(text)
	if err != nil {
		return err
	}
	policy := func(ctx context.Context, _ *backend.Conn) (context.Context, func()) {
		return context.WithTimeout(ctx, keyTimeout)
	}
	options := backend.Options{Require: backend.WaitQueue.If(!key.IsLease()), LeasesOnly: key.IsLease(), NoCreate: true, RetryFor: keyTimeout}
	ctx, c, err := backend.ConnectWith(ctx, env, policy, options)
	if err != nil {
		return err
	}
	defer c.Close(&err)
	return cmdutil.FlagError(run(ctx, c, key), map[string]string{"key": "the key"})
}

// endedText explains that a hold has ended. It names the backend, because a key for another one gives the same result.
func endedText(ctx context.Context, c *backend.Conn, key recipes.HoldKey) string {
	text := fmt.Sprintf("the hold has expired, was released or broken, or is not on the backend %s", c.Backend.Name())
	ctx, cancel := context.WithTimeout(ctx, explain.HolderTimeout)
	defer cancel()
	if lock, err := c.Client.Inspect(ctx, key.Name()); err == nil && lock.Holding > 0 {
		text += "; the lock is now " + explain.HoldersText(lock)
	}
	return text
}
