package check_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/chaos/internal/check"
)

func TestSurvival(t *testing.T) {
	t.Parallel()
	const held = `1 a.1 0 session id=s1
		2 a.1 1 called mutex m
		3 a.1 1 granted mutex m token=5
		4 b.1 1 called mutex m
		5 - 0 begin servers pause-leader`
	const lost = "9000 a.1 1 ended mutex m err=unreachable"
	for name, tc := range map[string]struct {
		events    string
		zookeeper bool
		want      int
	}{
		"holder and waiter continue":        {"9000 - 0 end servers pause-leader", false, 0},
		"hold is lost":                      {lost, false, 1},
		"wait fails":                        {"9000 b.1 1 failed mutex m err=unavailable", false, 1},
		"wait fails with another's timeout": {"9000 b.1 1 failed mutex m err=context_deadline_exceeded", false, 1},
		"waiter gives up":                   {"9000 b.1 1 failed mutex m err=unavailable abandoned=true", false, 0},
		"limiter fails fast":                {"8000 b.1 2 called limiter l\n9000 b.1 2 failed limiter l err=unavailable", false, 0},
		"session is replaced":               {"9000 a.1 0 session id=s2", false, 1},
		"fault targets the holder":          {"6 a.1 0 begin clients isolate-client\n" + lost, false, 0},
		"fault targets another process":     {"6 b.1 0 begin clients isolate-client\n" + lost, false, 1},
		"holder had already recovered":      {"6 a.1 0 begin clients isolate-client\n7 - 0 served\n" + lost, false, 1},
		"holder was not running":            {"8500 a.1 0 stalled since=7000\n" + lost, false, 1},
		"command exits":                     {"9000 cli 0 interrupted err=76", false, 1},
		"former etcd leader revokes":        {"8500 - 0 woken since=8500\n" + lost + "\n9001 cli 0 interrupted err=76", false, 0},
		"revoked session is replaced late":  {"8500 - 0 woken since=8500\n" + lost + "\n12000 a.1 0 session id=s2", false, 0},
		"and replaced again":                {"8500 - 0 woken since=8500\n" + lost + "\n12000 a.1 0 session id=s2\n13000 a.1 0 session id=s3", false, 1},
		"lost long after the pause":         {"6000 - 0 woken since=6000\n" + lost, false, 1},
		"resuming takes seconds":            {"8500 - 0 woken since=6000\n" + lost, false, 0},
		"lost during the pause":             {lost + "\n9600 - 0 woken since=9500", false, 1},
		"lost after a follower's pause":     {"6 - 0 begin servers pause-follower\n8500 - 0 woken since=8500\n" + lost, false, 1},
		"ZooKeeper expires after a pause":   {"8500 - 0 woken since=8500\n" + lost, true, 1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := check.Options{TTL: 3 * time.Second, StaleReads: tc.zookeeper}
			require.Empty(t, check.Run(parseHistory(t, held+"\n"+tc.events), o).Violations)
			o.Survival = true
			result := check.Run(parseHistory(t, held+"\n"+tc.events), o)
			require.Len(t, result.Violations, tc.want)
			require.Equal(t, 2, result.Counts.Cases["survival"])
		})
	}
}
