//go:build unix

package supervise_test

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/lockctl/lockctl/internal/cli/interrupt"
	"github.com/lockctl/lockctl/internal/cli/runner/supervise"
	"github.com/lockctl/lockctl/internal/testing/testwait"
)

// asRunner makes the test binary run a command under a lease that lasts, as a
// process of its own that tests can kill and give a terminal.
const asRunner = "SUPERVISE_TEST_RUN"

func TestMain(m *testing.M) {
	if script := os.Getenv(asRunner); script != "" {
		os.Exit(runner(script))
	}
	testwait.HearHangups()
	goleak.VerifyTestMain(m)
}

// runner runs the script under a lease that lasts until there is a file "expired", and is
// then idle until there is a file of the name that IDLE says. ALL has all processes belong to it, and
// USER_ID makes the runner another user's.
func runner(script string) int {
	if user, err := strconv.Atoi(os.Getenv("USER_ID")); err == nil {
		if err := syscall.Setuid(user); err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
	}
	l := untilFile{newLease(time.Hour)}
	c := shell(script, 100*time.Millisecond)
	signals, stop := interrupt.Notify()
	defer stop()
	c.Suspender = supervise.NewSuspender()
	defer c.Suspender.Stop()
	c.Signals, c.AllProcesses = signals, os.Getenv("ALL") != ""
	c.Stdin, c.Stdout = os.Stdin, os.Stdout
	c.Log = func(what string) { fmt.Fprintln(os.Stderr, "note:", what) }
	c.OnUnkillable = func(processes string) { fmt.Fprintln(os.Stderr, "immune:", processes) }
	result, err := supervise.Run(l, c)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	switch {
	case result.Survived:
		return 77
	case result.Lost != nil:
		return 76
	}
	if file := os.Getenv("IDLE"); file != "" {
		return idle(file, result.Code)
	}
	return result.Code
}

// idle makes the file over, waits for the other file, and returns the code.
func idle(until string, code int) int {
	if err := os.WriteFile("over", []byte("x"), 0o600); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	for read(until) == "" {
		time.Sleep(5 * time.Millisecond)
	}
	return code
}

// lease is a lease as tests want it.
type lease struct {
	ctx  context.Context
	lose context.CancelCauseFunc

	mu       sync.Mutex
	deadline time.Time
}

func newLease(d time.Duration) *lease {
	l := &lease{deadline: time.Now().Add(d)}
	l.ctx, l.lose = context.WithCancelCause(context.Background())
	return l
}

func (l *lease) Context() context.Context { return l.ctx }

func (l *lease) Deadline() time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.deadline
}

func (l *lease) renew(d time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.deadline = time.Now().Add(d)
}

// untilFile is a lease whose deadline has passed when there is a file "expired", and is near as long
// as there is one "expiring".
type untilFile struct{ *lease }

func (l untilFile) Deadline() time.Time {
	if read("expired") != "" {
		return time.Now().Add(-time.Second)
	}
	if read("expiring") != "" {
		return time.Now().Add(80 * time.Millisecond)
	}
	return l.lease.Deadline()
}

// shell is a command that runs a script of the shell.
func shell(script string, grace time.Duration) supervise.Command {
	return supervise.Command{
		Path: "/bin/sh", Args: []string{"sh", "-c", script}, Env: os.Environ(),
		Stderr: os.Stderr, Grace: grace,
	}
}

// waitFor polls until the condition is true.
func waitFor(t *testing.T, what string, condition func() bool) {
	t.Helper()
	require.Eventually(t, condition, testwait.Patience, 5*time.Millisecond, what)
}

// read returns a file's text without the space around it, "" if there is none.
func read(file string) string {
	data, _ := os.ReadFile(file) // what is not there yet is waited for
	return strings.TrimSpace(string(data))
}
