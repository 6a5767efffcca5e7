package operator

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdrun"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/recipes"
)

// NewPruneCommand returns "lockctl prune".
func NewPruneCommand(env *cmdutil.Env) *cobra.Command {
	var opts recipes.PruneOptions
	var timeout time.Duration
	cmd := &cobra.Command{
		Use:   "prune",
		Short: "Delete the stored records of locks that are no longer used",
		Long: `Delete the records of locks that were released, or that expired, longer ago than --unused, and print the
number of records deleted. SQL databases and DynamoDB keep a record for every name that was ever locked, and
Kubernetes keeps the Leases of crashed holders. The other stores keep nothing to prune.

Pruning is safe while locks are in use. Fencing tokens keep increasing unless a clock is set back by more
than --unused. Older versions of lockctl would restart a pruned lock's tokens at 1 on a SQL database, so this
command first adds a trigger to the lock table that prevents that. On MySQL and MariaDB, it prints the
statement for an administrator instead.

Exits with code 75 if pruning does not finish within --timeout. Run the command again to continue.`,
		Example: `  lockctl prune --backend postgres://app@db.example/app
  lockctl prune --unused 7d --timeout 1h`,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) > 0 {
				return cmdutil.UsageErrorf(`prune takes no name; to remove a rate limiter's idle keys, use "lockctl limit prune NAME"`)
			}
			return nil
		},
		PreRunE: func(*cobra.Command, []string) error {
			switch {
			case opts.Unused < time.Minute:
				return cmdutil.UsageErrorf("--unused must be at least 1m, so that fencing tokens keep increasing after a clock adjustment")
			case timeout <= 0:
				return cmdutil.UsageErrorf("--timeout must be positive, not %v", timeout)
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			ctx, c, err := backend.ConnectWith(cmd.Context(), env, backend.NoTimeout, backend.Options{NoCreate: true, AllowMissing: true, LeasesOnly: true})
			if err != nil {
				return err
			}
			defer c.Close(&err)
			removed, err := pruneLocks(ctx, env, c, &opts, timeout)
			if err != nil {
				return err
			}
			return cmdrun.WriteResult(env, strconv.Itoa(removed), lockPruneJSON{c.Backend.Address(), c.Client.Engine(), removed})
		},
	}
	cmd.Flags().DurationVar(&opts.Unused, "unused", time.Hour, "delete only locks that have been free for at least this `DURATION`")
	cmd.Flags().DurationVar(&timeout, "timeout", 10*time.Minute, "stop after this `DURATION`")
	cmd.Flags().BoolVar(&opts.NoOldClients, "no-old-clients", false, "prune a SQL table without adding a trigger; safe only if every client is of a version that has this command")
	return cmd
}

func pruneLocks(ctx context.Context, env *cmdutil.Env, c *backend.Conn, opts *recipes.PruneOptions, timeout time.Duration) (int, error) {
	client, ok := c.Client.(*recipes.LeaseClient)
	if !ok {
		hint := ""
		if c.Recipes != nil {
			hint = `; to remove a rate limiter's idle keys, use "lockctl limit prune NAME"`
		}
		env.Logf("nothing to prune: %s keeps no records of released locks%s", c.Backend.Store.Name, hint)
		return 0, nil
	}
	bounded, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	removed, err := client.Prune(bounded, opts)
	switch {
	case err != nil && errors.Is(bounded.Err(), context.DeadlineExceeded):
		return removed, cmdutil.Contendedf("pruning did not finish within %v (records deleted: at least %d); run the command again to continue", timeout, removed)
	case err != nil && removed > 0:
		return removed, fmt.Errorf("%w (records deleted: at least %d)", err, removed)
	}
	return removed, err
}

// lockPruneJSON is the JSON output of "lockctl prune".
type lockPruneJSON struct {
	Backend string `json:"backend"` // the backend's URL
	Engine  string `json:"engine"`  // the store, such as "postgres"
	Removed int    `json:"removed"` // the number of records that were deleted
}
