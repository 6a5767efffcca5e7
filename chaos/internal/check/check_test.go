package check_test

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/lockctl/lockctl/chaos/internal/check"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestChecksOnSampleHistories(t *testing.T) {
	t.Parallel()
	runHistoryTests(t, map[string]historyTest{
		"sequential holds": {nil, `
			1 a.1 1 called mutex m
			2 a.1 1 granted mutex m token=5
			3 b.1 1 called mutex m
			9 a.1 1 release mutex m
			10 a.1 1 released mutex m
			10 b.1 1 granted mutex m token=6
			12 b.1 1 release mutex m
			13 b.1 1 released mutex m`},
		"overlapping holds": {[]string{"exclusion", "model"}, `
			1 a.1 1 called mutex m
			2 a.1 1 granted mutex m token=5
			3 b.1 1 called mutex m
			5 b.1 1 granted mutex m token=6
			9 a.1 1 release mutex m
			10 a.1 1 released mutex m`},
		"overlap while the holder is paused": {nil, `
			1 a.1 1 called mutex m
			2 a.1 1 granted mutex m token=5
			3 b.1 1 called mutex m
			3500 b.1 1 granted mutex m token=6
			4000 a.1 0 paused since=10
			4001 a.1 1 ended mutex m
			4002 a.1 1 release mutex m
			4003 a.1 1 released mutex m err=lost`},
		"overlap after the paused holder resumed": {[]string{"exclusion"}, `
			1 a.1 1 called mutex m
			2 a.1 1 granted mutex m token=5
			3 b.1 1 called mutex m
			3000 a.1 0 paused since=10
			3500 b.1 1 granted mutex m token=6
			4001 a.1 1 ended mutex m`},
		"overlap after the holder was killed": {nil, `
			1 a.1 1 called mutex m
			2 a.1 1 granted mutex m token=5
			3 a.1 0 killed
			3 b.1 1 called mutex m
			3500 b.1 1 granted mutex m token=6`},
		"holder detects the loss before the next grant": {nil, `
			1 a.1 1 called mutex m
			2 a.1 1 granted mutex m token=5
			3 b.1 1 called mutex m
			3400 a.1 1 ended mutex m
			3500 b.1 1 granted mutex m token=6`},
		"token does not increase": {[]string{"tokens", "model"}, `
			1 a.1 1 called mutex m
			2 a.1 1 granted mutex m token=5
			3 a.1 1 release mutex m
			4 a.1 1 released mutex m
			5 b.1 1 called mutex m
			6 b.1 1 granted mutex m token=5`},
		"concurrent readers": {nil, `
			1 a.1 1 called reader m
			2 b.1 1 called reader m
			3 a.1 1 granted reader m token=6
			4 b.1 1 granted reader m token=5`},
		"reader overlaps a writer": {[]string{"exclusion", "model"}, `
			1 a.1 1 called reader m
			3 a.1 1 granted reader m token=5
			4 b.1 1 called writer m
			5 b.1 1 granted writer m token=6
			9 b.1 1 release writer m
			10 b.1 1 released writer m
			11 a.1 1 release reader m
			12 a.1 1 released reader m`},
		"reader overlaps a downgraded writer": {nil, `
			1 a.1 1 called writer m
			2 a.1 1 granted writer m token=5
			3 b.1 1 called reader m
			5 b.1 1 granted reader m token=6
			6 a.1 1 changed writer m since=4
			9 a.1 1 release writer m
			10 a.1 1 released writer m`},
		"reader is granted before the downgrade": {[]string{"exclusion", "model"}, `
			1 a.1 1 called writer m
			2 a.1 1 granted writer m token=5
			3 b.1 1 called reader m
			5 b.1 1 granted reader m token=6
			6 b.1 1 release reader m
			7 b.1 1 released reader m
			9 a.1 1 changed writer m since=8
			10 a.1 1 release writer m
			11 a.1 1 released writer m`},
		"permits within the limit": {nil, `
			1 a.1 1 called semaphore s n=2
			2 a.1 1 granted semaphore s token=5 n=2
			3 b.1 1 called semaphore s n=1
			4 b.1 1 granted semaphore s token=6 n=1`},
		"permits exceed the limit": {[]string{"exclusion", "model"}, `
			1 a.1 1 called semaphore s n=2
			2 a.1 1 granted semaphore s token=5 n=2
			3 b.1 1 called semaphore s n=2
			4 b.1 1 granted semaphore s token=6 n=2
			5 a.1 1 release semaphore s
			6 a.1 1 released semaphore s
			7 b.1 1 release semaphore s
			8 b.1 1 released semaphore s`},
		"fencing rejects a running holder": {[]string{"fence"}, `
			1 a.1 1 called mutex m
			2 a.1 1 granted mutex m token=5
			3 a.1 1 writing register mutex/m token=5 value=1
			4 a.1 1 wrote register mutex/m token=5 value=1 err=stale_token
			5 a.1 1 release mutex m
			6 a.1 1 released mutex m`},
		"register loses a write": {[]string{"model"}, `
			1 a.1 1 called mutex m
			2 a.1 1 granted mutex m token=5
			3 a.1 1 writing register mutex/m token=5 value=1
			4 a.1 1 wrote register mutex/m token=5 value=1
			5 a.1 2 opening register mutex/m token=6
			6 a.1 2 opened register mutex/m token=6 value=0`},
		"register accepts a stale token": {[]string{"model"}, `
			1 a.1 1 called mutex m
			3 a.1 2 opening register mutex/m token=6
			4 a.1 2 opened register mutex/m token=6 value=0
			5 a.1 1 writing register mutex/m token=5 value=1
			6 a.1 1 wrote register mutex/m token=5 value=1`},
		"unconfirmed write was not applied": {nil, `
			1 a.1 1 called mutex m
			3 a.1 1 writing register mutex/m token=5 value=1
			4 b.1 2 opening register mutex/m token=6
			5 b.1 2 opened register mutex/m token=6 value=0`},
		"unconfirmed write was applied": {nil, `
			1 a.1 1 called mutex m
			3 a.1 1 writing register mutex/m token=5 value=1
			4 b.1 2 opening register mutex/m token=6
			5 b.1 2 opened register mutex/m token=6 value=1`},
		"observed term decreases": {[]string{"terms"}, `
			1 a.1 1 called election e
			2 a.1 0 saw election e token=6
			3 a.1 0 saw election e token=5`},
		"item is never delivered": {[]string{"items"}, `
			1 a.1 1 called queue q
			2 a.1 2 putting queue q id=x
			3 a.1 2 put queue q id=x`},
		"unconfirmed put is never delivered": {nil, `
			1 a.1 1 called queue q
			2 a.1 2 putting queue q id=x
			3 a.1 2 put queue q id=x err=unavailable`},
		"acknowledged item is redelivered": {[]string{"items"}, `
			1 a.1 2 putting queue q id=x
			2 a.1 2 put queue q id=x
			3 a.1 3 called queue q
			4 a.1 3 granted queue q id=x token=5 n=1
			5 a.1 3 release queue q id=x value=1
			6 a.1 3 released queue q id=x value=1
			7 b.1 1 called queue q
			8 b.1 1 granted queue q id=x token=6 n=2`},
		"item is delivered to two workers at once": {[]string{"items"}, `
			1 a.1 2 putting queue q id=x
			2 a.1 2 put queue q id=x
			3 a.1 3 called queue q
			4 a.1 3 granted queue q id=x token=5 n=1
			7 b.1 1 called queue q
			8 b.1 1 granted queue q id=x token=6 n=2
			9 a.1 3 release queue q id=x value=2
			10 a.1 3 released queue q id=x value=2
			11 b.1 1 release queue q id=x value=1
			12 b.1 1 released queue q id=x value=1`},
		"overlap after the session was terminated": {nil, `
			1 a.1 1 called mutex m
			2 a.1 1 granted mutex m token=5
			3 b.1 1 called mutex m
			4 a.1 0 expire
			5 b.1 1 granted mutex m token=6
			9 a.1 1 ended mutex m`},
		"holder is slow to detect its terminated session": {[]string{"expiry"}, `
			1 a.1 1 called mutex m
			2 a.1 1 granted mutex m token=5
			4 a.1 0 expire
			5 a.1 0 expired
			3100 a.1 1 ended mutex m`},
		"session termination is never confirmed": {nil, `
			1 a.1 1 called mutex m
			2 a.1 1 granted mutex m token=5
			4 a.1 0 expire
			3100 a.1 1 release mutex m
			3101 a.1 1 released mutex m`},
		"local handoff after the session was terminated": {nil, `
			1 a.1 1 called mutex m
			2 a.1 1 granted mutex m token=10
			4 a.1 0 expire
			5 b.1 1 called mutex m
			6 b.1 1 granted mutex m token=20
			7 a.1 1 release mutex m
			8 a.1 1 released mutex m
			9 a.1 2 called mutex m
			10 a.1 2 granted mutex m token=11
			11 a.1 2 release mutex m
			12 a.1 2 released mutex m
			13 b.1 1 release mutex m
			14 b.1 1 released mutex m`},
		"grant in flight when the session was terminated": {nil, `
			1 a.1 1 called mutex m
			2 a.1 0 expire
			4 a.1 0 expired
			5 b.1 1 called mutex m
			6 b.1 1 granted mutex m token=8192
			7 a.1 1 granted mutex m token=4096
			8 a.1 1 ended mutex m
			13 b.1 1 release mutex m
			14 b.1 1 released mutex m`},
		"grant long after the session was terminated": {[]string{"exclusion", "tokens", "model"}, `
			1 a.1 1 called mutex m
			2 a.1 0 expire
			4 a.1 0 expired
			5 b.1 1 called mutex m
			6 b.1 1 granted mutex m token=8192
			300 a.1 1 granted mutex m token=4096
			301 a.1 1 ended mutex m
			313 b.1 1 release mutex m
			314 b.1 1 released mutex m`},
		"grant long after the session was terminated, during a fault": {nil, `
			1 a.1 1 called mutex m
			2 n 0 begin fault slow-clients
			2 a.1 0 expire
			4 a.1 0 expired
			5 b.1 1 called mutex m
			6 b.1 1 granted mutex m token=8192
			300 a.1 1 granted mutex m token=4096
			301 a.1 1 ended mutex m
			302 n 0 end fault slow-clients
			313 b.1 1 release mutex m
			314 b.1 1 released mutex m`},
		"local handoff of an old hold after a new session opened": {[]string{"exclusion", "tokens", "model"}, `
			1 a.1 1 called mutex m
			2 a.1 1 granted mutex m token=10
			4 a.1 0 expire
			5 a.1 0 session
			6 b.1 1 called mutex m
			7 b.1 1 granted mutex m token=20
			9 a.1 2 called mutex m
			10 a.1 2 granted mutex m token=11
			11 a.1 2 release mutex m
			12 a.1 2 released mutex m
			13 b.1 1 release mutex m
			14 b.1 1 released mutex m`},
		"local handoff in a session that was recorded after its termination": {nil, `
			1 a.1 1 called mutex m
			2 a.1 1 granted mutex m token=10
			4 a.1 0 expire id=first
			5 a.1 0 session id=first
			6 b.1 1 called mutex m
			7 b.1 1 granted mutex m token=20
			9 a.1 2 called mutex m
			10 a.1 2 granted mutex m token=11
			11 a.1 2 release mutex m
			12 a.1 2 released mutex m
			13 b.1 1 release mutex m
			14 b.1 1 released mutex m`},
		"item is delivered before the worker detects its terminated session": {nil, `
			1 a.1 1 putting queue q id=i
			2 a.1 1 put queue q id=i
			3 a.1 0 expire
			4 b.1 1 called queue q
			5 a.1 0 expired
			6 a.1 2 called queue q
			7 a.1 2 granted queue q token=1 n=1 id=i
			8 a.1 2 release queue q token=1 n=1 id=i value=1
			9 a.1 2 released queue q token=1 n=1 id=i value=1
			10 a.1 0 session`},
		"shard has two owners": {[]string{"exclusion", "model"}, `
			1 a.1 1 called shard s/1
			2 a.1 1 granted shard s/1 token=4096
			3 b.1 1 called shard s/1
			4 b.1 1 granted shard s/1 token=8192
			5 a.1 1 release shard s/1
			6 b.1 1 release shard s/1`},
		"different shards are held concurrently": {nil, `
			1 a.1 1 called shard s/1
			2 a.1 1 granted shard s/1 token=4096
			3 b.1 1 called shard s/2
			4 b.1 1 granted shard s/2 token=8192
			5 a.1 1 release shard s/1
			6 b.1 1 release shard s/2
			7 b.1 2 called shard s/1
			8 b.1 2 granted shard s/1 token=12288`},
		"concurrent counter increments": {nil, `
			1 a.1 1 called counter c n=3
			2 b.1 1 called counter c n=4
			3 b.1 1 granted counter c n=4 value=4
			4 a.1 1 granted counter c n=3 value=7
			5 a.1 2 called counter c n=1
			6 a.1 2 granted counter c n=1 value=8`},
		"unconfirmed increment is applied late": {nil, `
			1 a.1 1 called counter c n=3
			2 a.1 1 failed counter c n=3 err=unavailable
			3 b.1 1 called counter c n=4
			4 b.1 1 granted counter c n=4 value=4
			5 b.1 2 called counter c n=1
			6 b.1 2 granted counter c n=1 value=8`},
		"unconfirmed increment is applied twice": {[]string{"counter"}, `
			1 a.1 1 called counter c n=3
			2 a.1 1 failed counter c n=3 err=unavailable
			3 b.1 1 called counter c n=4
			4 b.1 1 granted counter c n=4 value=7
			5 b.1 2 called counter c n=1
			6 b.1 2 granted counter c n=1 value=11`},
		"unconfirmed increment is applied impossibly late": {[]string{"counter"}, `
			1 a.1 1 called counter c n=3
			2 a.1 1 failed counter c n=3 err=unavailable
			3 b.1 1 called counter c n=4
			4 b.1 1 granted counter c n=4 value=4
			5 b.1 2 called counter c n=1
			6 b.1 2 granted counter c n=1 value=5
			7 b.1 3 called counter c n=1
			8 b.1 3 granted counter c n=1 value=9`},
		"counter loses an increment": {[]string{"counter"}, `
			1 a.1 1 called counter c n=3
			2 b.1 1 called counter c n=4
			3 b.1 1 granted counter c n=4 value=4
			4 a.1 1 granted counter c n=3 value=3`},
		"counter returns a stale value": {[]string{"counter"}, `
			1 a.1 1 called counter c n=3
			2 a.1 1 failed counter c n=3 err=unavailable
			3 b.1 1 called counter c n=4
			4 b.1 1 granted counter c n=4 value=7
			5 b.1 2 called counter c n=1
			6 b.1 2 granted counter c n=1 value=1`},
		"limiter stays within its rate": {nil, `
			1 a.1 1 called limiter l
			2 a.1 1 granted limiter l n=3
			31 b.1 1 called limiter l
			32 b.1 1 granted limiter l n=3`},
		"limiter exceeds its rate": {[]string{"limits"}, `
			1 a.1 1 called limiter l
			2 a.1 1 granted limiter l n=3
			20 b.1 1 called limiter l
			21 b.1 1 granted limiter l n=3`},
		"slow call may have spent its tokens earlier": {nil, `
			1 b.1 1 called limiter l
			8 a.1 1 called limiter l
			9 a.1 1 granted limiter l n=3
			31 b.1 1 granted limiter l n=3`},
		"resumed former leader revokes a session": {nil, `
			1 a.1 1 called mutex m
			2 a.1 1 granted mutex m token=5
			3 b.1 1 called mutex m
			4 x 0 woken since=4
			5 b.1 1 granted mutex m token=6
			9 a.1 1 ended mutex m err=the_backend_ended_the_session`},
		"violation recorded by the harness": {[]string{"goroutines"}, `
			1 a.1 1 called mutex m
			2 a.1 1 failed mutex m
			3 a.1 0 wrong x goroutines err=one`},
		"session is terminated during the lock call": {nil, `
			1 a.1 1 called mutex m
			2 a.1 0 expire x
			3 b.1 1 called mutex m
			5 a.1 1 granted mutex m token=5
			7 b.1 1 granted mutex m token=6
			8 a.1 1 ended mutex m err=the_backend_ended_the_session
			9 b.1 1 release mutex m
			10 b.1 1 released mutex m`},
		"break is reported without an operator action": {[]string{"broken"}, `
			1 a.1 1 called mutex m
			2 a.1 1 failed mutex m err=the_entry_was_removed_by_someone_else`},
	})
}

