package main

import (
	"bytes"
	"context"
	"math"
	"regexp"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/internal/testing/tier"
)

// This is a smoke test with very short runs. Contenders that are not installed still get a row.
func TestRateReportCoversAllContenders(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	var out, progress bytes.Buffer
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	// The goals apply to lockctl with 8 processes.
	rows := soak.Or("strict/(8/"+rateLeased+"|1/.*)$", "strict/8/|million/1/lockctl$")
	rows += "|paced-100-90/" + soak.Or("8/lockctl$", "8/")
	err := run(ctx, []string{ratesCommand, "-dir", t.TempDir(), "-duration", "300ms", "-warm", "200ms", "-run", rows}, &out, &progress)
	require.NoError(t, err, "%s", &progress)
	for _, contender := range []string{rateLeased, rateExact, rateLocal, rateRedis, rateEtcdCAS} {
		require.Regexp(t, `\| `+contender+` \| `+soak.Or("1", "8")+` \| `, out.String())
	}
	require.Contains(t, out.String(), "| strict | overshoot ≤ 0 in every window | 0 | met |")
	// 90 requests per second for 300 ms are 27, whether they were sent or skipped.
	paced := regexp.MustCompile(`(?s)\| False rejections \| Commits/s .*?\| lockctl \| 8 \| (\d+) \| (\d+) \|`).FindStringSubmatch(out.String())
	require.NotNil(t, paced, "%s", &out)
	sent, _ := strconv.Atoi(paced[1])
	skipped, _ := strconv.Atoi(paced[2])
	require.Equal(t, 27, sent+skipped)
	require.Contains(t, out.String(), "| paced-100-90 | lockctl | false rejections under 1% | 8 | ")
	require.Error(t, run(ctx, []string{ratesCommand, "-run", "("}, &out, &progress))
	require.Error(t, rateWorker("{", nil, nil))
}

func TestOvershoot(t *testing.T) {
	limit := rateLimit{Rate: 1000, Burst: 10}
	require.Zero(t, overshoot([]int64{11, 1, 0, 0, 2}, limit))
	require.InDelta(t, 4, overshoot([]int64{0, 0, 15, 0, 0}, limit), 1e-9)
	require.InDelta(t, 3, overshoot([]int64{0, 7, 0, 9, 0, 0, 0, 0, 0, 0, 5}, limit), 1e-9)
}

func TestHistogramQuantiles(t *testing.T) {
	var h, other histogram
	for ns := int64(1); ns <= 1_000_000; ns += 7 {
		if ns%2 == 0 {
			h.add(ns)
		} else {
			other.add(ns)
		}
	}
	h.merge(other)
	for _, q := range []float64{0.1, 0.5, 0.99} {
		got := float64(h.quantile(q))
		require.InDelta(t, q*1e6, got, 0.07*q*1e6)
	}
	require.Zero(t, (histogram)(nil).quantile(0.5))
	require.Less(t, math.Abs(float64(h.quantile(0))-16), 2.0)
}
