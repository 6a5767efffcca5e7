package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/retry"
	"github.com/lockctl/lockctl/internal/supervise"
	"github.com/lockctl/lockctl/operate"
	"github.com/lockctl/lockctl/recipes"
)

// An interrupted says which signal ended the work.
type interrupted struct{ signal os.Signal }

func (e *interrupted) Error() string { return "interrupted by " + supervise.Name(e.signal) }

// interruptible returns a context that ends when a signal asks the process to
// end. Its cause then is an *interrupted.
func interruptible(ctx context.Context) (context.Context, context.CancelFunc) {
	signals, stop := supervise.Endings()
	ctx, cancel := cancelOnSignal(ctx, signals)
	return ctx, func() {
		cancel()
		stop()
	}
}

// cancelOnSignal ends the context when a signal arrives that is not ignored. After cancel has
// returned, signals that arrive are left in the channel.
func cancelOnSignal(ctx context.Context, signals <-chan os.Signal, ignored ...os.Signal) (context.Context, context.CancelFunc) {
	ctx, end := context.WithCancelCause(ctx)
	var watcher sync.WaitGroup
	watcher.Go(func() {
		for ctx.Err() == nil {
			select {
			case sig := <-signals:
				if !slices.Contains(ignored, sig) {
					end(&interrupted{sig})
				}
			case <-ctx.Done():
			}
		}
	})
	return ctx, func() {
		end(nil)
		watcher.Wait()
	}
}

// interruption is the signal that ended an interruptible context, or nil.
func interruption(ctx context.Context) error {
	var i *interrupted
	if errors.As(context.Cause(ctx), &i) {
		return i
	}
	return nil
}

// because is the error of work under a context: what ended the context, such as a signal, goes
// before what came of that.
func because(ctx context.Context, err error) error {
	if cause := context.Cause(ctx); err != nil && cause != nil && !errors.Is(ctx.Err(), cause) {
		return cause
	}
	return err
}

// untilInterrupted is the error of a command that goes on until it is interrupted, which is none.
func untilInterrupted(err error) error {
	if i := (*interrupted)(nil); errors.As(err, &i) {
		return nil
	}
	return err
}

// linePause is the time before an attempt to go back in line, about.
const linePause = time.Second

// inLine waits in line, for as long as --timeout lets it. Who loses the place because the service
// was away, or has ended the session, goes back in line and is told so. The service has to be
// there at first only. A place that somebody has taken away is not taken again.
func inLine[T any](ctx context.Context, s *session, what string, wait func(context.Context) (T, error)) (T, error) {
	s.notifyStatus("waiting: " + what)
	return within(ctx, s.timeout, what, func(ctx context.Context) (got T, err error) {
		for stood, away := false, false; ; retry.Sleep(ctx, retry.Jitter(linePause)) {
			var began string
			if began, err = s.connect(ctx); err == nil {
				away = false
				if got, err = wait(ctx); err == nil {
					return got, nil
				}
				stood = stood || errors.Is(err, recipes.ErrLost) || s.client != nil && s.client.SessionID() != began
			}
			if !stood || ctx.Err() != nil || !operate.Retryable(err) {
				return got, err
			}
			if !away {
				s.say("%v; rejoining the wait queue", placeLost(what, err))
			}
			away = true
		}
	})
}

// connect has the client open its session, and returns its ID. A store of leases has none.
func (s *session) connect(ctx context.Context) (id string, err error) {
	if s.client == nil {
		return "", nil
	}
	err = s.client.Connect(ctx)
	return s.client.SessionID(), err
}

// placeLost is a loss while waiting for what, told as that of the place in line. Other errors are
// as they were.
func placeLost(what string, err error) error {
	var lost *recipes.LostError
	if !errors.As(err, &lost) {
		return err
	}
	entryLost := &loss{what + ": queue entry", lost}
	switch {
	case lost.Why == "":
		return entryLost
	case strings.HasPrefix(what, "locks "): // the caller may have acquired this one already
		return reworded{entryLost, fmt.Sprintf("%s: the queue entry for lock %q was removed by %s: %s", what, lost.Name, lost.By, lost.Why)}
	}
	return reworded{entryLost, fmt.Sprintf("%s: removed from the wait queue by %s: %s", what, lost.By, lost.Why)}
}

// within bounds a wait by a timeout, 0 for none. If that ends it, the error has
// what as its text and the time that was waited.
func within[T any](ctx context.Context, timeout time.Duration, what string, wait func(context.Context) (T, error)) (T, error) {
	bounded, cancel := ctx, func() {}
	if timeout > 0 {
		bounded, cancel = context.WithTimeout(ctx, timeout)
	}
	defer cancel()
	got, err := wait(bounded)
	late := bounded.Err() != nil && ctx.Err() == nil
	unreachable := errors.Is(err, recipes.ErrUnavailable) || errors.Is(err, recipes.ErrLost) && operate.Retryable(err)
	switch {
	case late && unreachable:
		return got, &exit{exitUnavailable, fmt.Errorf("%s: timed out after %v because the backend is unreachable", what, timeout)}
	case late && errors.Is(err, context.DeadlineExceeded):
		ahead := ""
		if held := (*recipes.HeldError)(nil); errors.As(err, &held) {
			ahead = fmt.Sprintf(" waiting for %s", held.Who())
		}
		return got, &exit{exitNotAcquired, contended{fmt.Errorf("%s: timed out after %v%s", what, timeout, ahead)}}
	case unreachable && errors.Is(err, recipes.ErrLost): // nobody else need have it
		return got, &exit{exitUnavailable, placeLost(what, err)}
	}
	return got, placeLost(what, err)
}
