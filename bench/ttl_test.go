package main

import (
	"bytes"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/internal/testing/tier"
)

func TestTTLReportsEveryContender(t *testing.T) {
	tier.Long(t)
	soak.Only(t)
	t.Parallel()
	var out bytes.Buffer
	require.NoError(t, run(t.Context(), []string{ttlCommand, "-trials", "1", "-speed", "20"}, &out, io.Discard))
	for _, ttl := range []string{`5s`, `1m`, `5s\.\.1m`} {
		require.Regexp(t, `(?m)^\| `+ttl+` (\| \d+ in \d+ ){2}(\| [0-9.]+ s \([0-9.]+\) ){3}\|$`, out.String())
	}
}

func TestTTLReportChecksGoals(t *testing.T) {
	t.Parallel()
	results := func(lost int, freeAfter time.Duration) (r ttlResults) {
		for h := range r {
			r[h] = []trialResult{{stalls: 10, lost: lost, freeAfter: freeAfter}}
		}
		return r
	}
	for verdict, adaptive := range map[string]ttlResults{"met": results(1, 15*time.Second), "MISSED": results(2, 16*time.Second)} {
		var out bytes.Buffer
		require.NoError(t, writeTTLReport(&out, []ttlResults{results(4, 5*time.Second), results(0, time.Minute), adaptive}))
		require.Contains(t, out.String(), "short TTL: "+verdict)
		require.Contains(t, out.String(), "long TTL: "+verdict)
	}
}

func TestTTLRejectsBadInput(t *testing.T) {
	t.Parallel()
	for want, args := range map[string][]string{"-trials": {"-trials", "0"}, "-speed": {"-speed", "100"}, "unexpected argument": {"5s"}} {
		require.ErrorContains(t, run(t.Context(), append([]string{ttlCommand}, args...), io.Discard, io.Discard), want)
	}
}
