package check_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/chaos/internal/check"
	"github.com/lockctl/lockctl/recipes"
)

func TestKindsThatShareALock(t *testing.T) {
	t.Parallel()
	const reader = `
		1 a.1 1 called reader m
		2 a.1 1 granted reader m token=4096`
	const twoReaders = reader + `
		3 b.1 1 called reader m
		4 b.1 1 granted reader m token=8192`
	const detached = `
		1 a.1 1 called detached m
		2 a.1 1 granted detached m token=4096 until=1000
		3 b.1 1 called election m`
	const asked = `
		10 c.1 1 called operator m
		11 c.1 1 asking operator m
		13 a.1 1 release reader m
		14 a.1 1 released reader m
		15 c.1 1 granted operator m
		20 b.1 1 release reader m
		21 b.1 1 released reader m`
	runHistoryTests(t, map[string]historyTest{
		"permit beside a reader": {[]string{"exclusion", "model"}, reader + `
			3 b.1 1 called semaphore m n=1
			4 b.1 1 granted semaphore m n=1 token=8192`},
		"upgrade beside a reader": {[]string{"exclusion"}, twoReaders + `
			6 a.1 1 upgraded reader m since=5`},
		"failed upgrade beside a reader": {nil, twoReaders + `
			6 a.1 1 upgraded reader m since=5 err=held`},
		"reader after an upgrade and an unfinished downgrade": {nil, reader + `
			4 a.1 1 upgraded reader m since=3
			6 a.1 1 downgrading reader m since=5
			7 b.1 1 called reader m
			8 b.1 1 granted reader m token=8192`},
		"upgrade during a freeze": {[]string{"freeze"}, reader + `
			3 c.1 0 frozen - m
			5 a.1 1 upgraded reader m since=4
			9 c.1 0 unfreezing - m`},
		"release request overlooks a reader": {[]string{"asked"}, twoReaders + asked},
		"release request overlooks a reader during an upgrade": {[]string{"asked"}, twoReaders + asked + `
			12 a.1 1 upgraded reader m since=9 err=held`},
		"detached hold ends with its process": {[]string{"exclusion", "model"}, detached + `
			4 a.1 0 killed
			500 b.1 1 granted election m token=8192`},
		"detached hold expires": {nil, detached + `
			1001 b.1 1 granted election m token=8192`},
		"detached hold is renewed after an interruption": {[]string{"exclusion", "model"}, detached + `
			1001 b.1 1 granted election m token=8192
			1003 a.1 1 extended detached m since=1002 until=3000`},
	})
}

func TestFreezeExemptions(t *testing.T) {
	t.Parallel()
	grant := func(freeze, op string) string {
		return "1 c.1 0 frozen - " + freeze + "\n5 a.1 1 called " + op + "\n6 a.1 1 granted " + op + " token=1\n9 c.1 0 unfreezing - " + freeze
	}
	runHistoryTests(t, map[string]historyTest{
		"job":                  {[]string{"freeze"}, grant("*", "job m")},
		"election by its name": {[]string{"freeze"}, grant("m", "election m")},
		"election by a prefix": {nil, grant("*", "election m")},
		"lease":                {nil, grant("*", "lease m")},
		"override":             {nil, grant("*", "mutex m via=OverrideFreeze")},
		"expired freeze":       {nil, grant("* until=4", "mutex m")},
	})
}

func TestPermittedOverlapsAreBounded(t *testing.T) {
	t.Parallel()
	const unconfirmedBreak = `
		1 a.1 1 called mutex m
		2 a.1 1 granted mutex m token=4096
		3 b.1 1 called mutex m
		4 c.1 1 called operator m
		5 c.1 1 breaking operator m token=4096 id=a.1 via=BreakNow
		6 b.1 1 granted mutex m token=8192
		7 c.1 1 failed operator m err=unavailable
	`
	const tooLate = unconfirmedBreak + "3100 a.1 1 release mutex m\n"
	const disconnected = tooLate + "3 a.1 0 begin process disconnect\n9 a.1 0 end process disconnect since=3"
	runHistoryTests(t, map[string]historyTest{
		"within a TTL":                 {nil, unconfirmedBreak + "3000 a.1 1 release mutex m"},
		"longer":                       {[]string{"overlap"}, tooLate},
		"fault of another process":     {[]string{"overlap"}, tooLate + "3 b.1 0 begin process disconnect"},
		"holder that was disconnected": {[]string{"overlap"}, disconnected},
	})
}

func TestSimulatedChecks(t *testing.T) {
	t.Parallel()
	const lost = `
		5 a.1 1 called mutex m
		6 a.1 1 granted mutex m token=4096
		7 a.1 1 ended mutex m err=not_renewed_before_the_deadline
	`
	const overdue = "5 a.1 1 called mutex m\n900 a.1 1 failed mutex m err=held abandoned=true until=100\n"
	const withdrawn = " a.1 1 failed round r err=held abandoned=true until=100\n"
	for text, want := range map[string][]string{
		lost + "1 b.1 0 begin process disconnect":    {"cause"},
		lost + "1 a.1 0 begin process disconnect":    {},
		overdue + "1 a.1 0 begin process disconnect": {"cancel"},
		overdue + "899 a.1 0 paused since=50":        {},

		"5 a.1 1 called round r\n900" + withdrawn:   {},
		"5 a.1 1 called round r\n20000" + withdrawn: {"cancel"},

		"5 a.1 1 called queue q\n900 a.1 1 failed queue q err=timeout abandoned=true until=100":                {"cancel"},
		"5 a.1 1 called queue q via=Work.Ack\n900 a.1 1 failed queue q err=timeout abandoned=true until=100":   {},
		"5 a.1 1 called queue q via=Work.Ack\n20000 a.1 1 failed queue q err=timeout abandoned=true until=100": {"cancel"},
	} {
		require.Equal(t, want, failedChecksWith(t, check.Options{Simulated: true}, text), text)
	}
}

func TestReopenedSessionMayReportRemoval(t *testing.T) {
	t.Parallel()
	removed := "5 a.1 1 called mutex m\n9 a.1 1 failed mutex m err=" + strings.ReplaceAll(recipes.LostBroken.String(), " ", "_") + "\n"
	database := check.Options{Simulated: true, JointTokens: true}
	require.Empty(t, failedChecksWith(t, database, removed+"7 a.1 0 expire"))
	require.Equal(t, []string{"broken"}, failedChecksWith(t, database, removed+"7 b.1 0 expire"))
	require.Equal(t, []string{"broken"}, failedChecksWith(t, check.Options{Simulated: true}, removed+"7 a.1 0 expire"))
}
