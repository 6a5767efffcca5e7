package cli

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/internal/termtext"
)

func (a *app) backendsCommand() *cobra.Command {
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
		Args: arguments(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if cycles < 1 || cycles > 10000 {
				return usageError("--cycles must be between 1 and 10000, not %d", cycles)
			}
			if cmd.Flags().Changed("cycles") && !a.named() {
				return usageError("--cycles requires a backend: set --backend or LOCKCTL_BACKEND")
			}
			ctx, cancel := interruptible(cmd.Context())
			defer cancel()
			return because(ctx, a.compare(ctx, cycles))
		},
	}
	cmd.Flags().IntVar(&cycles, "cycles", cycles, "`NUMBER` of times to acquire and release the lock on each backend")
	return cmd
}

// compared is a system, and how long it took.
type compared struct {
	System string `json:"system"` // the scheme of its URLs
	about
	*measured
}

// measured is how long the cycles took on a backend.
type measured struct {
	Backend string `json:"backend"`
	Cycles  int    `json:"cycles"`
	// Times are in milliseconds: the median, and the least that 99 % did not exceed.
	Acquire    float64 `json:"acquire_ms"`
	AcquireP99 float64 `json:"acquire_p99_ms"`
	Release    float64 `json:"release_ms"`
}

// named reports whether the user has named a backend.
func (a *app) named() bool { return len(a.backends) > 0 || a.env("LOCKCTL_BACKEND") != "" }

// compare writes the comparison: of the backends that are named, or else of all kinds.
func (a *app) compare(ctx context.Context, cycles int) error {
	var all []compared
	if !a.named() {
		for _, e := range engines {
			all = append(all, compared{System: e.schemes[0], about: e.about})
		}
		return a.writeComparison(all)
	}
	backends, err := a.allBackends()
	if err != nil {
		return err
	}
	for _, b := range backends {
		m, err := b.measure(ctx, cycles)
		if err != nil {
			return fmt.Errorf("%s: %w", b.called(), err)
		}
		all = append(all, compared{b.engine.schemes[0], b.engine.about, m})
	}
	return a.writeComparison(all)
}

// measure takes and releases a lock that nobody else wants.
func (b backend) measure(ctx context.Context, cycles int) (m *measured, err error) {
	s, err := b.open(ctx, dialOptions{})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	lock := holdOptions{names: []string{"lockctl-backends-" + rand.Text()}}
	var acquires, releases []time.Duration
	for i := range cycles + 1 {
		ctx, cancel := context.WithTimeout(ctx, answerTimeout)
		begin := time.Now()
		held, err := lock.take(ctx, s)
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
	return &measured{b.called(), cycles, quantile(acquires, 0.5), quantile(acquires, 0.99), quantile(releases, 0.5)}, nil
}

// quantile is in milliseconds.
func quantile(times []time.Duration, q float64) float64 {
	sorted := slices.Sorted(slices.Values(times))
	return float64(sorted[int(q*float64(len(sorted)-1)+0.5)].Microseconds()) / 1000
}

func (a *app) writeComparison(all []compared) error {
	if a.json() {
		for _, c := range all {
			if err := a.writeJSON(c); err != nil {
				return err
			}
		}
		return nil
	}
	table := termtext.Table{Header: []string{"STORE", "CONSISTENCY", "ORDER", "FENCING", "WAKE-UP", "LOST ON FAILOVER"}}
	timed := slices.ContainsFunc(all, func(c compared) bool { return c.measured != nil })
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
			row = append(row, millis(c.Acquire), millis(c.AcquireP99), millis(c.Release))
		}
		table.Rows = append(table.Rows, row)
	}
	return table.Write(a.Stdout)
}

func millis(ms float64) string { return fmt.Sprintf("%.2f ms", ms) }
