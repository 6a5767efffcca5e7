package check_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/chaos/internal/check"
)

func TestExplainGroupsRepeatsAndUsesRelativeTimes(t *testing.T) {
	t.Parallel()
	events := parseHistory(t, `
		3000000 a.1 1 called mutex m via=TryLock
		3000010 a.1 1 granted mutex m token=1
		3000020 a.1 0 begin process slow
		3000030 d.1 1 called mutex other
		3001000 b.1 1 called mutex m
		3001500 b.1 1 granted mutex m token=2
		3002000 a.1 1 release mutex m
		3003000 c.1 1 called mutex m
		3003100 c.1 1 granted mutex m token=3`)
	violations := slices.DeleteFunc(check.Run(events, check.Options{}).Violations, func(v check.Violation) bool { return v.Check == "model" })
	var text strings.Builder
	check.Explain(&text, events, violations)
	require.Equal(t, `VIOLATION exclusion at 1.500s (first of 2): mutex "m" (b.1 op 1, token 2) was granted while a running process still held mutex "m" (a.1 op 1, token 1); the holds overlapped by up to 500ms
     0.000s  a.1 op 1       called mutex "m" via TryLock
     0.010s  a.1 op 1       granted mutex "m" token=1
     0.020s  a.1            fault "slow"
     1.000s  b.1 op 1       called mutex "m"
     1.500s  b.1 op 1       granted mutex "m" token=2
     2.000s  a.1 op 1       releasing mutex "m"
`, text.String())
}

func TestExplainShowsOnlyTheActionsThatMatter(t *testing.T) {
	t.Parallel()
	events := parseHistory(t, `
		1000 a.1 1 called mutex m
		1010 a.1 1 granted mutex m token=8192
		1020 b.1 0 unfreezing - m
		1030 b.1 1 called operator m
		1040 b.1 1 breaking operator m id=a.1 token=16384
		1050 b.1 1 granted operator m id=a.1 token=16384
		1060 b.1 2 called operator m
		1070 b.1 2 breaking operator m id=a.1 token=8192
		1080 b.1 2 granted operator m id=a.1 token=8192
		9000 a.1 1 release mutex m`)
	var text strings.Builder
	check.Explain(&text, events, check.Run(events, check.Options{TTL: time.Second}).Violations)
	require.Equal(t, `VIOLATION seized at 1.080s: mutex "m" (a.1 op 1, token 8192) was still held 1s after an operator broke it
     0.000s  a.1 op 1       called mutex "m"
     0.010s  a.1 op 1       granted mutex "m" token=8192
     0.070s  b.1 op 2       operator breaks "m" owner=a.1 token=8192
     0.080s  b.1 op 2       operator succeeded on "m" owner=a.1 token=8192
     8.000s  a.1 op 1       releasing mutex "m"
`, text.String())
}
