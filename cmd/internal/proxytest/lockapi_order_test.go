package proxytest

import (
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/internal/testing/testserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
)

// A waitQueue is the held lock "pay", on two replicas behind a load balancer. Its waiters append their labels to order.log
// when they get the lock, and their TTL outlasts the test.
type waitQueue struct {
	*deployment
	api, key     string
	replicas     [2]*testserver.Server
	restartStore func(testing.TB)
}

func startWaitQueue(t *testing.T, s store, b balancer) *waitQueue {
	q := &waitQueue{deployment: newLockDeployment(t)}
	q.restartStore = s.use(q.deployment, "1m") // the CLI's sessions survive a restart
	var addrs [2]string
	for i := range q.replicas {
		q.replicas[i], addrs[i] = q.startReplica()
	}
	q.api = b.start(q.deployment, addrs[0], addrs[1])
	q.key = strings.TrimSpace(string(must(q.shell("lockctl acquire pay --for 15m").Output())))
	return q
}

// join starts a waiter, and returns when it is in the queue. The label starts with "python", "js" or "cli".
func (q *waitQueue) join(label string) *testserver.Server {
	line := fmt.Sprintf("lockctl hold pay --label %s -- echo %[1]s", label)
	for _, l := range languages {
		if strings.HasPrefix(label, l.name) {
			line = fmt.Sprintf("%s once%s %s 900 600 0 %s", l.program, l.extension, q.api, label)
		}
	}
	return q.startWith(label, line+" >>order.log", syscall.SIGKILL, func() error {
		return q.shell("lockctl show pay -o json | grep -q " + label).Run()
	})
}

// release lets the waiters proceed, and returns when the first has got the lock.
func (q *waitQueue) release() {
	testwait.Eventually(q.t, "the release", func() bool { return q.shell("lockctl release "+q.key).Run() == nil })
	testwait.Eventually(q.t, "a waiter gets the lock", func() bool { return q.read("order.log") != "" })
}

func (q *waitQueue) requireOrder(labels ...string) {
	testwait.Eventually(q.t, "all waiters get the lock", func() bool { return strings.Count(q.read("order.log"), "\n") >= len(labels) })
	require.Equal(q.t, labels, strings.Fields(q.read("order.log")))
}

func TestWaitersAreServedInArrivalOrder(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	for i, s := range stores {
		for _, b := range soak.Or(balancers[i%2:][:1], balancers) {
			t.Run(s.name+"/"+b.name, func(t *testing.T) {
				q := startWaitQueue(t, s, b)
				labels := []string{"python-1", "js-2", "cli-3", "js-4", "python-5", "cli-6"}
				for _, label := range labels {
					q.join(label)
				}
				for _, fault := range []func(testing.TB){
					q.replicas[0].Restart,
					func(testing.TB) { q.restartGracefully(q.replicas[1]) },
					q.restartStore,
				} {
					fault(t)
					time.Sleep(soak.Or(3*time.Second, 15*time.Second)) // every request ends; in a soak test, an entry could lapse
				}
				q.release()
				q.requireOrder(labels...)
			})
		}
	}
}

func (q *waitQueue) restartGracefully(replica *testserver.Server) {
	require.NoError(q.t, replica.Process().Signal(syscall.SIGTERM))
	awaitExit(q.t, replica.Process())
	replica.Restart(q.t)
}

// TestKilledWaitersDelayTheQueueBriefly measures time, so no server starts during its parallel part.
func TestKilledWaitersDelayTheQueueBriefly(t *testing.T) {
	tier.RealTime(t)
	for _, s := range stores {
		t.Run(s.name, func(t *testing.T) {
			q := startWaitQueue(t, s, balancer{start: (*deployment).startHAProxy})
			killed := []*testserver.Server{q.join("python-1"), q.join("js-2")}
			q.join("python-3")
			q.join("cli-4")
			t.Parallel()
			for _, waiter := range killed {
				waiter.Stop(t)
			}
			left := time.Now()
			q.release()
			delay := time.Since(left)
			t.Logf("the next waiter got the lock after %v", delay)
			require.LessOrEqual(t, delay, 15*time.Second)
			q.requireOrder("python-3", "cli-4")
		})
	}
}

func TestWaitersThatGiveUpLeaveTheQueue(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	for _, l := range languages {
		t.Run(l.name, func(t *testing.T) {
			t.Parallel()
			q := startWaitQueue(t, stores[0], balancers[0])
			output := q.run(fmt.Sprintf("%s once%s %s 900 5 0 impatient", l.program, l.extension, q.api))
			require.Regexp(t, `^held .* within [4-9](\.\d+)?s,`, output, "the whole wait, which took several requests")
			require.NotContains(t, q.run("lockctl show pay -o json"), "impatient")
			if l.name != "python" { // a signal ends Node.js at once
				return
			}
			waiter := q.join("python-interrupted").Process()
			require.NoError(t, waiter.Signal(syscall.SIGINT))
			awaitExit(t, waiter)
			require.NotContains(t, q.run("lockctl show pay -o json"), "interrupted")
		})
	}
}

func awaitExit(t *testing.T, process *os.Process) {
	testwait.Eventually(t, "the process exits", func() bool { return process.Signal(syscall.Signal(0)) != nil })
}
