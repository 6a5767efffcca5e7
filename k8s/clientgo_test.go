package k8s_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	coordination "k8s.io/client-go/kubernetes/typed/coordination/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/leaderelection"
	"k8s.io/client-go/tools/leaderelection/resourcelock"

	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/internal/connect/kubeapi"
	"github.com/lockctl/lockctl/internal/testing/faultlink"
	"github.com/lockctl/lockctl/internal/testing/kubeserver"
	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/k8s"
	"github.com/lockctl/lockctl/recipes"
)

const (
	candidateEnv = "K8S_TEST_CANDIDATE" // set in a candidate's process, to its kind
	ours, theirs = "lockctl", "client-go"
	electionTTL  = 4 * time.Second
)

// testElectionSharedWithClientGo runs two candidates of each library in one election, and stops each leader in several
// ways. With -v, it prints how long there was no leader.
func testElectionSharedWithClientGo(t *testing.T, c *cluster) {
	tier.RealTime(t)
	log := filepath.Join(t.TempDir(), "log")
	require.NoError(t, os.WriteFile(log, nil, 0o600))
	var all []*candidate
	for _, kind := range []string{ours, ours, theirs, theirs} {
		link := newLink(t, c.Addr)
		cand := &candidate{kind: kind, link: link, args: []string{c.Kubeconfig(t, link.Addr(), kubeserver.AdminToken), c.namespace, log}}
		cand.start(t)
		t.Cleanup(func() { cand.stop(syscall.SIGKILL) })
		all = append(all, cand)
	}
	// leader waits for a leader whose term started after the given time.
	leader := func(after time.Time) (found *candidate, last term) {
		testwait.Eventually(t, "a leader", func() bool {
			if terms := readTerms(t, log); len(terms) > 0 {
				last = terms[len(terms)-1]
			}
			for _, found = range all {
				if found.cmd.Process.Pid == last.pid {
					return last.from.After(after)
				}
			}
			return false
		})
		return found, last
	}
	old, _ := leader(time.Time{})
	for range soak.Or(1, 5) {
		for _, fault := range []string{"TERM", "KILL", "cut"} {
			for _, stalledKind := range []string{ours, theirs, ""} { // so that each kind succeeds the other
				for _, cand := range all {
					if cand != old && cand.kind == stalledKind {
						cand.link.Stall(faultlink.Both)
					}
				}
				at := time.Now()
				old.injectFault(fault)
				next, newTerm := leader(at)
				t.Logf("%-4s of %-9s → %-9s after %v", fault, old.kind, next.kind, newTerm.from.Sub(at).Round(time.Millisecond))
				for _, cand := range all {
					cand.link.Resume()
				}
				if fault != "cut" {
					old.start(t)
				}
				old = next
				testwait.Eventually(t, "the new leader to keep leading while the others reconnect", func() bool {
					old, newTerm = leader(at)
					return newTerm.to.Sub(newTerm.from) > electionTTL/soak.Or[time.Duration](8, 2)
				})
			}
		}
	}
	var before term
	var token uint64
	for _, current := range readTerms(t, log) {
		require.True(t, current.from.After(before.to), "two leaders: %+v and %+v", before, current)
		before = current
		if current.token != 0 {
			require.Greater(t, current.token, token)
			token = current.token
		}
	}
}

// A candidate is a child process with its own link to the server.
type candidate struct {
	kind string
	link *faultlink.Link
	args []string
	cmd  *exec.Cmd
}

func (c *candidate) start(t *testing.T) {
	t.Helper()
	c.cmd = exec.Command(os.Args[0], c.args...)
	c.cmd.Env, c.cmd.Stderr = append(os.Environ(), candidateEnv+"="+c.kind), os.Stderr
	require.NoError(t, c.cmd.Start())
}

func (c *candidate) stop(sig syscall.Signal) {
	_ = c.cmd.Process.Signal(sig) // it may have exited
	_ = c.cmd.Wait()
}

func (c *candidate) injectFault(fault string) {
	switch fault {
	case "TERM":
		c.stop(syscall.SIGTERM)
	case "KILL":
		c.stop(syscall.SIGKILL)
	default:
		c.link.Stall(faultlink.Both)
		c.link.Cut()
	}
}

