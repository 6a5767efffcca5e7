package main

import (
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/internal/testing/tier"
)

func TestGrowthReportsEveryWorkload(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for _, w := range workloads() {
		for _, s := range w.stores {
			t.Run(w.name+"/"+s.name, func(t *testing.T) {
				if s.name != etcdGrowth.name && s.name != sqliteGrowth.name { // the others are slow to start
					soak.Only(t)
				}
				t.Parallel()
				var out bytes.Buffer
				args := []string{"-quick", "-dir", t.TempDir(), "-run", "^" + w.name + "/" + s.name + "/"}
				require.NoError(t, run(t.Context(), append([]string{growthCommand}, args...), &out, io.Discard))
				if strings.Contains(out.String(), "was not measured") {
					tier.Missing(t, errors.New("a server for the benchmarks is not installed"))
				}
				require.Regexp(t, `## `+w.title+`\n\n\| Store, `+w.unit+` \| `+s.title+`, \d+ \|\n.*\n(\| .+ \| -?[0-9.]+ \|\n)+$`, out.String())
			})
		}
	}
}

func TestGrowthRejectsBadInput(t *testing.T) {
	t.Parallel()
	for want, args := range map[string][]string{
		"-run:":               {"-run", "("},
		"queue/zookeeper":     {"-run", "no such workload"},
		"unexpected argument": {"queue"},
	} {
		require.ErrorContains(t, run(t.Context(), append([]string{growthCommand}, args...), io.Discard, io.Discard), want)
	}
}
