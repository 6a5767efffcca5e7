package monitoring

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdline"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/interrupt"
	"github.com/lockctl/lockctl/cmd/internal/output"
	"github.com/lockctl/lockctl/recipes"
)

// NewWatchCommand returns "lockctl watch".
func NewWatchCommand(env *cmdutil.Env) *cobra.Command {
	var exact bool
	var kinds cmdline.KindsFlag
	cmd := &cobra.Command{
		Use:   "watch [PREFIX]",
		Short: "Watch locks and other objects for changes",
		Long: `Show all objects, such as locks, groups and queues, and then report changes until interrupted. With
PREFIX, watch only the objects whose names start with PREFIX.

On a terminal, the output is a live table. Otherwise, each change is printed as a line of text, or
as a JSON object with -o json.

If the backend becomes unreachable, watch reports the outage, keeps retrying, and reports when it
has caught up.`,
		Example: `  lockctl watch
  lockctl watch jobs/ -o json | jq -r '.lock.holders[]?.host'
  lockctl watch --exact jobs/daily --kind lock`,
		Args: cmdline.NameArgs(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if exact && len(args) == 0 {
				return cmdutil.UsageErrorf("--exact requires a name; see lockctl watch --help")
			}
			if exact && args[0] == "" { // an empty name would match every object
				return &recipes.InvalidError{Field: "name", Problem: "is empty"}
			}
			filter := recipes.Filter{Kinds: kinds, Prefix: cmdline.OptionalArg(args), SummarizeAbove: output.MaxListedItems(env)}
			if exact {
				filter.Name, filter.Prefix = filter.Prefix, ""
			}
			return interrupt.Ignore(runWatch(cmd.Context(), env, filter))
		},
	}
	cmd.Flags().BoolVar(&exact, "exact", false, "treat the argument as a full name instead of a prefix")
	kinds.AddTo(cmd)
	return cmd
}

// redrawInterval limits how often the table is redrawn, so that a busy backend does not make the terminal flicker.
const redrawInterval = 100 * time.Millisecond

// runWatch shows the matching objects and their changes until it is interrupted.
func runWatch(ctx context.Context, env *cmdutil.Env, filter recipes.Filter) (err error) {
	ctx, c, err := backend.ConnectAny(ctx, env, backend.NoTimeout)
	if err != nil {
		return err
	}
	defer c.Close(&err)
	return c.KeepReading(ctx, func(ctx context.Context, c *backend.Conn) error {
		v := output.NewViewer(env, c)
		defer v.Close()
		return streamChanges(ctx, c.Client, filter, v)
	})
}

// streamChanges passes changes and periodic ticks to v. The watch runs in a goroutine that exits before streamChanges
// returns.
func streamChanges(ctx context.Context, client backend.Client, filter recipes.Filter, v output.Viewer) error {
	ctx, cancel := context.WithCancel(ctx)
	changes, errc := make(chan recipes.Change), make(chan error, 1)
	go func() {
		defer close(changes)
		for change, err := range client.Watch(ctx, filter) {
			if err != nil {
				errc <- err
				return
			}
			select {
			case changes <- change:
			case <-ctx.Done():
				return
			}
		}
	}()
	defer func() {
		cancel()
		for range changes { // wait for the goroutine to exit
		}
	}()
	ticker := time.NewTicker(redrawInterval)
	defer ticker.Stop()
	for {
		var err error
		select {
		case change, ok := <-changes:
			switch {
			case !ok && len(errc) > 0:
				return <-errc
			case !ok:
				return nil
			default:
				err = v.Change(change)
			}
		case now := <-ticker.C:
			err = v.Tick(now)
		}
		if err != nil {
			return err
		}
	}
}
