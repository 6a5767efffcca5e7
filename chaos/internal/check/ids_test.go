package check_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/chaos/internal/check"
)

const heldWithID = `
	1 a.1 1 called detached m id=run
	2 a.1 1 granted detached m id=run token=5 until=5000
	`

func runSimulatedTests(t *testing.T, tests map[string]historyTest) {
	t.Helper()
	for name, c := range tests {
		t.Run(name, func(t *testing.T) {
			require.ElementsMatch(t, c.want, failedChecksWith(t, check.Options{Simulated: true}, c.history))
		})
	}
}

func TestIDChecks(t *testing.T) {
	t.Parallel()
	const twin = heldWithID + "10 b.1 1 called detached m id=run ids=m,x\n"
	const shared = twin + "11 b.1 1 granted detached m id=run token=5 until=7000 reused=true\n"
	runSimulatedTests(t, map[string]historyTest{
		"shared hold":            {nil, shared},
		"reused during a freeze": {nil, shared + "5 c.1 0 frozen - m\n20 c.1 0 unfreezing - m"},
		"released by a twin":     {nil, shared + "12 b.1 1 release detached m\n13 c.1 1 called mutex m\n14 c.1 1 granted mutex m token=6"},
		"not renewed by a twin":  {[]string{"exclusion"}, shared + "13 c.1 1 called mutex m\n6000 c.1 1 granted mutex m token=6"},
		"acquired twice":         {[]string{"id"}, twin + "11 b.1 1 granted detached m id=run token=5 until=7000"},
		"two members":            {[]string{"id"}, twin + "11 b.1 1 granted detached x id=run ids=m,x token=6 until=7000"},
		"retry that waits":       {[]string{"retry"}, twin + "5001 b.1 1 granted detached m id=run token=6 until=7000"},
		"retry that fails":       {[]string{"retry"}, twin + "11 b.1 1 failed detached m err=held"},
		"retry during a fault":   {nil, twin + "9 b.1 0 begin process slow\n11 b.1 1 failed detached m err=held"},
	})
}

func TestTwinMayReleaseAnUnconfirmedHold(t *testing.T) {
	t.Parallel()
	const reused = `
		1 a.1 1 called detached m id=run
		10 b.1 1 called detached m id=run
		11 b.1 1 granted detached m id=run token=5 until=7000 reused=true
		20 a.1 1 failed detached m err=the_entry_was_removed_by_someone_else
		`
	runSimulatedTests(t, map[string]historyTest{
		"released":       {nil, reused + "12 b.1 1 release detached m"},
		"stalled":        {nil, reused + "5 a.1 0 begin process slow"},
		"released later": {[]string{"broken"}, reused + "21 b.1 1 release detached m"},
	})
}

func TestCanceledCheck(t *testing.T) {
	t.Parallel()
	const canceled = heldWithID + "1000 c.1 0 canceling id=run\n1010 c.1 0 canceled id=run since=1000\n"
	const remaining, later = "1020 c.1 0 remaining id=run since=1000", "1011 b.1 1 called detached m id=run\n"
	want := []string{"canceled"}
	runSimulatedTests(t, map[string]historyTest{
		"nothing remains":   {nil, canceled + remaining},
		"unexplained entry": {want, canceled + remaining + " n=1"},
		"later call":        {nil, canceled + later + remaining + " n=1"},
		"surviving entry":   {want, canceled + later + remaining + " n=1 ids=e"},
		"new hold":          {nil, canceled + later + "1012 b.1 1 granted detached m id=run token=6 until=7000"},
		"reused hold":       {want, canceled + later + "1012 b.1 1 granted detached m id=run token=5 until=7000 reused=true"},
		"renewed hold":      {want, canceled + "1012 a.1 1 extended detached m since=1011 until=7000"},
	})
}

func TestAttachCheck(t *testing.T) {
	t.Parallel()
	const attached = heldWithID + "8000 a.1 1 attached detached m since=3 ttl=1000 "
	const next, canceling = "\n4 b.1 1 called mutex m\n6000 b.1 1 granted mutex m token=6", "\n5900 c.1 0 canceling id=run"
	want := []string{"attach"}
	runSimulatedTests(t, map[string]historyTest{
		"ends before its deadline": {nil, attached + "until=8500"},
		"ends after its deadline":  {want, attached + "until=7900"},
		"expires while attached":   {[]string{"exclusion", "attach", "model"}, attached + "until=8500" + next},
		"misses a cancellation":    {want, attached + "until=8500" + next + canceling},
		"lost without a cause":     {want, attached + "until=8500 err=lost"},
		"lost with its session":    {nil, attached + "until=8500 err=lost\n7000 a.1 0 expire"},
		"lost to a cancellation":   {nil, attached + "until=8500 err=lost" + canceling},
	})
}

func TestReuseMayStartOverAfterAConcurrentRenewal(t *testing.T) {
	t.Parallel()
	const slowReuse = `
		1 a.1 1 called detached m id=x
		2 a.1 1 granted detached m id=x token=4096 until=9000
		1000 b.1 1 called detached m id=x
		1800 b.1 1 granted detached m id=x token=4096 until=9000 reused=true
		`
	for renewedAt, want := range map[string][]string{"900": {"retry"}, "1200": {"retry"}, "1400": {}, "1600": {"retry"}} {
		renewal := renewedAt + " a.1 1 extended detached m since=800 until=9000"
		require.Equal(t, want, failedChecksWith(t, check.Options{Simulated: true}, slowReuse+renewal), renewedAt)
	}
}
