//go:build unix

package supervise_test

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/cmd/internal/interrupt"
	"github.com/lockctl/lockctl/cmd/internal/runner/supervise"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
)

// Run owns all children of the process, so these tests do not run in parallel.

func TestRunReturnsExitCode(t *testing.T) {
	for script, want := range map[string]int{
		"exit 0":            0,
		"exit 7":            7,
		"kill -TERM $$":     128 + 15,
		"kill -KILL $$":     128 + 9,
		"exit 3 & exit 4":   4,
		"(exit 5); exit $?": 5,
	} {
		result, err := supervise.Run(newLease(time.Hour), shell(script, time.Second))
		require.NoError(t, err)
		require.Equal(t, supervise.Result{Code: want}, result, script)
	}
}

func TestRunFailsIfExecutableIsMissing(t *testing.T) {
	c := shell("", time.Second)
	c.Path = filepath.Join(t.TempDir(), "missing")
	_, err := supervise.Run(newLease(time.Hour), c)
	require.ErrorIs(t, err, os.ErrNotExist)
}

func TestRunWaitsForDescendants(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	result, err := supervise.Run(newLease(time.Hour), shell("(sleep 0.4; echo x >late) & exit 3", time.Second))
	require.NoError(t, err)
	require.Equal(t, 3, result.Code)
	require.FileExists(t, "late")
}

// The unrelated child stands for a credential helper that exits while the command runs.
func TestRunDoesNotReapUnrelatedChildren(t *testing.T) {
	other := exec.Command("true")
	require.NoError(t, other.Start())
	script := fmt.Sprintf(`while ps -o stat= -p %d | grep -qv Z; do sleep 0.01; done; (exit 1) & exit 3`, other.Process.Pid)
	result, err := supervise.Run(newLease(time.Hour), shell(script, time.Second))
	require.NoError(t, err)
	require.Equal(t, 3, result.Code)
	require.NoError(t, other.Wait())
}

func TestRenewedLeaseKeepsCommandRunning(t *testing.T) {
	tier.Long(t)
	l := newLease(2 * time.Second)
	stop := make(chan struct{})
	var renewing sync.WaitGroup
	renewing.Go(func() {
		for {
			select {
			case <-stop:
				return
			case <-time.After(50 * time.Millisecond):
				l.renew(time.Minute)
			}
		}
	})
	result, err := supervise.Run(l, shell("sleep 2.5; exit 9", 500*time.Millisecond))
	close(stop)
	renewing.Wait()
	require.NoError(t, err)
	require.Equal(t, supervise.Result{Code: 9}, result)
}

func TestSIGTERMPrecedesDeadline(t *testing.T) {
	t.Chdir(t.TempDir())
	const grace = testwait.Timeout
	l := newLease(grace + time.Second)
	result, err := supervise.Run(l, shell("trap 'echo bye >trapped; exit 0' TERM; while :; do sleep 0.02; done", grace))
	left := time.Until(l.Deadline())
	require.NoError(t, err)
	require.ErrorIs(t, result.Lost, supervise.ErrExpiring)
	require.Equal(t, 0, result.Code)
	require.Equal(t, "bye", readFile("trapped"))
	require.Positive(t, left)
	require.Less(t, left, grace)
}

// A recoveringLease is almost expired at the first call of Deadline, is then renewed, and nears its deadline again once
// the command is ready.
type recoveringLease struct {
	*fakeLease
	calls int
}

func (r *recoveringLease) Deadline() time.Time {
	r.calls++
	switch {
	case r.calls == 1:
		return time.Now().Add(70 * time.Millisecond)
	case r.fakeLease.Deadline().IsZero() && readFile("ready") != "":
		r.renew(7800 * time.Millisecond)
	case r.fakeLease.Deadline().IsZero():
		return time.Now().Add(28 * time.Second)
	}
	return r.fakeLease.Deadline()
}

// A command that starts just before a late renewal must get the usual grace period, not one derived from the little
// time that the hold had left at the start.
func TestDefaultGraceGrowsAfterLateRenewal(t *testing.T) {
	tier.Long(t)
	t.Chdir(t.TempDir())
	l := &recoveringLease{fakeLease: newLease(time.Hour)}
	l.deadline = time.Time{}
	c := shell("trap 'echo bye >trapped; exit 0' TERM; echo x >ready; while :; do sleep 0.02; done", 0)
	result, err := supervise.Run(l, c)
	left := time.Until(l.Deadline())
	require.NoError(t, err)
	require.ErrorIs(t, result.Lost, supervise.ErrExpiring)
	require.Equal(t, "bye", readFile("trapped"))
	// This bound is in real time, with 6 s of slack. A longer lease would make Run poll the deadline less often.
	require.Greater(t, left, time.Second, "the grace period must follow the longest remaining time")
}

func TestSIGKILLPrecedesDeadline(t *testing.T) {
	tier.Long(t)
	t.Chdir(t.TempDir())
	l := newLease(5 * time.Second)
	stubborn := "trap '' TERM; (trap '' TERM; echo $$ >grandchild; while :; do sleep 0.01; done) & while :; do sleep 0.02; done"
	result, err := supervise.Run(l, shell(stubborn, 4*time.Second))
	left := time.Until(l.Deadline())
	require.NoError(t, err)
	require.ErrorIs(t, result.Lost, supervise.ErrExpiring)
	require.Equal(t, 128+9, result.Code)
	// This bound is in real time, because the kernel must have ended real processes by the deadline.
	require.Positive(t, left, "the group outlived the deadline")
	pgid, err := strconv.Atoi(readFile("grandchild"))
	require.NoError(t, err)
	require.ErrorIs(t, syscall.Kill(-pgid, 0), syscall.ESRCH)
	t.Logf("the group was gone %v before the deadline", left)
}

