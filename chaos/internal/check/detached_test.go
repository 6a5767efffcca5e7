package check_test

import "testing"

func TestWorkCheck(t *testing.T) {
	t.Parallel()
	const (
		released = `
			3 a.1 1 working detached m
			900 a.1 0 begin process disconnect
			1000 c.1 0 canceling id=run
			4 b.1 1 called mutex m
			2000 b.1 1 granted mutex m token=6
			`
		stopped = " a.1 1 attached detached m since=2 ttl=4000 until=3500 err=lost\n"
		overlap = heldWithID + released + "2500" + stopped
	)
	runSimulatedTests(t, map[string]historyTest{
		"stops first":        {nil, heldWithID + released + "1999" + stopped},
		"overlaps":           {[]string{"work"}, overlap},
		"paused":             {nil, overlap + "2490 a.1 0 paused since=1900"},
		"terminated session": {nil, overlap + "1900 a.1 0 expire"},
	})
}

func TestStrandedCheck(t *testing.T) {
	t.Parallel()
	const (
		anonymous = "1 a.1 1 called detached m\n900 a.1 1 stored detached m since=100\n"
		retried   = "1 a.1 1 called detached m id=run\n5 a.1 0 killed\n3000 a.1 0 stored detached m id=run since=100\n200 b.1 1 called detached m id=run\n"
	)
	want := []string{"stranded"}
	runSimulatedTests(t, map[string]historyTest{
		"removed":          {nil, anonymous + "901 a.1 1 failed detached m err=held"},
		"reported":         {nil, anonymous + "500 a.1 1 failed detached m err=held keyed=true"},
		"stranded":         {want, anonymous + "500 a.1 1 failed detached m err=held"},
		"reused":           {nil, retried + "210 b.1 1 granted detached m id=run token=5 until=7000 reused=true"},
		"retry that waits": {want, retried + "3100 b.1 1 granted detached m id=run token=6 until=7000"},
	})
}

func TestEvictedCheck(t *testing.T) {
	t.Parallel()
	const evicted = `
		1 a.1 1 called detached m id=run
		900 a.1 0 begin process disconnect
		999 c.1 0 evicting id=run
		1000 c.1 0 canceling id=run
		1010 c.1 0 canceled id=run since=1000 n=1
		`
	const sessionLost = "4000 a.1 1 failed detached m id=run err=lock_lost:_session_expired\n"
	want := []string{"evicted"}
	runSimulatedTests(t, map[string]historyTest{
		"learns the cause": {nil, evicted + "4000 a.1 1 failed detached m id=run err=lock_lost:_run_was_released"},
		"blames an outage": {want, evicted + sessionLost},
		"reply is late":    {nil, evicted + sessionLost + "1005 a.1 0 begin process stall-replies"},
		"granted before":   {nil, evicted + "4000 a.1 1 granted detached m id=run token=5 ttl=5000 until=6000"},
		"granted after":    {want, evicted + "4000 a.1 1 granted detached m id=run token=5 ttl=5000 until=8000"},
	})
}

func TestExpiredCheck(t *testing.T) {
	t.Parallel()
	const blocked = "1 a.1 1 called mutex m\n3000 a.1 0 blocked - m since=2000\n"
	runSimulatedTests(t, map[string]historyTest{
		"without a fault": {[]string{"expired"}, blocked},
		"during a fault":  {nil, blocked + "2500 a.1 0 begin process slow"},
	})
}

func TestRetryMayWaitForUnreachableWork(t *testing.T) {
	t.Parallel()
	const timedOut = heldWithID + `
		3 a.1 1 working detached m
		10 a.1 1 release detached m
		20 b.1 1 called detached m id=run
		4000 b.1 1 failed detached m err=backend_unavailable:_the_work_may_still_be_running
		`
	runSimulatedTests(t, map[string]historyTest{
		"unreachable": {nil, timedOut + "5 a.1 0 begin process disconnect"},
		"reachable":   {[]string{"cause"}, timedOut},
	})
}
