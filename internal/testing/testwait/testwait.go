// Package testwait waits for events that must happen in a test. Its timeout is far longer than any event should take,
// so a timeout indicates a bug rather than a slow machine.
package testwait

import (
	"context"
	"errors"
	"net"
	"os"
	"os/signal"
	"syscall"
	"testing"
	"time"
)

// Timeout is the timeout of every wait.
const Timeout = 60 * time.Second

// pollInterval returns the time between two checks of a condition. It grows during a long wait, because many checks query a
// server. No test depends on its value.
func pollInterval(waited time.Duration) time.Duration {
	return min(max(waited/20, 5*time.Millisecond), 25*time.Millisecond)
}

// Context returns a context that is canceled after the timeout, or when the test ends.
func Context(t testing.TB) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), Timeout)
	t.Cleanup(cancel)
	return ctx
}

// Await waits to receive from done, and fails the test on a timeout. what describes the awaited event.
func Await(t testing.TB, done <-chan struct{}, what string) {
	t.Helper()
	select {
	case <-done:
	case <-time.After(Timeout):
		t.Fatalf("waited %v for %s", Timeout, what)
	}
}

// Eventually polls until condition returns true, and fails the test on a timeout. what describes the condition.
func Eventually(t testing.TB, what string, condition func() bool) {
	t.Helper()
	for start := time.Now(); !condition(); time.Sleep(pollInterval(time.Since(start))) {
		if time.Since(start) > Timeout {
			t.Fatalf("waited %v for %s", Timeout, what)
		}
	}
}

// Refused waits until the TCP address refuses connections. A closed listener can still accept them and keep its port
// busy, because a child process that a parallel test has forked holds a copy of the socket until it calls exec.
func Refused(t testing.TB, addr string) {
	t.Helper()
	Eventually(t, addr+" to refuse connections", func() bool {
		conn, err := net.DialTimeout("tcp", addr, Timeout)
		if err == nil {
			_ = conn.Close()
		}
		return errors.Is(err, syscall.ECONNREFUSED)
	})
}

// LossTime waits for a hold's context to be canceled, and returns the time at which the holder could detect the loss.
// That is at most the hold's deadline, even if a busy machine wakes this goroutine later.
func LossTime(ctx context.Context, deadline func() time.Time) time.Time {
	<-ctx.Done()
	now := time.Now()
	if d := deadline(); d.Before(now) {
		return d
	}
	return now
}

// RestoreSIGHUP undoes the effect of nohup on the test process, so that its child processes exit on SIGHUP as usual.
func RestoreSIGHUP() {
	if signal.Ignored(syscall.SIGHUP) {
		signal.Notify(make(chan os.Signal, 1), syscall.SIGHUP)
	}
}
