package job

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"strings"
)

// The outcomes of a work function that did not return.
var (
	errPanicked = errors.New("the run panicked")
	errExited   = errors.New("the run called runtime.Goexit")
)

// call calls the work function and waits for it. If the function panics or calls runtime.Goexit, call also returns the
// stack trace. The function gets its own goroutine, because Goexit cannot be recovered.
func (r *runner) call(ctx context.Context, run *Run) (stack string, outcome error) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		returned := false
		defer func() {
			if !returned {
				stack, outcome = stackTrace(), panicError(recover())
			}
		}()
		outcome = r.work(ctx, run)
		returned = true
	}()
	<-done
	return stack, outcome
}

// panicError returns the outcome of a work function that did not return, given the result of recover.
func panicError(value any) error {
	switch value := value.(type) {
	case nil:
		return errExited
	case error:
		return fmt.Errorf("%w: %w", errPanicked, value)
	}
	return fmt.Errorf("%w: %v", errPanicked, value)
}

// stackTrace returns the stack of a panic, innermost call first. A deferred function must call it directly. Unlike
// debug.Stack, it omits the recovery's own frames and all arguments, so that more calls fit into an attempt's output.
func stackTrace() string {
	const recoveryFrames = 4 // runtime.Callers, stackTrace, the deferred function, and panic or Goexit
	callers := make([]uintptr, 100)
	frames := runtime.CallersFrames(callers[:runtime.Callers(recoveryFrames, callers)])
	var trace strings.Builder
	for f, more := frames.Next(); more; f, more = frames.Next() { // the last frame is the runtime's
		fmt.Fprintf(&trace, "%s\n    %s:%d\n", f.Function, f.File, f.Line)
	}
	return trace.String()
}

// withStack appends a stack trace to a run's output. The innermost calls take precedence if both don't fit.
func withStack(output, stack string) string {
	if len(stack) > maxOutput {
		stack = stack[:strings.LastIndexByte(stack[:maxOutput], '\n')+1]
	}
	if output != "" && !strings.HasSuffix(output, "\n") {
		output += "\n"
	}
	return outputTail(output + stack)
}

// logFailure logs a failed run, unless Options.Notify takes care of that. It always logs a panic, because a callback
// that ignores failures must not hide a bug.
func (r *runner) logFailure(ctx context.Context, e Event, stack string) {
	switch e.Name = r.name; {
	case stack != "":
		slog.ErrorContext(ctx, "job run failed", "job", e, "stack", stack)
	case e.Err != nil && r.logsFailures:
		slog.ErrorContext(ctx, "job run failed", "job", e)
	}
}

// logUnknownOutcome is the default of Options.Notify. It logs the problems with a run that logFailure does not see.
func logUnknownOutcome(e Event) {
	if e.Kind == Unrecorded || e.Kind == Ended && e.Attempt.Outcome == Abandoned {
		slog.Warn("job run has no recorded result", "job", e)
	}
}
