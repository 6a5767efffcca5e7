// Package setup defines the commands context, doctor, backends, schema, dev and version.
package setup

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdline"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/contexts"
	"github.com/lockctl/lockctl/cmd/internal/output"
)

// NewContextCommand returns "lockctl context".
func NewContextCommand(env *cmdutil.Env) *cobra.Command {
	return cmdline.NewParentCommand("context", "Manage named backends (contexts)",
		`A context is a name for a backend URL, its credential files and the address of its console. Select one
with --context, with LOCKCTL_CONTEXT, or with "lockctl context use". --backend and LOCKCTL_BACKEND take
precedence, and --context is refused if it contradicts them.

Contexts are stored in ~/.config/lockctl/contexts.yaml and /etc/lockctl/contexts.yaml, or only in the
file that LOCKCTL_CONFIG names. These files never contain a password.`,
		newContextAddCommand(env), newContextUseCommand(env), newContextLsCommand(env), newContextRmCommand(env))
}

// contextFile is the file that a context command changes.
type contextFile struct {
	env    *cmdutil.Env
	system bool
}

func (f *contextFile) addFlag(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&f.system, "system", false, "change "+contexts.SystemFile+", which applies to all users")
}

func (f *contextFile) edit(ctx context.Context, change func(*contexts.Editor) error) error {
	path := contexts.UserFile(f.env)
	switch {
	case len(f.env.Contexts) > 0:
		return cmdutil.UsageErrorf("this command takes the context's name as an argument, not as --context")
	case f.system && f.env.Getenv(contexts.FileVariable) != "":
		return cmdutil.UsageErrorf("--system cannot be combined with %s, which replaces the system's file", contexts.FileVariable)
	case f.system:
		path = f.env.SystemContexts
	}
	if path == "" {
		return cmdutil.UsageErrorf("there is no directory for the contexts; set HOME, XDG_CONFIG_HOME or %s", contexts.FileVariable)
	}
	return contexts.Edit(ctx, f.env, path, f.system, change)
}

// contextAddOptions are the flags and arguments of "context add".
type contextAddOptions struct {
	contexts.Context
	use, replace bool
}

