package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/internal/oneline"
	"github.com/lockctl/lockctl/internal/termtext"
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

func (a *app) problemsCommand() *cobra.Command {
	o := problemsOptions{}
	cmd := &cobra.Command{
		Use:   "problems [PREFIX]",
		Short: "List problems, such as long holds, late jobs and dead letters",
		Long: `List current problems, such as locks that have been held too long, jobs that no process is running,
and dead letters. With PREFIX, check only the objects whose names start with PREFIX.

Rules define what counts as a problem. To customize them, save the output of --print-rules to a file,
edit the file, and pass it to --rules.

By default, this command checks the backends once. With --console, it fetches the problems from a
running console instead. A console monitors the backends continuously, so it also detects elections
without a leader, lost locks and unreachable backends. Problems that were acknowledged in the console
do not affect the exit code, and appear only in JSON output.

Exit codes:
    0  no problems
    1  warnings only
    2  at least one critical problem
  64+  the check failed (for example, 69 if a backend is unavailable)`,
		Example: `  lockctl problems
  lockctl problems jobs/ --rules rules.yml
  lockctl problems --console http://127.0.0.1:8700/ -o json`,
		Args: arguments(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			o.prefix = argument(args)
			ctx, cancel := interruptible(cmd.Context())
			defer cancel()
			return because(ctx, a.problems(ctx, o))
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&o.rules, "rules", "", "rules `FILE` that overrides and extends the default rules")
	flags.StringVar(&o.console, "console", "", "`URL` of a console to fetch the problems from (default: $LOCKCTL_CONSOLE)")
	flags.BoolVar(&o.printRules, "print-rules", false, "print the effective rules and exit")
	flags.BoolVar(&o.nagios, "nagios", false, "use the output format and exit codes of a Nagios plugin (3 if the check failed)")
	rare(flags, "nagios")
	return cmd
}

// problems lists what is wrong. Its error has the exit code also where nothing has failed.
func (a *app) problems(ctx context.Context, o problemsOptions) error {
	if o.printRules {
		return a.writeRules(o)
	}
	found, err := a.findProblems(ctx, o)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	open := slices.DeleteFunc(slices.Clone(found), func(p problems.Problem) bool { return p.Acknowledged != nil })
	if o.nagios {
		return a.reportToNagios(open, err)
	}
	if !a.json() {
		found = open
	}
	if written := a.writeProblems(found); written != nil {
		return written
	}
	return verdict(open, err)
}

func (a *app) writeRules(o problemsOptions) error {
	if _, err := a.consoleOf(o); err != nil {
		return err
	}
	config, err := a.readRules(o.rules)
	if err != nil {
		return err
	}
	_, err = fmt.Fprint(a.Stdout, problems.Format(config.Rules))
	return err
}

// findProblems asks a console, or looks itself. With an error it returns what it has found all the same.
func (a *app) findProblems(ctx context.Context, o problemsOptions) ([]problems.Problem, error) {
	address, err := a.consoleOf(o)
	if err != nil {
		return nil, err
	}
	if address != "" {
		return a.askConsole(ctx, address, o.prefix)
	}
	config, err := a.readRules(o.rules)
	if err != nil {
		return nil, err
	}
	return a.lookForProblems(ctx, config.Rules, o.prefix)
}

// readRules reads a file of rules and logs its warnings; "" is none.
func (a *app) readRules(file string) (problems.Config, error) {
	if file == "" {
		return problems.Config{Rules: problems.Defaults()}, nil
	}
	data, err := os.ReadFile(file)
	if err != nil {
		return problems.Config{}, usageError("--rules: %w", err)
	}
	config, err := problems.Read(file, data)
	if err != nil {
		return problems.Config{}, &exit{exitUsage, err}
	}
	for _, warning := range config.Warnings {
		a.say("warning: %s", warning)
	}
	return config, nil
}

// lookForProblems looks at all backends. With an error it returns what it has found on the others.
func (a *app) lookForProblems(ctx context.Context, rules []problems.Rule, prefix string) ([]problems.Problem, error) {
	backends, err := a.allBackends()
	if err != nil {
		return nil, err
	}
	found, errs := make([][]problems.Problem, len(backends)), make([]error, len(backends))
	var looking sync.WaitGroup
	for i, b := range backends {
		looking.Go(func() {
			found[i], errs[i] = b.problems(ctx, rules, prefix)
			if errs[i] != nil && len(backends) > 1 {
				errs[i] = fmt.Errorf("%s: %w", b.called(), errs[i])
			}
		})
	}
	looking.Wait()
	all := slices.Concat(found...)
	problems.Sort(all)
	return all, oneline.Join(errs...)
}

func (b backend) problems(ctx context.Context, rules []problems.Rule, prefix string) ([]problems.Problem, error) {
	s, err := b.open(ctx, dialOptions{looks: true})
	if err != nil {
		return nil, err
	}
	defer s.Close()
	answering, stop := whileAnswering(ctx, s)
	defer stop()
	objects, err := s.Objects(answering, recipes.Filter{Prefix: prefix})
	if err != nil {
		return nil, because(answering, err)
	}
	return problems.Evaluate(rules, problems.Source{Name: b.called(), Engine: s.Engine()}, objects, time.Now()), nil
}

// verdict is the exit code: something critical counts more than that not everything is known, and that more than
// warnings.
func verdict(found []problems.Problem, err error) error {
	critical := slices.ContainsFunc(found, func(p problems.Problem) bool { return p.Severity == problems.Critical })
	switch {
	case critical:
		return &exit{exitCritical, err}
	case err != nil:
		return err
	case len(found) > 0:
		return &exit{code: exitWarning}
	}
	return nil
}

func (a *app) writeProblems(found []problems.Problem) error {
	if a.json() {
		for _, p := range found {
			if err := a.writeJSON(p); err != nil {
				return err
			}
		}
		return nil
	}
	if len(found) == 0 {
		return nil
	}
	several := slices.ContainsFunc(found, func(p problems.Problem) bool { return p.Backend != found[0].Backend })
	table := termtext.Table{
		Header: []string{"SEVERITY", "RULE", "NAME", "AGE", "PROBLEM"},
		Right:  []bool{false, false, false, true, false},
	}
	now := time.Now()
	for _, p := range found {
		name := cmp.Or(p.Name, p.Backend)
		if several && p.Name != "" {
			name += " on " + p.Backend
		}
		lasted := ""
		if !p.Since.IsZero() {
			lasted = age(p.Since, now)
		}
		table.Rows = append(table.Rows, []string{
			string(p.Severity), p.Rule, termtext.Escape(name), lasted, termtext.Escape(oneline.Text(p.Text)),
		})
	}
	return table.Write(a.Stdout)
}

// reportToNagios writes a line that sums up, and one for each problem. The exit code is one that plugins have.
func (a *app) reportToNagios(found []problems.Problem, err error) error {
	state, code := "OK", exitOK
	var e *exit
	switch result := verdict(found, err); {
	case result == nil:
	case errors.As(result, &e) && e.code == exitCritical:
		state, code = "CRITICAL", exitCritical
	case errors.As(result, &e) && e.code == exitWarning:
		state, code = "WARNING", exitWarning
	default:
		state, code = "UNKNOWN", exitUnknown
	}
	said := count(len(found), "problem")
	if err != nil {
		said += "; " + inFlags(err)
	}
	lines := []string{"LOCKCTL " + state + " - " + said}
	for _, p := range found {
		lines = append(lines, fmt.Sprintf("%s %s %s: %s", p.Severity, p.Rule, cmp.Or(p.Name, p.Backend), p.Text))
	}
	for _, line := range lines { // what follows a "|" would be taken for measurements
		line = strings.ReplaceAll(termtext.Escape(oneline.Text(line)), "|", "/")
		if _, err := fmt.Fprintln(a.Stdout, line); err != nil {
			return err
		}
	}
	if code == exitOK {
		return nil
	}
	return &exit{code: code}
}
