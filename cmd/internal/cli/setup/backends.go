package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdline"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/interrupt"
	"github.com/lockctl/lockctl/cmd/internal/output"
	"github.com/lockctl/lockctl/internal/checkup"
	"github.com/lockctl/lockctl/internal/checkup/scratch"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/internal/text/oneline"
	"github.com/lockctl/lockctl/internal/text/termtext"
	"github.com/lockctl/lockctl/recipes"
)

const defaultCycles = 20

func checkCycles(cycles int) error {
	if cycles < 1 || cycles > 10000 {
		return cmdutil.UsageErrorf("--cycles must be between 1 and 10000, not %d", cycles)
	}
	return nil
}

// NewBackendsCommand returns "lockctl backends".
func NewBackendsCommand(env *cmdutil.Env) *cobra.Command {
	cycles := defaultCycles
	cmd := &cobra.Command{
		Use:   "backends",
		Short: "Compare the supported stores and measure lock latency",
		Long: `Compare the guarantees of the supported stores. On every store, the lock of a crashed holder
is released when its TTL expires.

On a SQL database or Redis, "hold" and "elect" wait in FIFO order only after a command that needs more, such
as "lockctl job", has set the backend up for recipes. Until then, their locks are unordered leases.

If backends are specified with --backend or LOCKCTL_BACKEND, show only those and measure their
latency by repeatedly acquiring and releasing a temporary lock. This also runs the checks of
"lockctl doctor", and exits with code 2 if a backend has a critical finding.`,
		Example: `  lockctl backends
  lockctl backends --backend etcd://10.0.0.1:2379 --backend postgres://app@db/app`,
		Args: cmdline.NameArgs(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := checkCycles(cycles); err != nil {
				return err
			}
			if cmd.Flags().Changed("cycles") && !backend.Configured(env) {
				return cmdutil.UsageErrorf("--cycles requires a backend: set --backend or LOCKCTL_BACKEND")
			}
			ctx, cancel := interrupt.Context(cmd.Context())
			defer cancel()
			return interrupt.Cause(ctx, runBackends(ctx, env, cycles))
		},
	}
	cmd.Flags().IntVar(&cycles, "cycles", cycles, "`NUMBER` of times to acquire and release the lock on each backend")
	return cmd
}

// comparisonJSON describes one store or backend in the output of "lockctl backends".
type comparisonJSON struct {
	System string `json:"system"` // the store's URL scheme
	backend.Guarantees
	Recipes  string            `json:"recipes"`            // the recipes that the store runs: "all", "locks, elections" or "locks"
	Caveat   string            `json:"caveat,omitempty"`   // what to know before choosing the store
	Findings []checkup.Finding `json:"findings,omitempty"` // the backend's findings that are not "ok"
	*latencyJSON
}

// newComparison describes a store. guarantees are those of the store, or of the client that was measured.
func newComparison(store backend.Store, guarantees backend.Guarantees, m *latencyJSON) comparisonJSON {
	return comparisonJSON{store.Schemes[0], guarantees, store.Recipes(), store.Caveat, nil, m}
}

// latencyJSON is the measured latency of a backend.
type latencyJSON struct {
	Backend    string  `json:"backend"`        // the backend that was measured
	Cycles     int     `json:"cycles"`         // the number of times that the lock was acquired and released
	Acquire    float64 `json:"acquire_ms"`     // the median acquisition latency, in milliseconds
	AcquireP99 float64 `json:"acquire_p99_ms"` // the 99th percentile of the acquisition latency, in milliseconds
	Release    float64 `json:"release_ms"`     // the median release latency, in milliseconds
}

// runBackends compares the configured backends or, if there are none, all supported stores.
func runBackends(ctx context.Context, env *cmdutil.Env, cycles int) error {
	var all []comparisonJSON
	if !backend.Configured(env) {
		for _, store := range backend.Stores() {
			all = append(all, newComparison(store, store.Guarantees, nil))
		}
		return writeComparison(env, all)
	}
	backends, err := backend.All(env)
	if err != nil {
		return err
	}
	var unfit []error
	for _, b := range backends {
		described, err := describeBackend(ctx, env, b, cycles)
		if err != nil {
			return fmt.Errorf("%s: %w", b.Label(), err)
		}
		all = append(all, described)
		for _, f := range described.Findings {
			if f.Severity == checkup.Critical {
				unfit = append(unfit, fmt.Errorf("%s is not fit for locks: %s", b.Label(), f.Text))
			}
		}
	}
	if err := writeComparison(env, all); err != nil || len(unfit) == 0 {
		return err
	}
	return cmdutil.Errorf(cmdutil.ExitCritical, `%w; run "lockctl doctor" for the remedy`, oneline.Join(unfit...))
}

