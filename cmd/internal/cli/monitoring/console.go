package monitoring

import (
	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/cmd/internal/cmdline"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/help"
	"github.com/lockctl/lockctl/cmd/internal/history"
	"github.com/lockctl/lockctl/cmd/internal/serve"
	"github.com/lockctl/lockctl/internal/input/limitfile"
	"github.com/lockctl/lockctl/internal/yamlfile"
	"github.com/lockctl/lockctl/problems"
)

// NewConsoleCommand returns "lockctl console".
func NewConsoleCommand(env *cmdutil.Env) *cobra.Command {
	var o serve.ConsoleOptions
	var rulesFile string
	cmd := &cobra.Command{
		Use:   "console",
		Short: "Serve the web console",
		Long: `Serve the live web console for one or more backends until interrupted.

By default, the console listens on the loopback interface and is read-only. Anyone who can connect sees
names, holders and waiters, but no stored values, errors or rate-limit keys.

Use --access to enable authentication and role-based access control (RBAC). Roles can permit viewing
values, and actions such as breaking locks. Without authentication, --show-values shows values to all
callers, --allow-changes permits everything to local ones, and --allow-anonymous permits a --listen
address that other hosts can reach.

With --lock-api, programs in any language can also acquire locks and take rate-limit tokens over HTTP.
Unless the console listens on a loopback address, they need API tokens from --access.`,
		Example: `  lockctl console --backend prod=etcd://10.0.0.1:2379 --backend staging=zk://10.0.0.2:2181
  lockctl console --record sqlite:/var/lib/lockctl/history.db
  lockctl console --listen :8700 --allow-anonymous --base-path /locks --allow-host ops.example.com`,
		Args: cmdline.NameArgs(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			var err error
			o.Rules, err = readRules(env, rulesFile)
			if err != nil {
				return err
			}
			o.Version = cmdutil.Version()
			return serve.Console(cmd.Context(), env, o)
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&o.Listen, "listen", serve.ConsoleAddress, "`ADDRESS` to listen on")
	flags.StringVar(&o.BasePath, "base-path", "", "URL `PATH` prefix for all pages, such as /locks")
	flags.StringArrayVar(&o.AllowedHosts, "allow-host", nil, "host `NAME` to accept in requests, in addition to localhost and IP addresses (repeatable or comma-separated)")
	flags.StringVar(&rulesFile, "rules", "", "`FILE` that defines alerting rules and the webhooks to notify")
	flags.StringArrayVar(&o.Webhooks, "webhook", nil,
		"`URL` to notify when a problem is detected or resolved (repeatable; adds to $LOCKCTL_WEBHOOK)")
	flags.StringVar(&o.AccessFile, "access", "", "access policy `FILE`; enables authentication and RBAC")
	flags.StringArrayVar(&o.TrustedProxies, "trust-proxy", nil, "IP `ADDRESS` or network (such as 10.0.0.0/8) of a reverse proxy whose identity and "+
		"forwarded-host headers are trusted (repeatable or comma-separated)")
	flags.BoolVar(&o.AllowAnonymous, "allow-anonymous", false, "permit a --listen address other than loopback without --access")
	flags.BoolVar(&o.ShowValues, "show-values", false, "show stored values, errors and rate-limit keys to anyone who can connect")
	flags.BoolVar(&o.AllowChanges, "allow-changes", false, "let every user of this machine see all values and perform all actions, "+
		"such as breaking locks; except in requests that a proxy has marked as forwarded")
	flags.BoolVar(&o.LockAPI, "lock-api", false, "serve locks and rate limits over HTTP, under /api/v1/")
	flags.StringArrayVar(&o.ActBackends, "act-backend", nil, "backend `URL` with write credentials, used for console actions and the lock API on a monitored backend "+
		"(repeatable; adds to $"+serve.ActBackendVariable+")")
	flags.StringVar(&o.Record, "record", "", "`URL` of the database to record history in, such as sqlite:FILE or postgres://host/db\n"+
		"(default: $"+history.EnvVar+"; if unset, history is not recorded)")
	help.MarkAdvanced(flags, "act-backend", "allow-host", "base-path")
	return cmd
}

// readRules reads a rules file and logs its warnings. If file is empty, it returns the default rules.
func readRules(env *cmdutil.Env, file string) (problems.Config, error) {
	if file == "" {
		return problems.Config{Rules: problems.Defaults()}, nil
	}
	data, err := limitfile.Read(file, yamlfile.MaxSize)
	if err != nil {
		return problems.Config{}, cmdutil.UsageErrorf("--rules: %w", err)
	}
	config, err := problems.Read(file, data)
	if err != nil {
		return problems.Config{}, cmdutil.WithCode(cmdutil.ExitUsage, err)
	}
	for _, warning := range config.Warnings {
		env.Logf("warning: %s", warning)
	}
	return config, nil
}
