package compat_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/ratetrace"
	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/internal/testing/testwait"
)

// checkSharedRateLimit overloads one limiter from old and new processes. Every process must be admitted, and no
// interval may exceed the limit.
func checkSharedRateLimit(t *testing.T, url string, p programs) {
	for policy, burst := range map[string]float64{"bucket": 30, "window": 0} {
		start := time.Now()
		var peers []*process
		for _, program := range []string{p.old, p.current, p.old, p.current} {
			peers = append(peers, run(t, program, "limit", url, policy))
		}
		testwait.Eventually(t, "every process to be admitted", func() bool {
			return !slices.ContainsFunc(peers, func(p *process) bool { return strings.Count(p.output(), "admitted") < soak.Or(30, 200) })
		})
		var results []ratetrace.Result
		for _, peer := range peers {
			peer.stop(t)
			for line := range strings.Lines(peer.output()) {
				var sent, answered int64
				if _, err := fmt.Sscanf(line, "admitted %d %d", &sent, &answered); err == nil {
					results = append(results, ratetrace.Result{
						Request: ratetrace.Request{N: 1}, Sent: time.Unix(0, sent).Sub(start), Answered: time.Unix(0, answered).Sub(start), OK: true,
					})
				}
			}
		}
		t.Logf("%s: %d admitted in %v", policy, len(results), time.Since(start))
		require.Less(t, ratetrace.Overshoot(results, ratetrace.Limit{Tokens: 100, Per: time.Second, Burst: burst}), 0.01, policy)
	}
}
