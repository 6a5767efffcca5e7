package election

import (
	"context"
	"errors"
	"sync"
	"time"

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
	// Again makes Run campaign again when leadership is lost, when the lead function returns nil, and when
	// the backend is unreachable. By default, Run returns after the first term or the first error.
	Again bool
	// Pause is the delay before campaigning again. Defaults to 1 second.
	Pause time.Duration
	// Observe, if not nil, is called with each view that [Election.Observe] yields until Run returns. Calls
	// come from a single goroutine and must return quickly.
	Observe func(View)
}

func (o *RunOptions) withDefaults() (RunOptions, error) {
	var opts RunOptions
	if o != nil {
		opts = *o
	}
	if opts.Pause < 0 {
		return opts, &recipes.InvalidError{Field: "RunOptions.Pause", Problem: "must not be negative"}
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
// Run returns the error from lead joined with any error from resigning. If leadership was lost while lead
// was running, the error matches [recipes.ErrLost] even if lead returned nil. If the campaign fails, Run
// returns the error from [Election.Campaign].
//
// With [RunOptions.Again], Run keeps campaigning until one of the following happens:
//
//   - ctx is done. Run returns an error that matches the context's cause.
//   - lead returns an error while the process is still the leader.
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
	for {
		again, err := e.runTerm(ctx, o.Value, lead)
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
func (e *Election) runTerm(ctx context.Context, value string, work func(context.Context, *Lead) error) (again bool, err error) {
	l, err := e.Campaign(ctx, value)
	if err != nil {
		return recipes.Retryable(err), err
	}
	defer context.AfterFunc(ctx, func() { l.cancel(context.Cause(ctx)) })()
	defer func() {
		l.startDrain(ErrResigned)
		<-l.drained
		release, cancel := context.WithTimeout(context.WithoutCancel(ctx), resignTimeout)
		defer cancel()
		resignErr := l.Resign(release)
		lost := errors.Is(resignErr, recipes.ErrLost)
		again = lost && recipes.Retryable(resignErr) || !lost && err == nil
		err = oneline.Join(err, resignErr)
	}()
	return false, work(l.ctx, l)
}

// joinCause adds the context's cause to err, unless err already matches it.
func joinCause(ctx context.Context, err error) error {
	if cause := context.Cause(ctx); !errors.Is(err, cause) {
		return oneline.Join(err, cause)
	}
	return err
}
