package check_test

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestChecksOnDatabases(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]historyTest{
		"lease between two queued holds": {nil, `
			1 a.1 1 called mutex m
			2 a.1 1 granted mutex m token=1000
			3 a.1 1 release mutex m
			4 a.1 1 released mutex m
			5 b.1 1 called lease m
			6 b.1 1 granted lease m token=1032
			7 b.1 1 release lease m
			8 b.1 1 released lease m
			9 a.1 2 called reader m
			10 a.1 2 granted reader m token=1033`},
		"lease overlaps a reader": {[]string{"exclusion", "model"}, `
			1 a.1 1 called reader m
			2 a.1 1 granted reader m token=1000
			5 b.1 1 called lease m
			6 b.1 1 granted lease m token=1032`},
		"queued hold has an older token than a lease": {[]string{"tokens", "model"}, `
			1 a.1 1 called mutex m
			2 b.1 1 called lease m
			3 b.1 1 granted lease m token=2000
			4 b.1 1 release lease m
			5 b.1 1 released lease m
			6 a.1 1 granted mutex m token=1000`},
		"lease outlasts the session of its process": {nil, `
			1 a.1 1 called lease m
			2 a.1 1 granted lease m token=1000
			4 a.1 0 expire
			5 a.1 0 expired
			4000 a.1 1 release lease m
			4001 a.1 1 released lease m`},
		"terminated session does not excuse an overlap with a lease": {[]string{"exclusion", "model"}, `
			1 a.1 1 called lease m
			2 a.1 1 granted lease m token=1000
			3 b.1 1 called mutex m
			4 a.1 0 expire
			5 b.1 1 granted mutex m token=2000
			9 a.1 1 release lease m
			10 a.1 1 released lease m`},
		"local handoff long after the session was terminated": {nil, `
			1 a.1 1 called mutex m
			2 a.1 1 granted mutex m token=4095
			3 a.1 0 expire
			4 a.1 0 expired
			5 b.1 1 called mutex m
			6 b.1 1 granted mutex m token=5000
			297 a.1 1 release mutex m
			298 a.1 1 released mutex m
			299 a.1 2 called mutex m
			300 a.1 2 granted mutex m token=4096
			301 a.1 2 ended mutex m`},
		"grant by the server long after the session was terminated": {[]string{"exclusion", "tokens", "model"}, `
			1 a.1 1 called mutex m
			2 a.1 0 expire
			4 a.1 0 expired
			5 b.1 1 called mutex m
			6 b.1 1 granted mutex m token=5000
			300 a.1 1 granted mutex m token=1001
			301 a.1 1 ended mutex m`},
		"break excuses the entry's last token": {nil, `
			1 a.1 1 called seized m
			2 a.1 1 granted seized m token=4121
			3 b.1 1 called seized m
			4 c.1 1 called operator m
			5 c.1 1 breaking operator m token=4090 id=a.1 via=BreakNow
			6 b.1 1 granted seized m token=5000
			7 a.1 1 ended seized m`},
		"break does not excuse the next entry": {[]string{"exclusion", "model"}, `
			1 a.1 1 called seized m
			2 a.1 1 granted seized m token=1032
			3 b.1 1 called seized m
			4 c.1 1 called operator m
			5 c.1 1 breaking operator m token=1000 id=a.1 via=BreakNow
			6 b.1 1 granted seized m token=5000
			7 a.1 1 ended seized m`},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			require.ElementsMatch(t, c.want, failedChecksOn(t, true, c.history))
		})
	}
}