// A term is a period in which a process is known to have led.
type term struct {
	pid      int
	token    uint64 // 0 for client-go
	from, to time.Time
}

// readTerms returns the terms in the log, ordered by their start.
func readTerms(t *testing.T, log string) (terms []term) {
	t.Helper()
	data, err := os.ReadFile(log)
	require.NoError(t, err)
	index := map[int64]int{}
	for line := range strings.Lines(string(data)) {
		var parsed term
		var from, to int64
		if _, err := fmt.Sscanf(line, "%d %d %d %d;", &parsed.pid, &parsed.token, &from, &to); err != nil {
			continue // the line is still being written
		}
		parsed.from, parsed.to = time.Unix(0, from), time.Unix(0, to)
		if _, ok := index[from]; !ok {
			index[from], terms = len(terms), append(terms, parsed)
		}
		terms[index[from]] = parsed
	}
	return terms
}

// runCandidate is the main function of a candidate process. It writes to the log while it leads, until SIGTERM.
func runCandidate(kind, kubeconfig, namespace, log string) int {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	kubeapi.DisableLogging()
	file, fileErr := os.OpenFile(log, os.O_WRONLY|os.O_APPEND, 0)
	lead := func(ctx context.Context, token uint64) {
		from := time.Now()
		for now := from; ctx.Err() == nil; now = time.Now() {
			fmt.Fprintf(file, "%d %d %d %d;\n", os.Getpid(), token, from.UnixNano(), now.UnixNano())
			time.Sleep(10 * time.Millisecond)
		}
	}
	campaign := campaignOurs
	if kind == theirs {
		campaign = campaignTheirs
	}
	config, _, err := kubeapi.Load(kubeconfig, "")
	if err = errors.Join(err, fileErr); err == nil {
		err = campaign(ctx, config, metav1.ObjectMeta{Namespace: namespace, Name: "billing"}, lead)
	}
	if ctx.Err() == nil {
		fmt.Fprintln(os.Stderr, kind, err)
		return 1
	}
	return 0
}

func campaignOurs(ctx context.Context, config *rest.Config, lease metav1.ObjectMeta, lead func(context.Context, uint64)) error {
	client, err := k8s.Open(config, &k8s.Options{Namespace: lease.Namespace, Lease: recipes.LeaseOptions{TTL: electionTTL}})
	if err != nil {
		return err
	}
	e, err := election.NewOnLeases(client, lease.Name, nil)
	if err == nil {
		err = election.Run(ctx, e, func(ctx context.Context, l *election.Lead) error {
			lead(ctx, l.Term())
			return nil
		}, &election.RunOptions{Again: true})
	}
	return errors.Join(err, client.Close())
}

func campaignTheirs(ctx context.Context, config *rest.Config, lease metav1.ObjectMeta, lead func(context.Context, uint64)) error {
	config.Timeout = electionTTL / 4 // without it, older versions keep leading for as long as a release hangs
	lock, err := leaseLock(config, lease, fmt.Sprint(theirs, os.Getpid()))
	for err == nil && ctx.Err() == nil {
		leaderelection.RunOrDie(ctx, leaderelection.LeaderElectionConfig{
			// With ReleaseOnCancel it leads for up to twice the RenewDeadline without a renewal.
			Lock: lock, LeaseDuration: electionTTL, RenewDeadline: electionTTL / 4, RetryPeriod: electionTTL / 20, ReleaseOnCancel: true,
			Callbacks: leaderelection.LeaderCallbacks{OnStartedLeading: func(ctx context.Context) { lead(ctx, 0) }, OnStoppedLeading: func() {}},
		})
	}
	return err
}

func leaseLock(config *rest.Config, lease metav1.ObjectMeta, identity string) (*resourcelock.LeaseLock, error) {
	config.QPS = -1
	client, err := coordination.NewForConfig(config)
	return &resourcelock.LeaseLock{LeaseMeta: lease, Client: client, LockConfig: resourcelock.ResourceLockConfig{Identity: identity}}, err
}