// describeBackend measures a backend, and corrects its store's guarantees by what the checks of doctor find.
func describeBackend(ctx context.Context, env *cmdutil.Env, b backend.Backend, cycles int) (comparisonJSON, error) {
	store, m, err := measureBackend(ctx, env, b, backend.Options{}, cycles)
	if err != nil {
		return comparisonJSON{}, err
	}
	r, err := b.Diagnose(ctx, checkup.Options{})
	if r == nil || ctx.Err() != nil { // other failures are findings, because the measurement is still valid
		return comparisonJSON{}, cmp.Or(ctx.Err(), err)
	}
	described := newComparison(b.Store, store.Given(r), m)
	described.Findings = slices.DeleteFunc(r.Findings(), func(f checkup.Finding) bool { return f.Severity == checkup.OK })
	return described, nil
}

// measureBackend measures a backend as "lockctl hold" would use it, and returns the store as that client sees it.
func measureBackend(ctx context.Context, env *cmdutil.Env, b backend.Backend, o backend.Options, cycles int) (backend.Store, *latencyJSON, error) {
	c, err := b.Open(ctx, o)
	if err != nil {
		return backend.Store{}, nil, err
	}
	m, err := measureLatency(ctx, c, cycles)
	if closeErr := c.Client.Close(); closeErr != nil && err == nil { // the measurement is still valid
		env.Logf("%s: %v", b.Label(), closeErr)
	}
	return c.Backend.Store, m, err
}

// measureLatency repeatedly acquires and releases an uncontended lock. Closing a lease client removes what the store keeps
// for that lock.
func measureLatency(ctx context.Context, c *backend.Conn, cycles int) (*latencyJSON, error) {
	b := c.Backend
	lock := backend.LockOptions{Names: []string{scratch.Unique()}}
	if b.Store.HasLeases() { // a client that does not delete the row then leaves only one, however often this runs
		lock = backend.LockOptions{Names: []string{scratch.Shared}, Try: true}
	}
	var acquires, releases []time.Duration
	for i := range cycles + 1 {
		ctx, cancel := context.WithTimeout(ctx, c.Timeout())
		start := time.Now()
		held, err := c.Lock(ctx, lock)
		if errors.Is(err, recipes.ErrHeld) { // another process is measuring too
			lock.Names, start = []string{scratch.Unique()}, time.Now()
			held, err = c.Lock(ctx, lock)
		}
		acquired := time.Now()
		if err == nil {
			err = held.Unlock(ctx)
		}
		cancel()
		if err != nil {
			return nil, fmt.Errorf("measure the latency of a lock: %w", backend.WithoutProbe(err))
		}
		if i > 0 { // the first cycle also opens the session and the connections
			acquires, releases = append(acquires, acquired.Sub(start)), append(releases, time.Since(acquired))
		}
	}
	return &latencyJSON{b.Label(), cycles, output.QuantileMillis(acquires, 0.5), output.QuantileMillis(acquires, 0.99), output.QuantileMillis(releases, 0.5)}, nil
}

func writeComparison(env *cmdutil.Env, all []comparisonJSON) error {
	if env.JSON() {
		return output.WriteEachJSON(env, all, func(c comparisonJSON) any { return c })
	}
	table := termtext.Table{Header: []string{"STORE", "RECIPES", "CONSISTENCY", "ORDER", "FENCING", "WAKE-UP", "LOST ON FAILOVER"}}
	measured := slices.ContainsFunc(all, func(c comparisonJSON) bool { return c.latencyJSON != nil })
	if measured {
		tail := "P99"
		if all[0].Cycles < human.MinSamplesP99 { // with so few samples, P99 is the maximum
			tail = "MAX"
		}
		table.Header = append(table.Header, "ACQUIRE", tail, "RELEASE")
		table.AlignRight = []bool{false, false, false, false, false, false, false, true, true, true}
	} else {
		table.AlignRight = make([]bool, len(table.Header))
	}
	for _, c := range all {
		row := []string{c.System, c.Recipes, c.Consistency, c.Order, c.Fencing, c.WakeUp, c.Failover}
		if measured {
			row[0] = termtext.Escape(c.Backend)
			row = append(row, output.Millis(c.Acquire), output.Millis(c.AcquireP99), output.Millis(c.Release))
		}
		table.Rows = append(table.Rows, row)
	}
	if err := table.Write(env.Stdout); err != nil {
		return err
	}
	written := map[string]bool{"": true}
	for _, c := range all {
		if !written[c.Caveat] {
			written[c.Caveat] = true
			if _, err := fmt.Fprintf(env.Stdout, "\n%s\n", c.Caveat); err != nil {
				return err
			}
		}
	}
	return nil
}
