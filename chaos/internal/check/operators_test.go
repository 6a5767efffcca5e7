package check_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestBreakAndReleaseRequestChecks(t *testing.T) {
	t.Parallel()
	runHistoryTests(t, map[string]historyTest{
		"overlap after a break that waits": {[]string{"exclusion", "model"}, `
			1 a.1 1 called seized m
			2 a.1 1 granted seized m token=4096
			3 b.1 1 called seized m
			4 c.1 1 called operator m
			5 c.1 1 breaking operator m token=4096 id=a.1
			6 b.1 1 granted seized m token=8192
			7 a.1 1 ended seized m err=the_entry_was_removed_by_someone_else
			10 c.1 1 granted operator m token=4096`},
		"overlap after BreakNow": {nil, `
			1 a.1 1 called seized m
			2 a.1 1 granted seized m token=4096
			3 b.1 1 called seized m
			4 c.1 1 called operator m
			5 c.1 1 breaking operator m token=4096 id=a.1 via=BreakNow
			6 b.1 1 granted seized m token=8192
			7 a.1 1 ended seized m err=the_entry_was_removed_by_someone_else
			8 a.1 1 release seized m
			9 a.1 1 released seized m err=the_entry_was_removed_by_someone_else
			10 c.1 1 granted operator m token=4096`},
		"grant during a break": {nil, `
			1 a.1 1 called seized m
			4 c.1 1 called operator m
			5 c.1 1 breaking operator m token=4096 id=a.1 via=BreakNow
			6 a.1 1 granted seized m token=4096
			7 b.1 1 called seized m
			8 b.1 1 granted seized m token=8192
			9 a.1 1 ended seized m err=the_entry_was_removed_by_someone_else`},
		"grant in flight when the entry was broken": {nil, `
			1 a.1 1 called seized m
			2 b.1 1 called seized m
			4 c.1 1 called operator m
			5 c.1 1 breaking operator m token=4096 id=a.1 via=BreakNow
			6 c.1 1 granted operator m token=4096
			7 b.1 1 granted seized m token=8192
			8 a.1 1 granted seized m token=4096
			9 a.1 1 ended seized m err=the_entry_was_removed_by_someone_else
			10 b.1 1 release seized m`},
		"grant long after the entry was broken": {[]string{"exclusion", "tokens", "model"}, `
			1 a.1 1 called seized m
			2 b.1 1 called seized m
			4 c.1 1 called operator m
			5 c.1 1 breaking operator m token=4096 id=a.1 via=BreakNow
			6 c.1 1 granted operator m token=4096
			7 b.1 1 granted seized m token=8192
			300 a.1 1 granted seized m token=4096
			301 a.1 1 ended seized m err=the_entry_was_removed_by_someone_else
			310 b.1 1 release seized m`},
		"job run before its holder can know of BreakNow": {nil, `
			1 a.1 1 called job m
			4 c.1 1 called operator m
			5 c.1 1 breaking operator m token=4096 id=a.1 via=BreakNow
			6 c.1 1 granted operator m token=4096
			7 b.1 1 called seized m
			8 b.1 1 granted seized m token=8192
			300 a.1 1 granted job m token=4096 id=tick
			301 a.1 1 release job m
			310 b.1 1 release seized m`},
		"Multi completes before it can know of BreakNow": {nil, `
			1 a.1 1 called seized m via=Multi
			4 c.1 1 called operator m
			5 c.1 1 breaking operator m token=4096 id=a.1 via=BreakNow
			6 c.1 1 granted operator m token=4096
			7 b.1 1 called seized m
			8 b.1 1 granted seized m token=8192
			300 a.1 1 granted seized m token=4096 via=Multi
			301 a.1 1 release seized m
			310 b.1 1 release seized m`},
		"waiter is granted long after BreakNow": {[]string{"exclusion", "tokens", "model"}, `
			1 a.1 1 called seized m
			4 c.1 1 called operator m
			5 c.1 1 breaking operator m token=4096 id=a.1 via=BreakNow
			6 c.1 1 granted operator m token=4096
			7 b.1 1 called seized m
			8 b.1 1 granted seized m token=8192
			300 a.1 1 granted seized m token=4096
			301 a.1 1 release seized m
			310 b.1 1 release seized m`},
		"job run after a break that waits": {[]string{"exclusion", "tokens", "model"}, `
			1 a.1 1 called job m
			4 c.1 1 called operator m
			5 c.1 1 breaking operator m token=4096 id=a.1
			6 c.1 1 granted operator m token=4096
			7 b.1 1 called seized m
			8 b.1 1 granted seized m token=8192
			300 a.1 1 granted job m token=4096 id=tick
			301 a.1 1 release job m
			310 b.1 1 release seized m`},
		"operator broke a different hold": {[]string{"exclusion", "broken", "model"}, `
			1 a.1 1 called seized m
			2 a.1 1 granted seized m token=4096
			3 b.1 1 called seized m
			4 c.1 1 called operator m
			5 c.1 1 breaking operator m token=12288 id=a.1 via=BreakNow
			6 b.1 1 granted seized m token=8192
			7 a.1 1 ended seized m err=the_entry_was_removed_by_someone_else
			10 c.1 1 granted operator m token=12288`},
		"holder does not detect the break": {[]string{"seized"}, `
			1 a.1 1 called seized m
			2 a.1 1 granted seized m token=4096
			4 c.1 1 called operator m
			5 c.1 1 breaking operator m token=4096 id=a.1 via=BreakNow
			10 c.1 1 granted operator m token=4096
			3100 a.1 1 release seized m
			3101 a.1 1 released seized m`},
		"paused holder does not detect the break": {nil, `
			1 a.1 1 called seized m
			2 a.1 1 granted seized m token=4096
			4 c.1 1 called operator m
			5 c.1 1 breaking operator m token=4096 id=a.1 via=BreakNow
			10 c.1 1 granted operator m token=4096
			3100 a.1 0 paused since=3
			3101 a.1 1 release seized m
			3102 a.1 1 released seized m`},
		"break fails": {nil, `
			1 a.1 1 called seized m
			2 a.1 1 granted seized m token=4096
			4 c.1 1 called operator m
			5 c.1 1 breaking operator m token=4096 id=a.1 via=BreakNow
			10 c.1 1 failed operator m err=unavailable
			3100 a.1 1 release seized m
			3101 a.1 1 released seized m`},
		"holder receives the operator's reason": {nil, `
			1 a.1 1 called seized m
			2 a.1 1 granted seized m token=4096
			5 c.1 2 called operator m
			6 c.1 2 breaking operator m token=4096 id=a.1 via=BreakNow
			7 a.1 1 ended seized m err=lost:_broken_by_c:_c.1/2`},
		"holder receives a different reason": {[]string{"broken"}, `
			1 a.1 1 called seized m
			2 a.1 1 granted seized m token=4096
			5 c.1 2 called operator m
			6 c.1 2 breaking operator m token=4096 id=a.1 via=BreakNow
			7 a.1 1 ended seized m err=lost:_broken_by_c:_c.1/3`},
		"waiter's entry is broken": {nil, `
			1 a.1 1 called seized m
			5 c.1 1 called operator m
			6 c.1 1 breaking operator m token=4096 id=a.1 via=BreakNow
			7 a.1 1 failed seized m err=the_entry_was_removed_by_someone_else`},
		"operator broke a different waiter's entry": {[]string{"broken"}, `
			1 a.1 1 called seized m
			5 c.1 1 called operator m
			6 c.1 1 breaking operator m token=4096 id=b.1 via=BreakNow
			7 a.1 1 failed seized m err=the_entry_was_removed_by_someone_else`},
		"holder honors a release request": {nil, `
			1 a.1 1 called seized m
			2 a.1 1 granted seized m token=4096
			4 c.1 1 called operator m
			5 c.1 1 asking operator m
			7 a.1 1 release seized m
			8 a.1 1 released seized m
			10 c.1 1 granted operator m`},
		"release request succeeds while the lock is still held": {[]string{"asked"}, `
			1 a.1 1 called seized m
			2 a.1 1 granted seized m token=4096
			4 c.1 1 called operator m
			5 c.1 1 asking operator m
			10 c.1 1 granted operator m
			11 a.1 1 release seized m
			12 a.1 1 released seized m`},
	})
}