// The command fills the pipe that Log also writes to.
func TestBlockedLogDoesNotDelayTermination(t *testing.T) {
	tier.Long(t)
	t.Chdir(t.TempDir())
	r, w, err := os.Pipe()
	require.NoError(t, err)
	defer w.Close()
	timeout := time.AfterFunc(testwait.Timeout, func() { _ = r.Close() }) // unblocks Log so that the test fails instead of hanging
	l := newLease(5 * time.Second)
	c := shell("trap '' TERM; yes >&2 & while :; do echo x >>beats; sleep 0.02; done", 4*time.Second)
	c.Stderr = w
	logged, ended := make(chan struct{}), make(chan struct{})
	c.Log = func(message string) {
		fmt.Fprintln(w, message)
		select {
		case <-ended:
		default:
			close(logged)
		}
	}
	result, err := supervise.Run(l, c)
	require.NoError(t, err)
	require.ErrorIs(t, result.Lost, supervise.ErrExpiring)
	select {
	case <-logged:
		t.Error("Log did not block")
	default:
	}
	close(ended)
	require.True(t, timeout.Stop(), "Run waited for the blocked Log")
	require.NoError(t, r.Close()) // unblocks Log
	beats, err := os.Stat("beats")
	require.NoError(t, err)
	require.True(t, beats.ModTime().Before(l.Deadline()), "the command outlived the lease")
}

func TestLossKillsCommandThatIgnoresSIGTERM(t *testing.T) {
	t.Chdir(t.TempDir())
	l := newLease(time.Hour)
	why := errors.New("ended by the backend")
	var losing sync.WaitGroup
	losing.Go(func() {
		waitFor(t, "the command runs", func() bool { return readFile("ready") != "" })
		l.lose(why)
	})
	result, err := supervise.Run(l, shell("trap '' TERM; echo x >ready; while :; do sleep 0.02; done", 300*time.Millisecond))
	losing.Wait()
	require.NoError(t, err)
	require.ErrorIs(t, result.Lost, why)
	require.Equal(t, 128+9, result.Code)
}

func TestStoppedCommandIsResumedToHandleSIGTERM(t *testing.T) {
	t.Chdir(t.TempDir())
	l := newLease(6 * time.Second)
	result, err := supervise.Run(l, shell("trap 'echo x >trapped; exit 0' TERM; kill -STOP $$; exit 1", 5*time.Second))
	require.NoError(t, err)
	require.ErrorIs(t, result.Lost, supervise.ErrExpiring)
	require.Equal(t, "x", readFile("trapped"), "a stopped command must be resumed to handle SIGTERM")
}

func TestSignalIsForwardedToWholeGroup(t *testing.T) {
	t.Chdir(t.TempDir())
	signals := make(chan os.Signal, 1)
	c := shell("trap 'echo outer >outer' USR1; (trap 'echo inner >inner; exit' USR1; echo x >ready;"+
		" while :; do sleep 0.02; done) & wait; wait; exit 6", time.Second)
	c.Signals = signals
	var sending sync.WaitGroup
	sending.Go(func() {
		waitFor(t, "the command runs", func() bool { return readFile("ready") != "" })
		signals <- syscall.SIGUSR1
	})
	result, err := supervise.Run(newLease(time.Hour), c)
	sending.Wait()
	require.NoError(t, err)
	require.Equal(t, supervise.Result{Code: 6}, result)
	require.Equal(t, "inner", readFile("inner"))
	require.Equal(t, "outer", readFile("outer"))
}

func TestResultReportsTerminationSignal(t *testing.T) {
	t.Chdir(t.TempDir())
	signals := make(chan os.Signal, 1)
	c := shell("trap 'exit 0' HUP; echo x >ready; while :; do sleep 0.02; done", time.Second)
	c.Signals = signals
	var sending sync.WaitGroup
	sending.Go(func() {
		waitFor(t, "the command runs", func() bool { return readFile("ready") != "" })
		signals <- syscall.SIGHUP
	})
	result, err := supervise.Run(newLease(time.Hour), c)
	sending.Wait()
	require.NoError(t, err)
	require.Equal(t, supervise.Result{Signal: syscall.SIGHUP}, result)
}

func TestEnvironmentAndOutput(t *testing.T) {
	t.Chdir(t.TempDir())
	out, err := os.Create("out")
	require.NoError(t, err)
	defer out.Close()
	c := shell("echo $GREETING $0", time.Second)
	c.Stdout, c.Env = out, []string{"GREETING=hello"}
	_, err = supervise.Run(newLease(time.Hour), c)
	require.NoError(t, err)
	require.Equal(t, "hello sh", readFile("out"))
}

func TestSignalNameAndNumber(t *testing.T) {
	require.Equal(t, "SIGTERM", interrupt.SignalName(syscall.SIGTERM))
	require.Equal(t, 15, interrupt.SignalNumber(syscall.SIGTERM))
}
