package election

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/health"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/text/oneline"
	"github.com/lockctl/lockctl/recipes"
)

const (
	defaultPause = time.Second
	// resignTimeout bounds the wait for the store to confirm a resignation, which then continues in the background.
	resignTimeout = 5 * time.Second
)

// RunOptions configure [Run]. A nil *RunOptions selects all defaults.
type RunOptions struct {
	// Value is the value to proclaim when elected. Defaults to "".
	Value string
	// Again makes Run campaign again when leadership is lost, the leader is unhealthy, the lead function returns nil,
	// or the backend is unreachable. By default, Run returns after the first term or the first error.
	Again bool
	// Pause is the delay before campaigning again. Defaults to 1 second.
	Pause time.Duration
	// Observe, if not nil, is called with each view that [Election.Observe] yields until Run returns. Calls
	// come from a single goroutine and must return quickly.
	Observe func(View)

	// HealthCheck, if not nil, reports whether this process is fit to lead. The candidate campaigns only while the
	// check passes, so it must also pass when the process is not the leader. After HealthRetries consecutive failures,
	// the leader's context is canceled with the cause [ErrUnhealthy], and Run resigns once the work has returned.
	// With Again, the next campaign starts at least 10 seconds after the start of that term.
	//
	// HealthCheck is called on its own goroutine, and calls can overlap if one outlasts its context. A panic is not
	// recovered. Changes of health are reported as described for [recipes.Trace].Warned.
	HealthCheck func(ctx context.Context) error
	// HealthInterval is the time between checks. Until a check has passed, it is at most 5 seconds for a candidate
	// and during HealthStartPeriod. Defaults to 30 seconds.
	HealthInterval time.Duration
	// HealthTimeout is the time after which a check counts as failed, even if it does not return. Defaults to 30 seconds.
	HealthTimeout time.Duration
	// HealthRetries is the number of consecutive failures that make a leader unhealthy. Defaults to 3.
	HealthRetries int
	// HealthStartPeriod is the time after each election in which failures do not count, until a check has passed.
	// Defaults to 0.
	HealthStartPeriod time.Duration
}

func (o *RunOptions) withDefaults() (RunOptions, error) {
	var opts RunOptions
	if o != nil {
		opts = *o
	}
	names := []string{"Pause", "HealthInterval", "HealthTimeout", "HealthRetries", "HealthStartPeriod"}
	for i, negative := range []bool{opts.Pause < 0, opts.HealthInterval < 0, opts.HealthTimeout < 0, opts.HealthRetries < 0, opts.HealthStartPeriod < 0} {
		if negative {
			return opts, &recipes.InvalidError{Field: "RunOptions." + names[i], Problem: "must not be negative"}
		}
	}
	if opts.Pause == 0 {
		opts.Pause = defaultPause
	}
	return opts, nil
}

// Run campaigns in e and calls lead once elected. The context passed to lead is canceled when leadership is
// lost or ctx is done. Run resigns after lead has returned or panicked and all functions started with
// [Lead.Go] have returned, so the process remains the leader until its work has stopped.
//
// Run returns the result of lead; an unconfirmed resignation only causes a warning. If leadership was lost while lead
// was running, the error matches [recipes.ErrLost] even if lead returned nil, which LostError.Succeeded then reports. It likewise
// matches [ErrUnhealthy] after failed health checks. If the campaign fails, Run returns the error from [Election.Campaign].
//
// With [RunOptions.Again], Run keeps campaigning until one of the following happens:
//
//   - ctx is done. Run returns an error that matches the context's cause.
//   - lead returns an error while the process is still the leader, and healthy.
//   - The campaign or the observer fails with an error that retrying cannot fix: [recipes.ErrInvalid],
//     [recipes.ErrDenied], [recipes.ErrDeadlock] or [recipes.ErrClosed].
func Run(ctx context.Context, e *Election, lead func(ctx context.Context, lead *Lead) error, opts *RunOptions) error {
	o, err := opts.withDefaults()
	if err != nil {
		return err
	}
	if lead == nil {
		return &recipes.InvalidError{Field: "lead", Problem: "is nil"}
	}
	ctx, cancel := context.WithCancelCause(ctx)
	var observing sync.WaitGroup
	defer observing.Wait()
	defer cancel(nil)
	if o.Observe != nil {
		observing.Go(func() {
			for view, err := range e.Observe(ctx) {
				if err != nil {
					cancel(err)
					return
				}
				o.Observe(view)
			}
		})
	}
	for monitor := e.newMonitor(ctx, o); ; {
		again, err := e.runTerm(ctx, o.Value, monitor, lead)
		switch {
		case ctx.Err() != nil && (o.Again || err != nil):
			return joinCause(ctx, err)
		case !o.Again, !again:
			return err
		}
		retry.Sleep(ctx, o.Pause)
	}
}

// runTerm campaigns and leads for one term. It reports whether the caller may campaign again.
func (e *Election) runTerm(ctx context.Context, value string, monitor *health.Monitor, work func(context.Context, *Lead) error) (again bool, err error) {
	var l *Lead
	if err := monitor.Campaign(ctx, func(ctx context.Context) (err error) {
		l, err = e.Campaign(ctx, value)
		return err
	}); err != nil {
		return recipes.Retryable(err), err
	}
	stopChecks := l.checkHealth(monitor)
	defer context.AfterFunc(ctx, func() { l.cancel(context.Cause(ctx)) })()
	defer func() {
		l.startDrain(ErrResigned)
		<-l.drained
		unhealthy := stopChecks()
		release, cancel := context.WithTimeout(context.WithoutCancel(ctx), resignTimeout)
		defer cancel()
		resignErr := l.Resign(release)
		lost := errors.Is(resignErr, recipes.ErrLost)
		again = lost && recipes.Retryable(resignErr) || !lost && (err == nil || unhealthy != nil)
		if unhealthy != nil && !errors.Is(err, ErrUnhealthy) {
			err = oneline.Join(unhealthy, err)
		}
		err = e.termResult(ctx, err, resignErr)
	}()
	return false, work(l.ctx, l)
}

// termResult combines the results of the work and of the resignation, as recipes.Do does.
func (e *Election) termResult(ctx context.Context, err, resignErr error) error {
	lost, ok := errors.AsType[*recipes.LostError](resignErr)
	switch {
	case ok && err == nil:
		succeeded := *lost
		succeeded.Succeeded = true
		return fmt.Errorf("election %q: %w", e.name, &succeeded)
	case ok:
		return oneline.Join(err, resignErr)
	case resignErr != nil:
		e.client.Warn(ctx, &recipes.Warning{Level: slog.LevelWarn, Message: "resignation is unconfirmed", Err: resignErr})
	}
	return err
}

// joinCause adds the context's cause to err, unless err already matches it.
func joinCause(ctx context.Context, err error) error {
	if cause := context.Cause(ctx); !errors.Is(err, cause) {
		return oneline.Join(err, cause)
	}
	return err
}
