package slogtrace

import (
	"context"
	"errors"
	"log/slog"
	"strconv"
	"time"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/telemetry/internal/terms"
)

// messages holds the log messages for one kind of hold.
type messages struct{ waiting, granted, gaveUp, released, lost string }

var (
	lockMessages     = messages{"waiting for lock", "lock granted", "lock not granted", "lock released", "lock lost"}
	electionMessages = messages{"waiting for leadership", "elected leader", "not elected", "leadership released", "leadership lost"}
	queueMessages    = messages{"waiting for item", "item claimed", "no item claimed", "item done", "item lost"}
)

func messagesOf(kind recipes.Kind) *messages {
	switch kind {
	case recipes.KindElection:
		return &electionMessages
	case recipes.KindQueue:
		return &queueMessages
	}
	return &lockMessages
}

func (tr *tracer) waiting(ctx context.Context, h recipes.HoldInfo) {
	tr.hold(ctx, slog.LevelDebug, messagesOf(h.Kind).waiting, h)
}

func (tr *tracer) granted(ctx context.Context, h recipes.HoldInfo) context.Context {
	level := slog.LevelDebug
	if terms.LongLived(h.Kind) || tr.isSlowWait(h) {
		level = slog.LevelInfo
	}
	tr.hold(ctx, level, messagesOf(h.Kind).granted, h)
	return ctx
}

// isSlowWait reports whether a wait was slow. A long wait for a queue item means only that the queue was empty.
func (tr *tracer) isSlowWait(h recipes.HoldInfo) bool {
	return h.Waited >= tr.opts.Slow && h.Kind != recipes.KindQueue
}

func (tr *tracer) gaveUp(ctx context.Context, h recipes.HoldInfo) {
	level := slog.LevelDebug
	switch {
	case !terms.Usual(terms.Failure(h.Err)):
		level = slog.LevelWarn
	case tr.isSlowWait(h):
		level = slog.LevelInfo
	}
	tr.hold(ctx, level, messagesOf(h.Kind).gaveUp, h)
}

func (tr *tracer) released(ctx context.Context, h recipes.HoldInfo) {
	level, message := slog.LevelDebug, messagesOf(h.Kind).released
	if terms.LongLived(h.Kind) {
		level = slog.LevelInfo
	}
	if h.Returned {
		message = "item returned to queue"
	}
	tr.hold(ctx, level, message, h)
}

func (tr *tracer) lost(ctx context.Context, h recipes.HoldInfo) {
	level := slog.LevelWarn
	if errors.Is(h.Err, recipes.ErrClosed) { // the application closed the client itself
		level = slog.LevelInfo
	}
	tr.hold(ctx, level, messagesOf(h.Kind).lost, h)
}

func (tr *tracer) hold(ctx context.Context, level slog.Level, message string, h recipes.HoldInfo) {
	if !tr.logger.Enabled(ctx, level) {
		return
	}
	var a attributes
	a.text("engine", h.Engine)
	a.text("kind", string(h.Kind))
	a.text("name", h.Name)
	a.text("item", h.Item)
	a.text("owner", tr.owners.Text(h.Owner))
	a.token(h.Token)
	a.duration("waited", h.Waited)
	a.duration("held", h.Held)
	if errors.Is(h.Err, recipes.ErrLost) {
		a.text("reason", terms.Reason(h.Err))
	}
	a.error(h.Err)
	tr.logger.LogAttrs(ctx, level, message, a.list()...)
}

func (tr *tracer) tickStarted(ctx context.Context, t recipes.TickInfo) context.Context {
	tr.tick(ctx, slog.LevelDebug, "tick started", t)
	return ctx
}

func (tr *tracer) tickEnded(ctx context.Context, t recipes.TickInfo) {
	if t.Err != nil {
		tr.tick(ctx, slog.LevelWarn, "tick failed", t)
		return
	}
	tr.tick(ctx, slog.LevelInfo, "tick completed", t)
}

func (tr *tracer) tick(ctx context.Context, level slog.Level, message string, t recipes.TickInfo) {
	if !tr.logger.Enabled(ctx, level) {
		return
	}
	var a attributes
	a.text("engine", t.Engine)
	a.text("name", t.Name)
	a.add(slog.Time("tick", t.Tick))
	a.add(slog.Int("attempt", t.Attempt))
	a.text("owner", tr.owners.Text(t.Owner))
	a.token(t.Token)
	a.duration("took", t.Took)
	a.error(t.Err)
	tr.logger.LogAttrs(ctx, level, message, a.list()...)
}

func (tr *tracer) scheduleChanged(ctx context.Context, s recipes.ScheduleInfo) {
	level, message := slog.LevelInfo, "job schedule in effect"
	if s.Differs {
		level, message = slog.LevelWarn, "job schedule not in effect, the holder has another"
	}
	var a attributes
	a.text("engine", s.Engine)
	a.text("name", s.Name)
	a.text("schedule", s.Schedule)
	a.text("holder", s.Holder.String())
	a.text("holder_schedule", s.HolderSchedule)
	tr.logger.LogAttrs(ctx, level, message, a.list()...)
}

// attributes collects the attributes of one log record. It omits empty values.
type attributes struct {
	all [10]slog.Attr
	n   int
}

func (a *attributes) list() []slog.Attr { return a.all[:a.n] }

func (a *attributes) add(attr slog.Attr) {
	a.all[a.n] = attr
	a.n++
}

func (a *attributes) text(key, text string) {
	if text != "" {
		a.add(slog.String(key, text))
	}
}

// token adds a nonzero fencing token. As in lockctl's JSON, it is a string, because many parsers round large numbers.
func (a *attributes) token(token uint64) {
	if token != 0 {
		a.add(slog.String("token", strconv.FormatUint(token, 10)))
	}
}

func (a *attributes) duration(key string, d time.Duration) {
	if d > 0 {
		a.add(slog.String(key, shortDuration(d)))
	}
}

func (a *attributes) error(err error) {
	if err != nil {
		a.add(slog.String("error", err.Error()))
	}
}

// shortDuration formats a duration with about three significant digits.
func shortDuration(d time.Duration) string {
	unit := time.Duration(1)
	for d/unit >= 1000 && unit < time.Second {
		unit *= 10
	}
	return d.Round(unit).String()
}