func newContextAddCommand(env *cmdutil.Env) *cobra.Command {
	var o contextAddOptions
	file := contextFile{env: env}
	cmd := &cobra.Command{
		Use:   "add NAME URL",
		Short: "Add a context",
		Long: `Add a context, without connecting to its backend. The URL must not contain a password: use
--password-file, or set LOCKCTL_PASSWORD when you run a command. Paths are stored as absolute paths.`,
		Example: `  lockctl context add staging etcd://etcd.staging.example:2379 --use
  lockctl context add prod postgres://app@db.example/app --password-file ~/.secrets/db --console https://locks.example/`,
		Args: cmdline.UsageArgs("context add NAME URL", 1, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			urls := append(args[1:], env.Backends...)
			if len(urls) != 1 {
				return cmdutil.UsageErrorf("context add requires a name and one backend URL: lockctl context add NAME URL")
			}
			if strings.Contains(args[0], ":") && contexts.CheckName(urls[0]) == nil {
				return cmdutil.UsageErrorf("the name comes before the URL: lockctl context add NAME URL")
			}
			o.Name, o.Backend = args[0], strings.TrimSpace(urls[0])
			if err := o.check(env, cmd.Flags().Changed); err != nil {
				return err
			}
			return runContextAdd(cmd.Context(), file, o)
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&o.PasswordFile, "password-file", "", "`FILE` that contains the password of the URL's user")
	flags.StringVar(&o.CACert, "cacert", "", "`FILE` with the CA certificates to trust")
	flags.StringVar(&o.Cert, "cert", "", "`FILE` with the client certificate")
	flags.StringVar(&o.Key, "key", "", "`FILE` with the client certificate's private key")
	flags.StringVar(&o.Console, "console", "", "`URL` of the console that problems, history and stats query")
	flags.StringVar(&o.ConsoleTokenFile, "console-token-file", "", "`FILE` that contains an API token for the console")
	flags.BoolVar(&o.use, "use", false, "also make it the current context")
	flags.BoolVar(&o.replace, "replace", false, "replace all settings of an existing context with this name")
	file.addFlag(cmd)
	return cmd
}

// check validates the context, and makes its paths absolute.
func (o *contextAddOptions) check(env *cmdutil.Env, isSet func(flag string) bool) error {
	if err := cmp.Or(contexts.CheckName(o.Name), o.Check()); err != nil {
		return cmdutil.WithCode(cmdutil.ExitUsage, err)
	}
	if _, err := backend.Parse(o.Backend); err != nil {
		return err
	}
	dir, err := os.Getwd()
	if err != nil {
		return err
	}
	o.ResolvePaths(dir, env.Getenv("HOME"))
	for _, s := range o.Settings() {
		if !s.IsFile || !isSet(s.Key) {
			continue
		}
		// The errors omit the value, and a missing file is refused, because the value may be the secret itself.
		switch info, err := os.Stat(*s.Value); {
		case strings.HasPrefix(*s.Value, "/dev/fd/"), strings.HasPrefix(*s.Value, "/proc/self/"):
			return cmdutil.UsageErrorf("--%s names a file descriptor, which later commands cannot read; save the content in a file", s.Key)
		case errors.Is(err, fs.ErrPermission): // the context may be for another user
		case err != nil || info.IsDir():
			return cmdutil.UsageErrorf("--%s must name an existing file", s.Key)
		}
	}
	return nil
}

func runContextAdd(ctx context.Context, file contextFile, o contextAddOptions) error {
	err := file.edit(ctx, func(e *contexts.Editor) error {
		if e.Lookup(o.Name) != nil && !o.replace {
			return cmdutil.UsageErrorf("context %q already exists in %s; add --replace to replace it", o.Name, e.Path)
		}
		if !file.system && !o.replace && e.Lookup(o.Name) == nil {
			if hidden, err := contexts.Open(file.env).Get(o.Name, ""); err == nil && hidden.File != e.Path {
				return cmdutil.UsageErrorf("context %q already exists in %s; add --replace to override it for this user", o.Name, hidden.File)
			}
		}
		if o.use {
			e.SetCurrent(o.Name)
		}
		e.Put(o.Context)
		return nil
	})
	if err == nil && o.use {
		reportCurrentContext(file.env)
	}
	return err
}

func newContextUseCommand(env *cmdutil.Env) *cobra.Command {
	var none bool
	file := contextFile{env: env}
	cmd := &cobra.Command{
		Use:   "use NAME",
		Short: "Set the current context",
		Long: `Set the context that commands use by default. It applies to all of your shells and cron jobs, but not
to commands that are already running, or to the commands that they start. For a single shell or a
script, set LOCKCTL_CONTEXT instead.`,
		Example: `  lockctl context use staging
  lockctl context use --none`,
		Args:              cmdline.UsageArgs("context use NAME", 0, 1),
		ValidArgsFunction: firstArgument(ContextCompleter(env)),
		RunE: func(cmd *cobra.Command, args []string) error {
			if none == (len(args) > 0) || len(env.Backends) > 0 {
				return cmdutil.UsageErrorf(`context use requires either a name or --none; "lockctl context ls" lists the names`)
			}
			return runContextUse(cmd.Context(), file, cmdline.OptionalArg(args), none)
		},
	}
	cmd.Flags().BoolVar(&none, "none", false, "clear the current context")
	file.addFlag(cmd)
	return cmd
}

func runContextUse(ctx context.Context, file contextFile, name string, none bool) error {
	err := file.edit(ctx, func(e *contexts.Editor) error {
		if !none && e.Lookup(name) == nil {
			c, err := contexts.Open(file.env).Get(name, "")
			if err != nil {
				return err
			}
			if file.system {
				return cmdutil.UsageErrorf("context %q is defined in %s, which other users don't read; add it with --system first", name, c.File)
			}
		}
		e.SetCurrent(name)
		return nil
	})
	if err == nil {
		reportCurrentContext(file.env)
	}
	return err
}

func newContextRmCommand(env *cmdutil.Env) *cobra.Command {
	file := contextFile{env: env}
	cmd := &cobra.Command{
		Use:               "rm NAME",
		Short:             "Remove a context",
		Long:              `Remove a context. Its backend and its credential files are not changed.`,
		Example:           `  lockctl context rm staging`,
		Args:              cmdline.NameArgs(1, 1),
		ValidArgsFunction: firstArgument(ContextCompleter(env)),
		RunE:              func(cmd *cobra.Command, args []string) error { return runContextRm(cmd.Context(), file, args[0]) },
	}
	file.addFlag(cmd)
	return cmd
}

func runContextRm(ctx context.Context, file contextFile, name string) error {
	current, _, _ := contexts.Open(file.env).Current() // edit reports the errors that matter
	err := file.edit(ctx, func(e *contexts.Editor) error {
		if e.Lookup(name) == nil {
			c, err := contexts.Open(file.env).Get(name, "")
			switch {
			case err != nil:
				return err
			case file.system:
				return cmdutil.UsageErrorf("context %q is defined in %s; remove it without --system", name, c.File)
			}
			return cmdutil.UsageErrorf("context %q is defined in %s; remove it with --system", name, c.File)
		}
		e.Remove(name)
		if e.Current == name {
			e.SetCurrent("")
		}
		return nil
	})
	if err == nil && name == current {
		reportCurrentContext(file.env)
	}
	return err
}

// reportCurrentContext logs the current context after a change, which is not always the one that was just set.
func reportCurrentContext(env *cmdutil.Env) {
	config := contexts.Open(env)
	name, file, err := config.Current()
	var c contexts.Context
	if name != "" {
		c, err = config.Get(name, "the current context in "+file)
	}
	switch {
	case err != nil:
		env.Logf("warning: %v", err)
	case name == "":
		env.Logf("there is no current context; the default backend is %s", backend.DefaultURL)
	case file != contexts.UserFile(env):
		env.Logf("the current context is %q (%s), as set in %s", name, backend.DisplayName(c.Backend), file)
	default:
		env.Logf("the current context is %q (%s)", name, backend.DisplayName(c.Backend))
	}
	warnAboutOverride(env, name)
}

// warnAboutOverride warns if commands in this environment do not use the current context.
func warnAboutOverride(env *cmdutil.Env, current string) {
	active, err := backend.ActiveContext(&cmdutil.Env{Environ: env.Environ, SystemContexts: env.SystemContexts}) // without flags
	switch {
	case current == "", err == nil && active.Name == current:
	case err == nil && active.Name == "" && env.Getenv(backend.URLVariable) != "":
		env.Logf("warning: %s is set, and takes precedence over the current context", backend.URLVariable)
	case env.Getenv(backend.ContextVariable) != "":
		env.Logf("warning: %s is set, and takes precedence over the current context", backend.ContextVariable)
	}
}

func newContextLsCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use:               "ls",
		Short:             "List the contexts",
		Long:              `List the contexts. An asterisk marks the context that commands use in this environment.`,
		Example:           `  lockctl context ls -o json | jq -r 'select(.active).name'`,
		Args:              cmdline.NameArgs(0, 0),
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(*cobra.Command, []string) error {
			config := contexts.Open(env)
			all, err := config.All()
			current, _, currentErr := config.Current()
			if err := cmp.Or(err, currentErr, config.Skipped); err != nil {
				return err
			}
			active, err := backend.ActiveContext(env)
			if err != nil { // the list helps to fix it
				env.Logf("warning: %v", err)
			} else {
				warnAboutOverride(env, current)
			}
			if len(all) == 0 {
				env.Logf("there are no contexts; create one with: lockctl context add NAME URL")
			}
			return output.WriteContexts(env, all, current, active.Name)
		},
	}
}

// ContextCompleter completes the names of contexts.
func ContextCompleter(env *cmdutil.Env) cobra.CompletionFunc {
	return func(_ *cobra.Command, _ []string, prefix string) (names []string, _ cobra.ShellCompDirective) {
		all, _ := contexts.Open(env).All() // completion cannot display errors
		for _, c := range all {
			if strings.HasPrefix(c.Name, prefix) {
				names = append(names, c.Name)
			}
		}
		return names, cobra.ShellCompDirectiveNoFileComp
	}
}

// firstArgument limits a completion function to a command's first argument.
func firstArgument(complete cobra.CompletionFunc) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
		if len(args) > 0 {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		return complete(cmd, args, prefix)
	}
}
