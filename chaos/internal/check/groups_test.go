package check_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/chaos/internal/check"
)

func TestGroupAndRoundChecks(t *testing.T) {
	t.Parallel()
	runHistoryTests(t, map[string]historyTest{
		"members join and leave": {nil, `
			1 a.1 1 called group g
			2 a.1 1 granted group g
			3 b.1 1 called group g
			4 a.1 2 called view g
			5 a.1 2 granted view g ids=a.1/1,b.1/1
			6 b.1 1 granted group g
			7 a.1 3 called view g
			8 a.1 1 release group g
			9 a.1 3 granted view g ids=b.1/1
			10 a.1 1 released group g
			11 b.1 2 called view g
			12 b.1 2 granted view g ids=b.1/1`},
		"read omits a member": {[]string{"group"}, `
			1 a.1 1 called group g
			2 a.1 1 granted group g
			4 b.1 2 called view g
			5 b.1 2 granted view g
			8 a.1 1 release group g`},
		"read omits a paused member": {nil, `
			1 a.1 1 called group g
			2 a.1 1 granted group g
			4 b.1 2 called view g
			5 b.1 2 granted view g
			7 a.1 0 paused since=3
			8 a.1 1 ended group g`},
		"read lists a member that has left": {[]string{"group"}, `
			1 a.1 1 called group g
			2 a.1 1 granted group g
			3 a.1 1 release group g
			4 a.1 1 released group g
			5 b.1 2 called view g
			6 b.1 2 granted view g ids=a.1/1`},
		"read lists a member whose leave is unconfirmed": {nil, `
			1 a.1 1 called group g
			2 a.1 1 granted group g
			3 a.1 1 release group g
			4 a.1 1 released group g err=unavailable
			5 b.1 2 called view g
			6 b.1 2 granted view g ids=a.1/1`},
		"read lists a member twice": {[]string{"group"}, `
			1 a.1 1 called group g
			5 b.1 2 called view g
			6 b.1 2 granted view g ids=a.1/1,a.1/1`},
		"read lists a member that has not joined": {[]string{"group"}, `
			1 b.1 2 called view g
			2 b.1 2 granted view g ids=a.1/1
			3 a.1 1 called group g`},
		"consecutive rounds": {nil, `
			1 a.1 1 called round r
			2 b.1 1 called round r
			3 a.1 1 granted round r n=1
			4 b.1 1 granted round r n=1
			5 c.1 1 called round r
			6 a.1 2 called round r
			7 a.1 1 release round r
			8 b.1 1 release round r
			9 c.1 1 granted round r n=1
			10 a.1 1 released round r
			11 a.1 2 granted round r n=1
			12 b.1 1 released round r`},
		"round has too many members": {[]string{"exclusion", "round", "model"}, `
			1 a.1 1 called round r
			2 b.1 1 called round r
			3 a.1 1 granted round r n=1
			4 b.1 1 granted round r n=1
			5 c.1 1 called round r
			6 c.1 1 granted round r n=1
			7 a.1 1 release round r
			8 b.1 1 release round r
			9 b.1 1 released round r
			10 a.1 1 released round r
			11 c.1 1 release round r
			12 c.1 1 released round r`},
		"round has too few members": {[]string{"round"}, `
			1 a.1 1 called round r
			3 a.1 1 granted round r n=1`},
		"round includes a member whose call failed": {nil, `
			1 b.1 1 called round r
			2 b.1 1 failed round r err=unavailable
			3 a.1 1 called round r
			4 a.1 1 granted round r n=1`},
		"round ends before all members have left": {[]string{"round"}, `
			1 a.1 1 called round r
			2 b.1 1 called round r
			3 a.1 1 granted round r n=1
			4 b.1 1 granted round r n=1
			7 a.1 1 release round r
			8 a.1 1 released round r
			9 b.1 1 release round r
			10 b.1 1 released round r`},
		"round ends before a paused member has left": {nil, `
			1 a.1 1 called round r
			2 b.1 1 called round r
			3 a.1 1 granted round r n=1
			4 b.1 1 granted round r n=1
			7 a.1 1 release round r
			8 a.1 1 released round r
			9 b.1 0 paused since=5
			9 b.1 1 release round r
			10 b.1 1 released round r`},
	})
}

// A partitioned ZooKeeper server can give stale answers to group reads and release requests.
func TestStaleReadsArePermittedOnlyDuringPartitions(t *testing.T) {
	t.Parallel()
	const fault = `
		1 n 0 begin fault isolate-leader
		9 n 0 end fault isolate-leader`
	for name, staleRead := range map[string]string{
		"group": `
			2 a.1 1 called group g
			3 a.1 1 granted group g
			4 b.1 2 called view g
			5 b.1 2 granted view g
			8 a.1 1 release group g`,
		"asked": `
			2 a.1 1 called seized m
			3 a.1 1 granted seized m token=4096
			4 c.1 1 called operator m
			5 c.1 1 asking operator m
			6 c.1 1 granted operator m
			7 a.1 1 release seized m`,
	} {
		stale := check.Options{Limit: 1, TTL: time.Second, StaleReads: true}
		require.Empty(t, check.Run(parseHistory(t, staleRead+fault), stale).Violations)
		for _, o := range []check.Options{stale, {Limit: 1, TTL: time.Second}} {
			violations := check.Run(parseHistory(t, staleRead), o).Violations
			require.Len(t, violations, 1)
			require.Equal(t, name, violations[0].Check)
		}
		require.Len(t, check.Run(parseHistory(t, staleRead+fault), check.Options{Limit: 1, TTL: time.Second}).Violations, 1)
	}
}

func TestStaleReadsAreNoOlderThanThePartition(t *testing.T) {
	t.Parallel()
	const read = `
		1000 n 0 begin fault isolate-leader
		2000 b.1 2 called view g
		3000 n 0 end fault isolate-leader
		`
	for name, c := range map[string]historyTest{
		"lists a member that left during the partition": {[]string{}, `2001 b.1 2 granted view g ids=a.1/1
			1500 a.1 1 release group g
			1501 a.1 1 released group g`},
		"lists a member that left earlier": {[]string{"group"}, `2001 b.1 2 granted view g ids=a.1/1
			500 a.1 1 release group g
			501 a.1 1 released group g`},
		"omits a member that joined earlier": {[]string{"group"}, `2001 b.1 2 granted view g`},
		"lists a member twice":               {[]string{"group"}, `2001 b.1 2 granted view g ids=a.1/1,a.1/1`},
	} {
		const join = "1 a.1 1 called group g\n2 a.1 1 granted group g"
		require.Equal(t, c.want, failedChecksWith(t, check.Options{StaleReads: true}, join+read+c.history), name)
	}
}