func TestOnlyAnExpiredLeaseMayAppearFree(t *testing.T) {
	t.Parallel()
	const ask = `
		2000 c.1 1 called operator m
		2001 c.1 1 asking operator m
		2002 c.1 1 granted operator m
		`
	const renewed = ask + `2500 a.1 1 extended detached m since=900 until=4000
		1 a.1 1 called detached m `
	const lease = ask + `1 a.1 1 called lease m
		2 a.1 1 granted lease m token=5
		9000 a.1 1 release lease m`
	runHistoryTests(t, map[string]historyTest{
		"renewed after its expiry":  {nil, renewed + "via=LeaseClient.AcquireDetached\n2 a.1 1 granted detached m token=5 until=1000"},
		"not yet expired":           {[]string{"asked"}, renewed + "via=LeaseClient.AcquireDetached\n2 a.1 1 granted detached m token=5 until=3000"},
		"queue entry":               {[]string{"asked"}, renewed + "\n2 a.1 1 granted detached m token=4096 until=1000"},
		"expired by a clock step":   {nil, lease + "\n1900 n 0 stepped step=3000"},
		"held without a clock step": {[]string{"asked"}, lease},
	})
}

func TestBreakOfALeaseWhoseReplyWasLost(t *testing.T) {
	t.Parallel()
	const overlap = `
		10 a.1 2 called lease m
		11 c.1 1 called operator m
		20 a.1 2 granted lease m token=8192
		21 b.1 1 called lease m
		22 b.1 1 granted lease m token=12288
		30 a.1 2 ended lease m
	`
	const inFlight = "12 c.1 1 breaking operator m token=4096 id=a.1 via=BreakNow\n25 c.1 1 granted operator m token=4096\n"
	const earlierHold = "1 a.1 1 called lease m\n2 a.1 1 granted lease m token=4096\n3 a.1 1 release lease m\n4 a.1 1 released lease m\n"
	violated := []string{"exclusion", "model"}
	runHistoryTests(t, map[string]historyTest{
		"may remove the call's next grant": {nil, overlap + inFlight},
		"finished before the grant":        {violated, overlap + "12 c.1 1 breaking operator m token=4096 id=a.1 via=BreakNow\n13 c.1 1 granted operator m token=4096"},
		"started after the grant":          {violated, overlap + "21 c.1 1 breaking operator m token=4096 id=a.1 via=BreakNow\n25 c.1 1 granted operator m token=4096"},
		"aimed at another call":            {violated, earlierHold + overlap + inFlight},
	})
}

// After a database's clock has stepped back, consecutive grants have consecutive tokens.
func TestBreakOfALeaseDoesNotTargetTheNextEntry(t *testing.T) {
	t.Parallel()
	const history = `
		1 a.1 1 called %[1]s m
		2 a.1 1 granted %[1]s m token=100
		4 c.1 1 called operator m
		5 c.1 1 breaking operator m token=100 id=a.1 via=BreakNow
		6 a.1 1 release %[1]s m
		7 a.1 1 released %[1]s m
		10 c.1 1 granted operator m token=100
		20 a.1 2 called mutex m
		21 a.1 2 granted mutex m token=101
		4000 a.1 2 release mutex m
		4001 a.1 2 released mutex m`
	require.Empty(t, failedChecksOn(t, true, fmt.Sprintf(history, "lease")))
	require.Contains(t, failedChecksOn(t, true, fmt.Sprintf(history, "mutex")), "seized", "a handoff from the broken entry")
}
