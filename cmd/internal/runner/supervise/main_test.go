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

	"github.com/lockctl/lockctl/cmd/internal/interrupt"
	"github.com/lockctl/lockctl/cmd/internal/runner/supervise"
	"github.com/lockctl/lockctl/internal/testing/testwait"
)

// runnerEnv is the environment variable that makes the test binary supervise a script instead of running tests. Tests
// can kill this runner process or give it a terminal.
const runnerEnv = "SUPERVISE_TEST_RUN"

func TestMain(m *testing.M) {
	if script := os.Getenv(runnerEnv); script != "" {
		os.Exit(runnerMain(script))
	}
	testwait.RestoreSIGHUP()
	goleak.VerifyTestMain(m)
}

// runnerMain runs script under a fileLease and returns the exit code. It reads these environment variables:
//   - ALL sets Command.AllProcesses.
//   - ABORT turns the first signal into Abort.
//   - USER_ID is the user to run as.
//   - LEASE is how long the lease lasts from its latest use, instead of an hour from the start.
//   - IDLE names a file to wait for after the script has exited.
func runnerMain(script string) int {
	if user, err := strconv.Atoi(os.Getenv("USER_ID")); err == nil {
		if err := syscall.Setuid(user); err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
	}
	l := fileLease{newLease(time.Hour)}
	c := shell(script, 100*time.Millisecond)
	signals, stop := interrupt.Notify()
	defer stop()
	c.Suspender = supervise.NewSuspender()
	defer c.Suspender.Stop()
	c.Signals, c.AllProcesses = signals, os.Getenv("ALL") != ""
	if os.Getenv("ABORT") != "" {
		abort := make(chan os.Signal, 1)
		go func() { <-signals; abort <- supervise.Abort }()
		c.Signals = abort
	}
	c.Stdin, c.Stdout = os.Stdin, os.Stdout
	c.Log = func(message string) { fmt.Fprintln(os.Stderr, "log:", message) }
	c.OnUnkillable = func(processes string) { fmt.Fprintln(os.Stderr, "unkillable:", processes) }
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

// idle creates the file "idle", waits for the file until, and returns code.
func idle(until string, code int) int {
	if err := os.WriteFile("idle", []byte("x"), 0o600); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	for readFile(until) == "" {
		time.Sleep(5 * time.Millisecond)
	}
	return code
}

// A fakeLease is a lease that the test renews or loses explicitly.
type fakeLease struct {
	ctx  context.Context
	lose context.CancelCauseFunc

	mu       sync.Mutex
	deadline time.Time
}

func newLease(d time.Duration) *fakeLease {
	l := &fakeLease{deadline: time.Now().Add(d)}
	l.ctx, l.lose = context.WithCancelCause(context.Background())
	return l
}

func (l *fakeLease) Context() context.Context { return l.ctx }

func (l *fakeLease) Deadline() time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.deadline
}

func (l *fakeLease) renew(d time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.deadline = time.Now().Add(d)
}

// A fileLease can be controlled from another process. Its deadline is in the past while the file "expired" exists, and
// imminent while the file "expiring" exists.
type fileLease struct{ *fakeLease }

func (l fileLease) Deadline() time.Time {
	if readFile("expired") != "" {
		return time.Now().Add(-time.Second)
	}
	if d, err := time.ParseDuration(os.Getenv("LEASE")); err == nil {
		l.renew(d)
	}
	if readFile("expiring") != "" {
		return time.Now().Add(80 * time.Millisecond)
	}
	return l.fakeLease.Deadline()
}

// shell returns a command that runs a shell script.
func shell(script string, grace time.Duration) supervise.Command {
	return supervise.Command{
		Path: "/bin/sh", Args: []string{"sh", "-c", script}, Env: os.Environ(),
		Stderr: os.Stderr, Grace: grace,
	}
}

// waitFor polls until the condition is true.
func waitFor(t *testing.T, what string, condition func() bool) {
	t.Helper()
	require.Eventually(t, condition, testwait.Timeout, 5*time.Millisecond, what)
}

// readFile returns the trimmed contents of a file, or "" if it does not exist.
func readFile(file string) string {
	data, _ := os.ReadFile(file) // callers poll until the file exists
	return strings.TrimSpace(string(data))
}
