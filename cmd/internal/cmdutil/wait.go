package cmdutil

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/lockctl/lockctl/internal/detach"
	"github.com/lockctl/lockctl/internal/text/errdetail"
	"github.com/lockctl/lockctl/internal/text/termtext"
	"github.com/lockctl/lockctl/operate"
	"github.com/lockctl/lockctl/recipes"
)

// longWait is how long a wait lasts before it is reported.
const longWait = 2 * time.Second

// Attended reports whether a person is likely to be waiting for the command: it runs on a terminal or in CI.
func (e *Env) Attended() bool {
	switch strings.ToLower(e.Getenv("CI")) {
	case "", "0", "false":
		return IsTerminal(e.Stderr)
	}
	return true
}

// ReportLongWait logs what an attended command is waiting for, unless stop is called within two seconds. Waits for locks
// have more detailed reports.
func (e *Env) ReportLongWait(what string) (stop func()) {
	if !e.Attended() {
		return func() {}
	}
	return e.LogLongWait(what)
}

// LogLongWait is like ReportLongWait, but also logs if the command is unattended.
func (e *Env) LogLongWait(what string) (stop func()) {
	timer := time.AfterFunc(longWait, func() { e.Logf("waiting for %s", what) })
	return func() { timer.Stop() }
}

// Wait calls wait with a timeout, or without one if timeout is 0. It translates the error for the user: a timeout
// exits with ExitNotAcquired if the object was contended, and with ExitUnavailable if the backend was unavailable.
// what describes the object in messages, such as `lock "jobs/daily"`.
func Wait[T any](ctx context.Context, timeout time.Duration, what string, wait func(context.Context) (T, error)) (T, error) {
	bounded, cancel := ctx, func() {}
	if timeout > 0 {
		bounded, cancel = context.WithTimeout(ctx, timeout)
	}
	defer cancel()
	got, err := wait(bounded)
	timedOut := bounded.Err() != nil && ctx.Err() == nil
	unreachable := errors.Is(err, recipes.ErrUnavailable) || errors.Is(err, recipes.ErrLost) && operate.Retryable(err)
	switch {
	case timedOut && unreachable:
		if cause := Outage(err); cause != "" {
			return got, Errorf(ExitUnavailable, "%s: timed out after %v because the backend is unavailable: %s", what, timeout, cause)
		}
		return got, Errorf(ExitUnavailable, "%s: timed out after %v because the backend is unreachable", what, timeout)
	case timedOut && errors.Is(err, context.DeadlineExceeded):
		ahead := ""
		if held := (*recipes.HeldError)(nil); errors.As(err, &held) {
			ahead = fmt.Sprintf(" waiting for %s", held.Who())
		}
		return got, Contendedf("%s: timed out after %v%s", what, timeout, ahead)
	case unreachable && errors.Is(err, recipes.ErrLost): // the object may well be free
		return got, WithCode(ExitUnavailable, QueueEntryLost(what, err))
	}
	return got, QueueEntryLost(what, err)
}

// maxOutageWidth bounds the text from a server that Outage returns.
const maxOutageWidth = 500

// Outage returns the cause of a recipes.ErrUnavailable, without the operation before it or the context's
// error after it. It returns "" if there is no other cause.
func Outage(err error) string {
	detail := errdetail.Of(err, recipes.ErrUnavailable)
	if detail == nil {
		return ""
	}
	cause := detail.Error()
	for trimmed := true; trimmed; { // the stores' client libraries append the context's error too
		cause, trimmed = strings.CutSuffix(strings.TrimSuffix(cause, ": "), context.DeadlineExceeded.Error())
	}
	return termtext.Clip(cause, maxOutageWidth)
}

// QueueEntryLost rewords a loss that occurred while waiting for what as the loss of a queue entry, because nothing was
// held yet. It returns other errors unchanged.
func QueueEntryLost(what string, err error) error {
	var lost *recipes.LostError
	if !errors.As(err, &lost) {
		return err
	}
	entryLost := &LostError{what + ": queue entry", lost}
	switch {
	case lost.Why == "":
		return entryLost
	case errors.Is(err, detach.ErrBrokenID):
		return WithMessage(entryLost, fmt.Sprintf("%s: the hold was broken%s: %s; %v", what, byText(lost), lost.Why, detach.ErrBrokenID))
	case strings.HasPrefix(what, "locks "): // the caller may have acquired this one already
		return WithMessage(entryLost, fmt.Sprintf("%s: the queue entry for lock %q was removed%s: %s", what, lost.Name, byText(lost), lost.Why))
	}
	return WithMessage(entryLost, fmt.Sprintf("%s: removed from the wait queue%s: %s", what, byText(lost), lost.Why))
}

// byText returns " by OWNER", or "" if it is unknown who has removed an entry.
func byText(lost *recipes.LostError) string {
	if lost.By == (recipes.Owner{}) {
		return ""
	}
	return " by " + lost.By.String()
}
