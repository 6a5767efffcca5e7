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

// panicError returns the outcome of a work function that panicked with value.
func panicError(value any) error {
	if err, ok := value.(error); ok {
		return fmt.Errorf("%w: %w", errPanicked, err)
	}
	return fmt.Errorf("%w: %v", errPanicked, value)
}

// stackTrace returns the stack of a panic, innermost call first. A deferred function must call it directly. Unlike
// debug.Stack, it omits the recovery's own frames and all arguments, so that more calls fit into an attempt's output.
func stackTrace() string {
	const recoveryFrames = 4 // runtime.Callers, stackTrace, the deferred function, and panic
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
	e.Name = r.name
	switch {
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
