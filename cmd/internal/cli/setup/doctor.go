package setup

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
	"github.com/lockctl/lockctl/cmd/internal/interrupt"
	"github.com/lockctl/lockctl/cmd/internal/output"
	"github.com/lockctl/lockctl/internal/checkup"
	"github.com/lockctl/lockctl/internal/input/parse"
	"github.com/lockctl/lockctl/internal/permission"
	"github.com/lockctl/lockctl/internal/text/oneline"
	"github.com/lockctl/lockctl/recipes"
)

// doctorOptions are the flags of doctor.
type doctorOptions struct {
	ttl                  parse.TTL
	lock                 string
	ignore               []checkup.ID
	needs                []permission.Use
	cycles               int
	latency, all, nagios bool
}

// NewDoctorCommand returns "lockctl doctor".
func NewDoctorCommand(env *cmdutil.Env) *cobra.Command {
	o := doctorOptions{cycles: defaultCycles}
	cmd := &cobra.Command{
		Use:   "doctor",
		Short: "Check whether a backend is fit for locks",
		Long: `Check whether a backend is fit for locks, and print a remedy for each finding. The checks cover each
server's reachability and version, durability, replication, eviction, quotas, permissions,
certificates, clocks, and limits on sessions and connections.

This command changes nothing on the backend, except that --latency acquires a temporary lock.
A check that cannot run, for example for lack of permission, is reported as unknown. A state that
a stock server hides from ordinary users is reported as info, marked "not verified".

Exit codes:
    0  no warnings, and no check is unknown
    1  warnings only
    2  at least one critical finding
  64+  a check could not run (77 if access was denied, otherwise 69)`,
		Example: `  lockctl doctor
  lockctl doctor --backend etcd://etcd1,etcd2,etcd3/locks --latency
  lockctl doctor --needs queues,limits
  lockctl doctor --ignore single-member,durability --nagios`,
		Args: cmdline.NameArgs(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := o.check(cmd.Flags().Changed); err != nil {
				return err
			}
			ctx, cancel := interrupt.Context(cmd.Context())
			defer cancel()
			return interrupt.Cause(ctx, runDoctor(ctx, env, o))
		},
	}
	flags := cmd.Flags()
	flags.BoolVar(&o.all, "all", false, "also list the checks that passed")
	flags.Var(choicesFlag[permission.Use]{&o.needs, permission.Uses(), "use"}, "needs",
		"check only the permissions for these `USES` (comma-separated, such as locks,queues or view), and treat any missing one as critical")
	flags.Var(choicesFlag[checkup.ID]{&o.ignore, checkup.IDs(), "check"}, "ignore", "exclude the findings of these `CHECKS` (comma-separated) from the text output and the exit code")
	flags.Var(cmdline.TTLValue(&o.ttl), "ttl", "`DURATION`: the TTL to check against (default: the backend URL's ttl, or 15s; 40s on ZooKeeper)")
	flags.BoolVar(&o.latency, "latency", false, "also measure the latency of a temporary lock, and compare it with the TTL")
	flags.IntVar(&o.cycles, "cycles", o.cycles, "`NUMBER` of times that --latency acquires and releases the lock")
	flags.StringVar(&o.lock, "lock", "", "lock `NAME` for which to check permissions, if the user may use only some names")
	flags.BoolVar(&o.nagios, "nagios", false, "use the output format and exit codes of a Nagios plugin (3 if a check could not run)")
	help.MarkAdvanced(flags, "cycles", "lock", "nagios")
	return cmd
}

func (o doctorOptions) check(isSet func(flag string) bool) error {
	switch {
	case isSet("cycles") && !o.latency:
		return cmdutil.UsageErrorf("--cycles requires --latency")
	case isSet("lock") && o.lock == "":
		return cmdutil.UsageErrorf("--lock requires a lock name")
	case isSet("ttl"):
		return cmp.Or(backend.CheckTTL("--ttl", o.ttl), checkCycles(o.cycles))
	}
	return checkCycles(o.cycles)
}

// runDoctor prints the findings. Unless all is well, it returns an error that carries their exit code.
func runDoctor(ctx context.Context, env *cmdutil.Env, o doctorOptions) error {
	byBackend, err := diagnoseAll(ctx, env, o)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	all := slices.Concat(byBackend...)
	open := slices.DeleteFunc(slices.Clone(all), func(f output.Finding) bool {
		return f.Ignored || f.Severity == checkup.OK || f.Severity == checkup.Info
	})
	has := func(severity checkup.Severity) bool {
		return slices.ContainsFunc(open, func(f output.Finding) bool { return f.Severity == severity })
	}
	result := cmdrun.MonitoringResult(has(checkup.Critical), has(checkup.Warning), cmp.Or(err, unknownError(open)))
	if !o.nagios {
		return cmp.Or(output.WriteFindings(env, byBackend, o.all), result)
	}
	var lines []string
	for _, f := range open {
		lines = append(lines, fmt.Sprintf("%s %s %s: %s; %s", f.Severity, f.ID, cmp.Or(f.Member, f.Backend), f.Text, f.Remedy))
	}
	return cmdrun.WriteNagios(env, result, output.SummarizeFindings(all), err, lines)
}

