package setup

import (
	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdline"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/help"
	"github.com/lockctl/lockctl/cmd/internal/serve"
)

// NewDevCommand returns "lockctl dev".
func NewDevCommand(env *cmdutil.Env, startServer serve.StartServerFunc) *cobra.Command {
	o := serve.DevOptions{StartServer: startServer}
	cmd := &cobra.Command{
		Use:   "dev",
		Short: "Run a local etcd server and the web console for development",
		Long: `Run an etcd server and the web console for local development until interrupted. Both listen on the
loopback interface only. Data and history are kept between runs in your user cache directory.

The server is in a separate executable, lockctl-dev, which must be in the same directory as lockctl or
in PATH.`,
		Example: `  lockctl dev
  lockctl dev --demo --fresh`,
		Args: cmdline.NameArgs(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			switch {
			case len(env.Backends) > 0:
				return cmdutil.UsageErrorf("dev runs its own server and does not accept --backend; use --listen to change its address")
			case len(env.Contexts) > 0:
				return cmdutil.UsageErrorf("dev runs its own server and does not accept --context")
			case cmd.Flags().Changed("data-dir") && o.DataDir == "": // probably an unset shell variable
				return cmdutil.UsageErrorf("--data-dir is empty")
			}
			o.Version = cmdutil.Version()
			return serve.Dev(cmd.Context(), env, o)
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&o.Listen, "listen", backend.DevAddress, "loopback `ADDRESS` of the etcd server")
	flags.StringVar(&o.ConsoleListen, "console-listen", serve.ConsoleAddress, "loopback `ADDRESS` of the console")
	flags.StringVar(&o.DataDir, "data-dir", "", "data `DIRECTORY` (default: lockctl/dev in your user cache directory)")
	flags.BoolVar(&o.Fresh, "fresh", false, "delete the data and history from previous runs before starting")
	flags.BoolVar(&o.Demo, "demo", false, "run simulated workers that generate sample activity")
	flags.BoolVar(&o.NoHistory, "no-history", false, "do not record history in the data directory")
	help.MarkAdvanced(flags, "listen", "console-listen", "data-dir", "no-history")
	return cmd
}
