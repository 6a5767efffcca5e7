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

// messages are what is said of a kind of hold.
type messages struct{ waiting, granted, gaveUp, released, lost string }

var (
	ofLocks     = messages{"waiting for lock", "lock granted", "lock not granted", "lock released", "lock lost"}
	ofElections = messages{"waiting for leadership", "elected leader", "not elected", "leadership released", "leadership lost"}
	ofQueues    = messages{"waiting for item", "item claimed", "no item claimed", "item done", "item lost"}
)

func messagesOf(kind recipes.Kind) *messages {
	switch kind {
	case recipes.KindElection:
		return &ofElections
	case recipes.KindQueue:
		return &ofQueues
	}
	return &ofLocks
}

func (l *log) waiting(ctx context.Context, h recipes.HoldInfo) {
	l.hold(ctx, slog.LevelDebug, messagesOf(h.Kind).waiting, h)
}

func (l *log) granted(ctx context.Context, h recipes.HoldInfo) context.Context {
	level := slog.LevelDebug
	if terms.LongLived(h.Kind) || l.long(h) {
		level = slog.LevelInfo
	}
	l.hold(ctx, level, messagesOf(h.Kind).granted, h)
	return ctx
}

// long reports whether a wait was: that for an item of a queue means only that there was none.
func (l *log) long(h recipes.HoldInfo) bool {
	return h.Waited >= l.opts.Slow && h.Kind != recipes.KindQueue
}

func (l *log) gaveUp(ctx context.Context, h recipes.HoldInfo) {
	level := slog.LevelDebug
	switch {
	case !terms.Usual(terms.Failure(h.Err)):
		level = slog.LevelWarn
	case l.long(h):
		level = slog.LevelInfo
	}
	l.hold(ctx, level, messagesOf(h.Kind).gaveUp, h)
}

func (l *log) released(ctx context.Context, h recipes.HoldInfo) {
	level, message := slog.LevelDebug, messagesOf(h.Kind).released
	if terms.LongLived(h.Kind) {
		level = slog.LevelInfo
	}
	if h.Returned {
		message = "item returned to queue"
	}
	l.hold(ctx, level, message, h)
}

func (l *log) lost(ctx context.Context, h recipes.HoldInfo) {
	level := slog.LevelWarn
	if errors.Is(h.Err, recipes.ErrClosed) { // the program did that itself
		level = slog.LevelInfo
	}
	l.hold(ctx, level, messagesOf(h.Kind).lost, h)
}

func (l *log) hold(ctx context.Context, level slog.Level, message string, h recipes.HoldInfo) {
	if !l.to.Enabled(ctx, level) {
		return
	}
	var a attributes
	a.text("engine", h.Engine)
	a.text("kind", string(h.Kind))
	a.text("name", h.Name)
	a.text("item", h.Item)
	a.text("owner", l.owners.Text(h.Owner))
	a.token(h.Token)
	a.duration("waited", h.Waited)
	a.duration("held", h.Held)
	if errors.Is(h.Err, recipes.ErrLost) {
		a.text("reason", terms.Reason(h.Err))
	}
	a.error(h.Err)
	l.to.LogAttrs(ctx, level, message, a.list()...)
}

func (l *log) tickStarted(ctx context.Context, t recipes.TickInfo) context.Context {
	l.tick(ctx, slog.LevelDebug, "tick started", t)
	return ctx
}

func (l *log) tickEnded(ctx context.Context, t recipes.TickInfo) {
	if t.Err != nil {
		l.tick(ctx, slog.LevelWarn, "tick failed", t)
		return
	}
	l.tick(ctx, slog.LevelInfo, "tick completed", t)
}

func (l *log) tick(ctx context.Context, level slog.Level, message string, t recipes.TickInfo) {
	if !l.to.Enabled(ctx, level) {
		return
	}
	var a attributes
	a.text("engine", t.Engine)
	a.text("name", t.Name)
	a.add(slog.Time("tick", t.Tick))
	a.add(slog.Int("attempt", t.Attempt))
	a.text("owner", l.owners.Text(t.Owner))
	a.token(t.Token)
	a.duration("took", t.Took)
	a.error(t.Err)
	l.to.LogAttrs(ctx, level, message, a.list()...)
}

// attributes are those of one record. What is empty is left out.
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

// token adds a fencing token as a text, as the JSON of lockctl has it: many readers of JSON round such numbers.
func (a *attributes) token(token uint64) {
	if token != 0 {
		a.add(slog.String("token", strconv.FormatUint(token, 10)))
	}
}

func (a *attributes) duration(key string, d time.Duration) {
	if d > 0 {
		a.add(slog.String(key, short(d)))
	}
}

func (a *attributes) error(err error) {
	if err != nil {
		a.add(slog.String("error", err.Error()))
	}
}

// short is a duration with three digits or so: nobody reads more.
func short(d time.Duration) string {
	unit := time.Duration(1)
	for d/unit >= 1000 && unit < time.Second {
		unit *= 10
	}
	return d.Round(unit).String()
}