func TestTooFewGrantsBeforeFirstFaultIsViolation(t *testing.T) {
	t.Parallel()
	events := parseHistory(t, `
		1 a.1 1 called mutex m
		2 a.1 1 granted mutex m token=5
		3 a.1 1 release mutex m
		4 a.1 1 released mutex m
		5 a.1 0 begin kind fault
		6 a.1 2 called mutex m
		7 a.1 2 granted mutex m token=6`)
	require.Empty(t, check.Run(events, check.Options{MinGrants: 1}).Violations)
	require.Equal(t, "activity", check.Run(events, check.Options{MinGrants: 2}).Violations[0].Check)
	require.Equal(t, "activity", check.Run(nil, check.Options{}).Violations[0].Check)
}

func TestSearchTimeoutIsViolation(t *testing.T) {
	t.Parallel()
	var text strings.Builder
	for i := range 2000 {
		at := 10 * i
		for n, what := range []string{"called", "granted", "release", "released"} {
			text.WriteString(strings.Join([]string{strconv.Itoa(at + n), "a.1", strconv.Itoa(i + 1), what, "mutex", "m", "token=" + strconv.Itoa(i+5)}, " ") + "\n")
		}
	}
	events := parseHistory(t, text.String())
	require.Empty(t, check.Run(events, check.Options{}).Violations)
	violations := check.Run(events, check.Options{SearchTimeout: time.Nanosecond}).Violations
	require.NotEmpty(t, violations)
	require.Contains(t, violations[0].Text, "timed out")
}