// unknownError returns an error that names the checks that could not run, or nil if there are none.
func unknownError(findings []output.Finding) error {
	var ids []string
	code := cmdutil.ExitDenied
	for _, f := range findings {
		if f.Severity != checkup.Unknown {
			continue
		}
		if !slices.Contains(ids, string(f.ID)) {
			ids = append(ids, string(f.ID))
		}
		if !errors.Is(f.Err, recipes.ErrDenied) {
			code = cmdutil.ExitUnavailable
		}
	}
	if len(ids) == 0 {
		return nil
	}
	return cmdutil.Errorf(code, "some checks could not run; apply their remedies, or add --ignore %s", strings.Join(ids, ","))
}

// diagnoseAll checks all backends concurrently. If some of them are unusable, it still returns the findings of the others.
func diagnoseAll(ctx context.Context, env *cmdutil.Env, o doctorOptions) ([][]output.Finding, error) {
	backends, err := backend.All(env)
	if err != nil {
		return nil, err
	}
	found, errs := make([][]output.Finding, len(backends)), make([]error, len(backends))
	var wg sync.WaitGroup
	for i, b := range backends {
		wg.Go(func() {
			found[i], errs[i] = diagnose(ctx, env, b, o)
			if errs[i] != nil && len(backends) > 1 {
				errs[i] = fmt.Errorf("%s: %w", b.Label(), errs[i])
			}
		})
	}
	wg.Wait()
	return found, oneline.Join(errs...)
}

func diagnose(ctx context.Context, env *cmdutil.Env, b backend.Backend, o doctorOptions) (found []output.Finding, err error) {
	r, err := b.Diagnose(ctx, checkup.Options{TTL: o.ttl.Min, MaxTTL: o.ttl.Max, Lock: o.lock, Needs: o.needs})
	if r == nil {
		return nil, err
	}
	if o.latency && err == nil {
		checkLatency(ctx, env, b, r, o)
	}
	for _, f := range r.Findings() {
		ignored := f.Severity != checkup.OK && slices.Contains(o.ignore, f.ID)
		found = append(found, output.Finding{Backend: b.Label(), Engine: r.Engine, Finding: f, Ignored: ignored})
	}
	return found, err
}

func checkLatency(ctx context.Context, env *cmdutil.Env, b backend.Backend, r *checkup.Report, o doctorOptions) {
	// With a longer TTL than the one to check, a slow backend still completes the measurement.
	options := backend.Options{NoCreate: true, AllowMissing: true, TTL: parse.TTL{Min: max(r.TTL, measuringTTL)}}
	_, m, err := measureBackend(ctx, env, b, options, o.cycles)
	switch {
	case errors.Is(err, recipes.ErrNoStore):
		r.Unknown(checkup.Latency, errors.New("the lock table does not exist"), "run the check again after the first lock")
	case err != nil:
		r.Unknown(checkup.Latency, err, "make sure that the user can acquire locks")
	default:
		duration := func(ms float64) time.Duration { return time.Duration(ms * float64(time.Millisecond)) }
		r.CheckLatency(duration(m.Acquire), duration(m.AcquireP99))
	}
}

const measuringTTL = 15 * time.Second

// A choicesFlag is a list of words from a fixed set.
type choicesFlag[T ~string] struct {
	chosen *[]T
	valid  []T
	noun   string
}

// String implements [pflag.Value]. It is empty so that the help shows no default.
func (c choicesFlag[T]) String() string { return "" }

// Type implements [pflag.Value].
func (c choicesFlag[T]) Type() string { return strings.ToUpper(c.noun) + "S" }

// Set implements [pflag.Value]. It appends a comma-separated list of words.
func (c choicesFlag[T]) Set(text string) error {
	words, err := parse.List(text)
	if err != nil {
		return err
	}
	var valid []string
	for _, word := range c.valid {
		valid = append(valid, string(word))
	}
	for _, word := range words {
		if !slices.Contains(valid, word) {
			return fmt.Errorf("unknown %s %q; valid %[1]ss are %[3]s", c.noun, word, strings.Join(valid, ", "))
		}
		*c.chosen = append(*c.chosen, T(word))
	}
	return nil
}
