package check_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/chaos/internal/check"
)

func TestClockStepPermitsOnlyItsDocumentedEffects(t *testing.T) {
	t.Parallel()
	const (
		overlap = `
			1 a.1 1 called mutex m
			2 a.1 1 granted mutex m token=4096
			1100 b.1 1 called mutex m
			1101 b.1 1 granted mutex m token=8192
			9000 b.1 1 release mutex m
			`
		noticed  = overlap + "1700 a.1 1 ended mutex m err=lost"
		missed   = overlap + "2500 a.1 1 ended mutex m err=lost"
		detached = `
			1 a.1 1 called detached m
			2 a.1 1 granted detached m token=4096 until=8000
			6000 b.1 1 called mutex m
			6001 b.1 1 granted mutex m token=8192`
		attached = `
			1 a.1 1 called detached m
			2 a.1 1 granted detached m token=4096 until=8000
			6000 a.1 1 attached detached m since=3 ttl=8000 until=7003 err=lost`
		taken = `
			1 a.1 1 called lease m
			2 a.1 1 granted lease m token=5
			1500 a.1 1 ended lease m err=the_entry_was_removed_by_someone_else`
		unconfirmed = `
			1 a.1 1 called detached m
			1500 a.1 1 failed detached m err=the_entry_was_removed_by_someone_else`
		rerun = firstResult + `
			8000 b.1 1 called once charge
			8001 b.1 1 ran once charge id=k ids=t`
	)
	for name, c := range map[string]struct {
		database bool
		step     int
		history  string
		want     string // one of the checks that fail
	}{
		"holder finds out at its next renewal": {true, 3000, noticed, ""},
		"holder finds out later":               {true, 3000, missed, "exclusion"},
		"fault delays the renewal":             {true, 3000, missed + "\n900 n 0 begin fault outage", ""},
		"step back":                            {true, -3000, noticed, "exclusion"},
		"expired lease looks broken":           {true, 3000, taken, ""},
		"lease looks broken after a step back": {true, -3000, taken, "broken"},
		"acquisition looks broken":             {true, 3000, unconfirmed, ""},
		"acquisition on ZooKeeper":             {false, 3000, unconfirmed, "broken"},
		"detached hold on ZooKeeper":           {false, 2000, detached, "exclusion"},
		"attached hold on ZooKeeper":           {false, 2100, attached, "attach"},
		"acquisition after a step back":        {true, -3000, unconfirmed, "broken"},
		"session on ZooKeeper":                 {false, 3000, noticed, "exclusion"},
		"detached hold expires by the step":    {true, 2000, detached, ""},
		"detached hold expires even earlier":   {true, 1900, detached, "exclusion"},
		"attached hold expires by the step":    {true, 2100, attached, ""},
		"attached hold expires even earlier":   {true, 1900, attached, "attach"},
		"work's session expires by the step":   {true, 500, strings.Replace(attached, "6000", "1500", 1), ""},
		"result expires by the step":           {false, 2100, rerun, ""},
		"result expires even earlier":          {false, 1900, rerun, "once"},
	} {
		failed := failedChecksWith(t, check.Options{JointTokens: c.database, Simulated: true}, fmt.Sprintf("1000 n 0 stepped step=%d%s", c.step, c.history))
		if c.want == "" {
			require.Empty(t, failed, name)
		} else {
			require.Contains(t, failed, c.want, name)
		}
	}
}
