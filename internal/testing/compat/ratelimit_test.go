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

// sharesRateLimit overloads one limiter from old and new processes. All must be served, and no interval may exceed it.
func sharesRateLimit(t *testing.T, url string, p programs) {
	for policy, burst := range map[string]float64{"bucket": 30, "window": 0} {
		begun := time.Now()
		var peers []*process
		for _, program := range []string{p.old, p.now, p.old, p.now} {
			peers = append(peers, run(t, program, "limit", url, policy))
		}
		testwait.Eventually(t, "every process to be admitted", func() bool {
			return !slices.ContainsFunc(peers, func(p *process) bool { return strings.Count(p.said(), "admitted") < soak.Or(30, 200) })
		})
		var results []ratetrace.Result
		for _, peer := range peers {
			peer.end(t)
			for line := range strings.Lines(peer.said()) {
				var sent, answered int64
				if _, err := fmt.Sscanf(line, "admitted %d %d", &sent, &answered); err == nil {
					results = append(results, ratetrace.Result{
						Request: ratetrace.Request{N: 1}, Sent: time.Unix(0, sent).Sub(begun), Answered: time.Unix(0, answered).Sub(begun), OK: true,
					})
				}
			}
		}
		t.Logf("%s: %d admitted in %v", policy, len(results), time.Since(begun))
		require.Less(t, ratetrace.Overshoot(results, ratetrace.Limit{Tokens: 100, Per: time.Second, Burst: burst}), 0.01, policy)
	}
}
