// Package testwait has tests wait for what must happen. How long is bounded, by far
// more than it takes: reaching the bound is a failure and never a measurement.
package testwait

import (
	"context"
	"os"
	"os/signal"
	"syscall"
	"testing"
	"time"
)

// Patience bounds everything that must happen.
const Patience = 60 * time.Second

// poll is the time between two looks; nothing depends on how long it is.
const poll = 5 * time.Millisecond

// Within is a context for what must happen.
func Within(t testing.TB) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), Patience)
	t.Cleanup(cancel)
	return ctx
}

// Await waits until done is closed, or has something.
func Await(t testing.TB, done <-chan struct{}, what string) {
	t.Helper()
	select {
	case <-done:
	case <-time.After(Patience):
		t.Fatalf("waited %v for %s", Patience, what)
	}
}

// Eventually waits until a condition holds.
func Eventually(t testing.TB, what string, condition func() bool) {
	t.Helper()
	for deadline := time.Now().Add(Patience); !condition(); time.Sleep(poll) {
		if time.Now().After(deadline) {
			t.Fatalf("waited %v for %s", Patience, what)
		}
	}
}

// Keep calls do, whose locks are to outlive their TTL, until it reports that they did. If one was
// lost the machine may have been too busy for its renewals, so that the next TTL is twice as
// long. What loses locks by mistake does so each time.
func Keep(t testing.TB, ttl time.Duration, do func(ttl time.Duration) (kept bool)) {
	t.Helper()
	for !do(ttl) {
		if ttl *= 2; ttl >= Patience {
			t.Fatal("a lock was lost each time")
		}
		t.Logf("a lock was lost; once more with a TTL of %v", ttl)
	}
}

// Lost waits for a hold's context to end, and returns when the holder could know of it: at its
// deadline at the latest. On a busy machine a goroutine hears of it later.
func Lost(ctx context.Context, deadline func() time.Time) time.Time {
	<-ctx.Done()
	now := time.Now()
	if d := deadline(); d.Before(now) {
		return d
	}
	return now
}

// HearHangups undoes what nohup did, if it started the tests: commands that they start
// end on SIGHUP, as they do otherwise.
func HearHangups() {
	if signal.Ignored(syscall.SIGHUP) {
		signal.Notify(make(chan os.Signal, 1), syscall.SIGHUP)
	}
}
