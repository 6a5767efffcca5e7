package monitoring

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdline"
	"github.com/lockctl/lockctl/cmd/internal/cmdrun"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/help"
	"github.com/lockctl/lockctl/cmd/internal/history"
	"github.com/lockctl/lockctl/cmd/internal/interrupt"
	"github.com/lockctl/lockctl/cmd/internal/output"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/internal/text/oneline"
	"github.com/lockctl/lockctl/problems"
	"github.com/lockctl/lockctl/recipes"
)

// problemsOptions are the flags of problems.
type problemsOptions struct {
	prefix     string
	rules      string
	console    string
	printRules bool
	nagios     bool
}

// NewProblemsCommand returns "lockctl problems".
func NewProblemsCommand(env *cmdutil.Env) *cobra.Command {
	o := problemsOptions{}
	cmd := &cobra.Command{
		Use:   "problems [PREFIX]",
		Short: "List problems, such as long holds, late jobs and dead letters",
		Long: `List current problems, such as locks that have been held too long, jobs that no process is running,
and dead letters. With PREFIX, check only the objects whose names start with PREFIX.

Rules define what counts as a problem. To customize them, save the output of --print-rules to a file,
edit the file, and pass it to --rules.

By default, this command checks the backends once, and follows a stuck handoff for up to 30 seconds.
With --console, it fetches the problems from a running console instead. A console monitors the backends
continuously, so it also detects elections without a leader, lost locks and unreachable backends.
Problems that were acknowledged in the console do not affect the exit code, and appear only in JSON.

Exit codes:
    0  no problems
    1  warnings only
    2  at least one critical problem
  64+  the check failed (for example, 69 if a backend is unavailable)`,
		Example: `  lockctl problems
  lockctl problems jobs/ --rules rules.yml
  lockctl problems --console http://127.0.0.1:8700/ -o json`,
		Args: cmdline.NameArgs(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			o.prefix = cmdline.OptionalArg(args)
			ctx, cancel := interrupt.Context(cmd.Context())
			defer cancel()
			return interrupt.Cause(ctx, runProblems(ctx, env, o))
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&o.rules, "rules", "", "rules `FILE` that overrides and extends the default rules")
	flags.StringVar(&o.console, "console", "", "`URL` of a console to fetch the problems from (default: $LOCKCTL_CONSOLE, or the context's)")
	flags.BoolVar(&o.printRules, "print-rules", false, "print the effective rules and exit")
	flags.BoolVar(&o.nagios, "nagios", false, "use the output format and exit codes of a Nagios plugin (3 if the check failed)")
	help.MarkAdvanced(flags, "nagios")
	return cmd
}

// runProblems lists the current problems. If there are any, it returns an error that carries their exit code.
func runProblems(ctx context.Context, env *cmdutil.Env, o problemsOptions) error {
	if o.printRules {
		return writeRules(env, o)
	}
	found, err := findProblems(ctx, env, o)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	open := slices.DeleteFunc(slices.Clone(found), func(p problems.Problem) bool { return p.Acknowledged != nil })
	if o.nagios {
		return reportToNagios(env, open, err)
	}
	if !env.JSON() {
		found = open
	}
	if writeErr := output.WriteProblems(env, found); writeErr != nil {
		return writeErr
	}
	return problemsResult(open, err)
}

func writeRules(env *cmdutil.Env, o problemsOptions) error {
	if _, err := consoleAddress(env, o); err != nil {
		return err
	}
	config, err := readRules(env, o.rules)
	if err != nil {
		return err
	}
	_, err = fmt.Fprint(env.Stdout, problems.Format(config.Rules))
	return err
}

// findProblems fetches the problems from a console, or checks the backends itself. It can return partial results with
// an error.
func findProblems(ctx context.Context, env *cmdutil.Env, o problemsOptions) ([]problems.Problem, error) {
	address, err := consoleAddress(env, o)
	if err != nil {
		return nil, err
	}
	if address != "" {
		return history.FetchProblems(ctx, env, address, o.prefix)
	}
	config, err := readRules(env, o.rules)
	if err != nil {
		return nil, err
	}
	return checkBackends(ctx, env, config.Rules, o.prefix)
}

// checkBackends checks all backends concurrently. If some of them fail, it still returns the problems of the others.
func checkBackends(ctx context.Context, env *cmdutil.Env, rules []problems.Rule, prefix string) ([]problems.Problem, error) {
	backends, err := backend.All(env)
	if err != nil {
		return nil, err
	}
	found, errs := make([][]problems.Problem, len(backends)), make([]error, len(backends))
	var wg sync.WaitGroup
	for i, b := range backends {
		wg.Go(func() {
			found[i], errs[i] = checkBackend(ctx, b, rules, prefix)
			if errs[i] != nil && len(backends) > 1 {
				errs[i] = fmt.Errorf("%s: %w", b.Label(), errs[i])
			}
		})
	}
	wg.Wait()
	all := slices.Concat(found...)
	problems.Sort(all)
	return all, oneline.Join(errs...)
}

func checkBackend(ctx context.Context, b backend.Backend, rules []problems.Rule, prefix string) ([]problems.Problem, error) {
	c, err := b.Open(ctx, backend.Options{NoCreate: true}) // a missing lock table must fail a monitoring check
	if errors.Is(err, recipes.ErrNoStore) && !errors.Is(err, recipes.ErrDenied) {
		return nil, fmt.Errorf("%w%s", err, b.LeasesHint())
	}
	if err != nil {
		return nil, err
	}
	defer c.Client.Close()
	readCtx, stop := backend.WhileResponsive(ctx, c)
	defer stop()
	source := problems.Source{Name: b.Label(), Engine: c.Client.Engine()}
	found, err := evaluateConfirmed(readCtx, rules, source, func() ([]recipes.Object, error) {
		return listWithCycles(readCtx, c, prefix)
	})
	if err != nil {
		return nil, interrupt.Cause(readCtx, err)
	}
	found = slices.DeleteFunc(found, func(p problems.Problem) bool { return !strings.HasPrefix(p.Name, prefix) })
	if c.Recipes == nil {
		return found, nil
	}
	switch _, err := c.Recipes.Freezes(readCtx); {
	case errors.Is(err, recipes.ErrConflict):
		found = append(found, problems.EvaluateFreezes(rules, source, err.Error(), time.Now())...)
	case err != nil:
		return found, interrupt.Cause(readCtx, err)
	}
	return found, nil
}

// listWithCycles lists the objects under a prefix, and the other locks of any deadlock that may involve them.
func listWithCycles(ctx context.Context, c *backend.Conn, prefix string) ([]recipes.Object, error) {
	objects, err := c.Client.Objects(ctx, recipes.Filter{Prefix: prefix, SummarizeAbove: recipes.LargeQueue})
	if err != nil || prefix == "" || !slices.ContainsFunc(objects, func(o recipes.Object) bool { return len(o.NestedWaits()) > 0 }) {
		return objects, err
	}
	locks, err := c.Client.Objects(ctx, recipes.Filter{Kinds: []recipes.Kind{recipes.KindLock}})
	return append(objects, slices.DeleteFunc(locks, func(o recipes.Object) bool {
		return strings.HasPrefix(o.Name, prefix) || len(o.NestedWaits()) == 0
	})...), err
}

// problemsResult returns the error that determines the exit code.
func problemsResult(found []problems.Problem, err error) error {
	critical := slices.ContainsFunc(found, func(p problems.Problem) bool { return p.Severity == problems.Critical })
	return cmdrun.MonitoringResult(critical, len(found) > 0, err)
}

// reportToNagios prints a summary line and one line per problem, and returns a Nagios plugin exit code.
func reportToNagios(env *cmdutil.Env, found []problems.Problem, err error) error {
	var lines []string
	for _, p := range found {
		lines = append(lines, fmt.Sprintf("%s %s %s: %s", p.Severity, p.Rule, cmp.Or(p.Name, p.Backend), p.Text))
	}
	return cmdrun.WriteNagios(env, problemsResult(found, err), human.Count(len(found), "problem"), err, lines)
}

// consoleVariable is the environment variable that provides the default for --console.
const consoleVariable = "LOCKCTL_CONSOLE"

// consoleAddress returns the URL of the console to fetch problems from, or "" to check the backends directly.
func consoleAddress(env *cmdutil.Env, o problemsOptions) (string, error) {
	local := o.rules != "" || o.printRules || len(env.Backends) > 0
	switch {
	case o.console == "" && local:
		return "", nil
	case o.console == "":
		return defaultConsole(env)
	case len(env.Contexts) > 0:
		return "", cmdutil.UsageErrorf("--console cannot be combined with --context, because the console uses its own backends")
	case local:
		return "", cmdutil.UsageErrorf("--console cannot be combined with --rules, --print-rules or --backend, because the console uses its own rules and backends")
	case backend.HasPassword(o.console):
		return "", cmdutil.UsageErrorf("--console contains a password, which other users can see in the process list; set the URL in %s instead", consoleVariable)
	}
	return o.console, nil
}

// defaultConsole returns the console in LOCKCTL_CONSOLE, or else that of the context, or "". With --context, the variable
// may well be left over from another environment, so it must agree with the context.
func defaultConsole(env *cmdutil.Env) (string, error) {
	variable := env.Getenv(consoleVariable)
	if variable != "" && len(env.Contexts) == 0 {
		return variable, nil
	}
	c, err := backend.ActiveContext(env)
	if c.Console != "" && variable != "" && !history.SameConsole(variable, c.Console) {
		return "", cmdutil.UsageErrorf("--context %s and %s select different consoles; unset %[2]s to use the context", c.Name, consoleVariable)
	}
	if c.Console != "" {
		return cmp.Or(variable, c.Console), nil
	}
	return "", err
}
