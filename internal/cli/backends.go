package cli

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/internal/cli/backend"
	"github.com/lockctl/lockctl/internal/cli/cmdutil"
	"github.com/lockctl/lockctl/internal/cli/interrupt"
	"github.com/lockctl/lockctl/internal/cli/output"
	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/internal/termtext"
)

func newBackendsCommand(env *cmdutil.Env) *cobra.Command {
	cycles := 20
	cmd := &cobra.Command{
		Use:   "backends",
		Short: "Compare the supported stores and measure lock latency",
		Long: `Compare the guarantees of the supported stores. On every store, the lock of a crashed holder
is released when its TTL expires.

If backends are specified with --backend or LOCKCTL_BACKEND, show only those and measure their
latency by repeatedly acquiring and releasing a lock with a random name.`,
		Example: `  lockctl backends
  lockctl backends --backend etcd://10.0.0.1:2379 --backend postgres://app@db/app`,
		Args: nameArgs(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if cycles < 1 || cycles > 10000 {
				return cmdutil.UsageErrorf("--cycles must be between 1 and 10000, not %d", cycles)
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

// comparisonJSON is a system, and how long it took.
type comparisonJSON struct {
	System string `json:"system"` // the scheme of its URLs
	backend.Guarantees
	*latencyJSON
}

// latencyJSON is how long the cycles took on a backend.
type latencyJSON struct {
	Backend string `json:"backend"`
	Cycles  int    `json:"cycles"`
	// Times are in milliseconds: the median, and the least that 99 % did not exceed.
	Acquire    float64 `json:"acquire_ms"`
	AcquireP99 float64 `json:"acquire_p99_ms"`
	Release    float64 `json:"release_ms"`
}

// runBackends writes the comparison: of the backends that are named, or else of all kinds.
func runBackends(ctx context.Context, env *cmdutil.Env, cycles int) error {
	var all []comparisonJSON
	if !backend.Configured(env) {
		for _, e := range backend.Stores() {
			all = append(all, comparisonJSON{System: e.Schemes[0], Guarantees: e.Guarantees})
		}
		return writeComparison(env, all)
	}
	backends, err := backend.All(env)
	if err != nil {
		return err
	}
	for _, b := range backends {
		m, err := measureLatency(ctx, b, cycles)
		if err != nil {
			return fmt.Errorf("%s: %w", b.Label(), err)
		}
		all = append(all, comparisonJSON{b.Store.Schemes[0], b.Store.Guarantees, m})
	}
	return writeComparison(env, all)
}

// measureLatency takes and releases a lock that nobody else wants.
func measureLatency(ctx context.Context, b backend.Backend, cycles int) (m *latencyJSON, err error) {
	c, err := b.Open(ctx, backend.Options{})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, c.Client.Close()) }()
	lock := backend.LockOptions{Names: []string{"lockctl-backends-" + rand.Text()}}
	var acquires, releases []time.Duration
	for i := range cycles + 1 {
		ctx, cancel := context.WithTimeout(ctx, backend.RequestTimeout)
		begin := time.Now()
		held, err := c.Lock(ctx, lock)
		taken := time.Now()
		if err == nil {
			err = held.Unlock(ctx)
		}
		cancel()
		if err != nil {
			return nil, err
		}
		if i > 0 { // the first opens the session, and connections
			acquires, releases = append(acquires, taken.Sub(begin)), append(releases, time.Since(taken))
		}
	}
	return &latencyJSON{b.Label(), cycles, output.QuantileMillis(acquires, 0.5), output.QuantileMillis(acquires, 0.99), output.QuantileMillis(releases, 0.5)}, nil
}

func writeComparison(env *cmdutil.Env, all []comparisonJSON) error {
	if env.JSON() {
		return output.WriteEachJSON(env, all, func(c comparisonJSON) any { return c })
	}
	table := termtext.Table{Header: []string{"STORE", "CONSISTENCY", "ORDER", "FENCING", "WAKE-UP", "LOST ON FAILOVER"}}
	timed := slices.ContainsFunc(all, func(c comparisonJSON) bool { return c.latencyJSON != nil })
	if timed {
		most := "P99"
		if all[0].Cycles < statejson.EnoughForP99 { // it is the same
			most = "MAX"
		}
		table.Header = append(table.Header, "ACQUIRE", most, "RELEASE")
		table.Right = []bool{false, false, false, false, false, false, true, true, true}
	} else {
		table.Right = make([]bool, len(table.Header))
	}
	for _, c := range all {
		row := []string{c.System, c.Consistency, c.Order, c.Fencing, c.WakeUp, c.Failover}
		if timed {
			row[0] = termtext.Escape(c.Backend)
			row = append(row, output.Millis(c.Acquire), output.Millis(c.AcquireP99), output.Millis(c.Release))
		}
		table.Rows = append(table.Rows, row)
	}
	return table.Write(env.Stdout)
}
