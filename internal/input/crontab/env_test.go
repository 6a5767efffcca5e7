package crontab

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestEnvKeepsReleasedOrder compares each pair of jobs as released versions do, because the order determines derived names.
func TestEnvKeepsReleasedOrder(t *testing.T) {
	names, values := []string{"A", "A B", "A!", "AA", "A_", "B", "é", "a\\"}, []string{"", "1", "1 ", "1!", "10", "\t", "]", "é", "\xff"}
	random := rand.New(rand.NewPCG(1, 2))
	for range 200 {
		var text strings.Builder
		var want []map[string]string
		for current := map[string]string{}; len(want) < 8; {
			if name, value := names[random.IntN(len(names))], values[random.IntN(len(values))]; random.IntN(3) > 0 {
				fmt.Fprintf(&text, "'%s'='%s'\n", name, value)
				current[name] = value
			} else {
				text.WriteString("@daily true\n")
				want = append(want, maps.Clone(current))
			}
		}
		entries := Parse(text.String(), false).Entries
		require.Len(t, entries, len(want))
		for i, a := range entries {
			require.Equal(t, want[i], maps.Collect(a.Env.All()))
			for j, b := range entries {
				require.Equal(t, cmp.Compare(fmt.Sprintf("%q", want[i]), fmt.Sprintf("%q", want[j])), a.Env.compare(b.Env), "%q, %q", want[i], want[j])
			}
		}
	}
}

func TestVariablesAreStoredOnce(t *testing.T) {
	var text strings.Builder
	for i := range maxVariables - 1 {
		fmt.Fprintf(&text, "SETTING_%d=%0400d\n", i, i)
	}
	for i := range maxEntries {
		fmt.Fprintf(&text, "TENANT=t%d\n0 3 * * * report $TENANT\n", i*7919%maxEntries)
	}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	require.Len(t, Parse(text.String(), false).Entries, maxEntries)
	runtime.ReadMemStats(&after)
	require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(60*text.Len()))
}
