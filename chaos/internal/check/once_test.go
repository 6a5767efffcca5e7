package check_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/chaos/internal/check"
)

// The Once called charge retains results for 10 s. In firstResult, the key k gets a result, and in secondResult, another one after
// the first has expired.
const (
	firstResult = `
		1 a.1 1 called once charge
		2 a.1 1 ran once charge id=k ids=s
		3 a.1 1 granted once charge id=k_a.1/1`
	secondResult = firstResult + `
		11000 b.1 1 called once charge
		11001 b.1 1 ran once charge id=k ids=t
		11002 b.1 1 granted once charge id=k_b.1/1`
)

func TestOnceResults(t *testing.T) {
	t.Parallel()
	runHistoryTests(t, map[string]historyTest{
		"one result per key": {nil, firstResult + `
			4 b.1 1 called once charge
			5 b.1 1 granted once charge id=k_a.1/1
			6 b.1 2 called once charge
			7 b.1 2 ran once charge id=l ids=t
			8 b.1 2 granted once charge id=l_b.1/2`},
		"result of another key": {[]string{"once"}, firstResult + `
			4 b.1 1 called once charge
			5 b.1 1 granted once charge id=l_a.1/1`},
		"result of a later run": {[]string{"once"}, `
			1 a.1 1 called once o
			2 b.1 1 called once o
			3 a.1 1 granted once o id=k_b.1/1
			4 b.1 1 ran once o id=k`},
		"two results of a default Once": {[]string{"once"}, `
			1 a.1 1 called once o
			1 b.1 1 called once o
			2 a.1 1 ran once o id=k
			2 b.1 1 ran once o id=k
			3 b.1 1 granted once o id=k_b.1/1
			4 a.1 1 granted once o id=k_a.1/1`},
		"new result after the retention": {nil, secondResult},
		"result outlasts the retention": {nil, firstResult + `
			15000 b.1 1 called once charge
			15001 b.1 1 granted once charge id=k_a.1/1`},
		"slow reply has the replaced result": {nil, secondResult + `
			9000 c.1 1 called once charge
			12000 c.1 1 granted once charge id=k_a.1/1`},
		"later call gets the replaced result": {[]string{"once"}, secondResult + `
			11500 c.1 1 called once charge
			12000 c.1 1 granted once charge id=k_a.1/1`},
		"second result changes within its own retention": {[]string{"once"}, secondResult + `
			10999 c.1 1 called once charge
			11001 c.1 0 ended id=u
			11003 c.1 1 ran once charge id=k ids=u
			11004 c.1 1 granted once charge id=k_c.1/1`},
		"retention counts from the recorded run": {[]string{"once"}, `
			1 a.1 1 called once charge
			2 a.1 1 ran once charge id=k ids=s
			3 a.1 0 killed
			5000 b.1 1 called once charge
			5001 b.1 1 ran once charge id=k ids=t
			5002 b.1 1 granted once charge id=k_b.1/1
			12000 c.1 1 called once charge
			12001 c.1 1 granted once charge id=k_a.1/1`},
	})
}

func TestOnceReruns(t *testing.T) {
	t.Parallel()
	const concurrent = `
		1 a.1 1 called once charge
		1 b.1 1 called once charge
		2 a.1 1 ran once charge id=k ids=s
		4000 b.1 1 ran once charge id=k ids=t`
	runHistoryTests(t, map[string]historyTest{
		"after the result of a default Once was returned": {[]string{"once"}, `
			1 a.1 1 called once o
			2 a.1 1 ran once o id=k
			3 a.1 1 granted once o id=k_a.1/1
			4 b.1 1 called once o
			5 b.1 1 ran once o id=k`},
		"without a crash": {[]string{"once"}, concurrent},
		"after a crash": {nil, concurrent + `
			3 a.1 0 killed`},
		"after the loss of a session": {nil, concurrent + `
			3 a.1 0 ended id=s`},
		"by a caller that has lost its session": {nil, concurrent + `
			3 b.1 0 ended id=t`},
		"after a crash that followed the result": {[]string{"once"}, concurrent + `
			3 a.1 1 granted once charge id=k_a.1/1
			2000 a.1 0 killed`},
		"after a crash of another rerun": {[]string{"once"}, concurrent + `
			3 b.1 0 ended id=t
			5000 c.1 1 called once charge
			5001 c.1 1 ran once charge id=k ids=u`},
		"within the retention of the second result": {[]string{"once"}, secondResult + `
			12000 b.1 0 killed
			13000 c.1 1 called once charge
			13001 c.1 1 ran once charge id=k ids=u`},
	})
}

func TestOnceReturnsReplacedResultOnlyFromPartitionedLeader(t *testing.T) {
	t.Parallel()
	const staleRead = secondResult + `
		13000 c.1 1 called once charge
		13001 c.1 1 granted once charge id=k_a.1/1
		14000 n 0 end fault isolate-leader`
	zookeeper := check.Options{StaleReads: true}
	require.Empty(t, failedChecksWith(t, zookeeper, staleRead+"\n10000 n 0 begin fault isolate-leader"))
	require.Equal(t, []string{"once"}, failedChecksWith(t, zookeeper, staleRead+"\n12000 n 0 begin fault isolate-leader"))
	require.Equal(t, []string{"once"}, failedChecks(t, staleRead+"\n10000 n 0 begin fault isolate-leader"))
}
