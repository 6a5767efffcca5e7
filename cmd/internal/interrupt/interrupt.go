// Package interrupt turns termination signals into context cancellation, and back into errors that name the signal.
package interrupt

import (
	"cmp"
	"context"
	"errors"
	"os"
	"os/signal"
	"slices"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// An Error reports that a signal interrupted a command.
type Error struct{ Signal os.Signal }

func (e *Error) Error() string { return "interrupted by " + SignalName(e.Signal) }

// Is reports whether err wraps an *Error.
func Is(err error) bool { return errors.As(err, new(*Error)) }

// Ignore returns err, or nil if it wraps an *Error. It is for commands that run until they are interrupted.
func Ignore(err error) error {
	if Is(err) {
		return nil
	}
	return err
}

// Notify returns a channel that receives SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1 and SIGUSR2 until stop is called.
// SIGHUP and SIGINT stay ignored if they were when the process started, as with nohup or in a shell's background job.
// A termination signal that immediately repeats the previous one is dropped; see [RepeatWindow].
// SIGHUP is delayed by 100 ms, and dropped if SIGTERM arrives in that time.
func Notify() (signals <-chan os.Signal, stop func()) {
	received := make(chan os.Signal, 16)
	for _, sig := range []os.Signal{syscall.SIGHUP, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGTERM, syscall.SIGUSR1, syscall.SIGUSR2} {
		if !signal.Ignored(sig) {
			signal.Notify(received, sig)
		}
	}
	return dropRepeats(received, func() { signal.Stop(received) })
}

// dropRepeats relays the received signals, except repeats, until stop is called. After that, it calls unregister as soon
// as no repeat can arrive.
func dropRepeats(received <-chan os.Signal, unregister func()) (signals <-chan os.Signal, stop func()) {
	admitted := make(chan os.Signal, cap(received))
	filter, done := repeatFilter{}, make(chan struct{})
	var relay sync.WaitGroup
	relay.Go(func() { filter.relay(received, admitted, done) })
	return admitted, sync.OnceFunc(func() {
		close(done)
		relay.Wait()
		if wait := filter.remaining(time.Now()); wait > 0 { // without a handler, a repeat would kill the process
			time.AfterFunc(wait, unregister)
			return
		}
		unregister()
	})
}

// Context returns a context that is canceled by any of the signals of [Notify], with an *Error as the cause.
func Context(ctx context.Context) (context.Context, context.CancelFunc) {
	signals, stop := Notify()
	ctx, cancel := OnSignal(ctx, signals)
	return ctx, func() {
		cancel()
		stop()
	}
}

// OnSignal is like [Context], but reads signals from a channel and discards the ignored ones. Signals that arrive
// after the cancel function has returned stay in the channel.
func OnSignal(ctx context.Context, signals <-chan os.Signal, ignored ...os.Signal) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	var watcher sync.WaitGroup
	watcher.Go(func() {
		for ctx.Err() == nil {
			select {
			case sig := <-signals:
				if !slices.Contains(ignored, sig) {
					cancel(&Error{sig})
				}
			case <-ctx.Done():
			}
		}
	})
	return ctx, func() {
		cancel(nil)
		watcher.Wait()
	}
}

// Err returns the *Error that canceled ctx, or nil. Check it after a wait succeeds, because a signal can arrive at the
// same time.
func Err(ctx context.Context) error {
	var interrupted *Error
	if errors.As(context.Cause(ctx), &interrupted) {
		return interrupted
	}
	return nil
}

// Cause returns the error to report for work that ran under ctx and returned err. If the work failed and ctx was
// canceled with a specific cause, such as a signal, that cause takes precedence.
func Cause(ctx context.Context, err error) error {
	if cause := context.Cause(ctx); err != nil && cause != nil && !errors.Is(ctx.Err(), cause) {
		return cause
	}
	return err
}

// SignalNumber returns the number of a signal.
func SignalNumber(sig os.Signal) int {
	number, _ := sig.(syscall.Signal)
	return int(number)
}

// SignalName returns the name of a signal, such as "SIGTERM".
func SignalName(sig os.Signal) string {
	return cmp.Or(unix.SignalName(syscall.Signal(SignalNumber(sig))), sig.String())
}
