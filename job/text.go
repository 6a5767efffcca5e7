package job

import (
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/lockctl/lockctl/internal/text/termtext"
	"github.com/lockctl/lockctl/recipes"
)

// String returns a one-line description of the event. Text written by other processes is escaped.
func (e Event) String() string { return termtext.Escape(e.text()) }

func (e Event) text() string {
	tick := fmt.Sprintf("job %q: %s", e.Name, e.Attempt.subject())
	switch e.Kind {
	case Holding:
		next := "no upcoming ticks"
		if !e.Next.IsZero() {
			next = "next tick " + formatTick(e.Next)
		}
		return fmt.Sprintf("running job %q with fencing token %d, %s", e.Name, e.Token, next)
	case Started:
		return fmt.Sprintf("%s started, attempt %d", tick, e.Attempt.Attempt)
	case Overrun:
		return fmt.Sprintf("%s has been running since %s and is blocking the next tick, %s", tick, formatTime(e.Attempt.Started), formatTick(e.Next))
	case Ended:
		return tick + " " + e.outcomeText()
	case Unrecorded:
		return fmt.Sprintf("%s: could not record the outcome: %v", tick, e.Err)
	case Skipped:
		ticks := "1 tick"
		if e.Skipped != 1 {
			ticks = fmt.Sprintf("%d ticks", e.Skipped)
		}
		return fmt.Sprintf("job %q: skipped %s, most recently %s", e.Name, ticks, formatTick(e.Tick))
	case Asked:
		return fmt.Sprintf("%s requested release of job %q: %s", e.Request.By, e.Name, e.Request.Why)
	case Lost:
		return fmt.Sprintf("%v; rejoining the wait queue", e.Err)
	case Unreachable:
		return fmt.Sprintf("job %q: cannot reach the backend, retrying: %v", e.Name, e.Err)
	case ScheduleDiffers:
		return fmt.Sprintf("job %q: the schedule %q is not in effect, because the holder, %s, uses %q", e.Name, e.Schedule, e.Holder, e.HolderSchedule)
	case ScheduleMatches:
		return fmt.Sprintf("job %q: the schedule %q is in effect", e.Name, e.Schedule)
	case Suspended:
		return fmt.Sprintf("job %q is %s", e.Name, e.suspensionText())
	}
	return fmt.Sprintf("job %q: %v", e.Name, e.Kind)
}

func (e Event) suspensionText() string {
	switch {
	case e.Pause != nil:
		return e.Pause.String()
	case e.Freeze != nil:
		return e.Freeze.String()
	}
	return "suspended"
}

// subject names the tick or the manual run that a belongs to.
func (a Attempt) subject() string {
	if a.Manual != nil {
		return "manual run " + formatTime(a.Tick)
	}
	return "tick " + formatTick(a.Tick)
}

// outcomeText describes how the event's attempt ended, and whether it will be retried.
func (e Event) outcomeText() string {
	text := string(e.Attempt.Outcome)
	switch e.Attempt.Outcome {
	case Abandoned:
		text = fmt.Sprintf("was abandoned by %s", e.Attempt.By)
	case Failed:
		text = fmt.Sprintf("failed: %v", e.Err)
	}
	if e.Again {
		text += "; will retry"
	}
	return text
}

// LogValue implements [slog.LogValuer]. It logs the attributes "event" and "name", followed by the fields
// that are set for the event's kind. The "event" attribute is the kind, or the outcome for an [Ended] event.
func (e Event) LogValue() slog.Value {
	kind := e.Kind.String()
	if e.Kind == Ended {
		kind = string(e.Attempt.Outcome)
	}
	attrs := []slog.Attr{slog.String("event", kind), slog.String("name", termtext.Escape(e.Name))}
	switch e.Kind {
	case Holding:
		attrs = append(attrs, slog.Uint64("token", e.Token))
	case Started, Overrun, Ended, Unrecorded:
		attrs = append(attrs, e.Attempt.baseAttrs()...)
	case Skipped:
		attrs = append(attrs, slog.Int("skipped", e.Skipped), slog.Time("tick", e.Tick))
	case Asked:
		attrs = append(attrs, slog.String("by", termtext.Escape(e.Request.By.String())), slog.String("reason", termtext.Escape(e.Request.Why)))
	case Suspended:
		attrs = append(attrs, slog.String("reason", termtext.Escape(e.suspensionText())))
	case ScheduleDiffers, ScheduleMatches:
		attrs = append(attrs, slog.String("schedule", e.Schedule), slog.String("holder", termtext.Escape(e.Holder.String())),
			slog.String("holder_schedule", termtext.Escape(e.HolderSchedule)))
	}
	if !e.Next.IsZero() {
		attrs = append(attrs, slog.Time("next", e.Next))
	}
	if e.Again {
		attrs = append(attrs, slog.Bool("again", true))
	}
	if e.Err != nil {
		attrs = append(attrs, slog.String("error", termtext.Escape(e.Err.Error())))
	}
	return slog.GroupValue(attrs...)
}

// String returns a one-line description of the attempt, including its owner and outcome. Text written by
// other processes is escaped.
func (a Attempt) String() string {
	text := fmt.Sprintf("%s, attempt %d, by %s: ", a.subject(), a.Attempt, a.By)
	if a.Outcome == Running {
		return termtext.Escape(text + "started " + formatTime(a.Started))
	}
	text += string(a.Outcome)
	if !a.Ended.IsZero() {
		text += fmt.Sprintf(" after %v", a.Ended.Sub(a.Started).Round(time.Millisecond))
	}
	if a.Error != "" {
		text += ": " + a.Error
	}
	return termtext.Escape(text)
}

// LogValue implements [slog.LogValuer].
func (a Attempt) LogValue() slog.Value {
	attrs := append(a.baseAttrs(), slog.Time("started", a.Started))
	if a.Outcome != Running {
		attrs = append(attrs, slog.String("outcome", termtext.Escape(string(a.Outcome))))
	}
	if a.Error != "" {
		attrs = append(attrs, slog.String("error", termtext.Escape(a.Error)))
	}
	return slog.GroupValue(attrs...)
}

// baseAttrs returns the attributes of an attempt that are fixed when it starts.
func (a Attempt) baseAttrs() []slog.Attr {
	attrs := []slog.Attr{slog.Time("tick", a.Tick), slog.Int("attempt", a.Attempt)}
	if a.Missed > 0 {
		attrs = append(attrs, slog.Int("missed", a.Missed))
	}
	return append(attrs, slog.String("by", termtext.Escape(a.By.String())))
}

// String returns a one-line description of the current or last run and the next tick. Text written by other
// processes is escaped.
func (s State) String() string { return termtext.Escape(s.summary()) }

// LogValue implements [slog.LogValuer]. It omits times, attempts and the holder if they are not set.
func (s State) LogValue() slog.Value {
	attrs := []slog.Attr{slog.String("schedule", termtext.Escape(s.Schedule)), slog.Bool("running", s.Running), slog.Int("waiting", s.Waiting)}
	for _, t := range []struct {
		key   string
		value time.Time
	}{{"completed", s.Completed}, {"next", s.Next}} {
		if !t.value.IsZero() {
			attrs = append(attrs, slog.Time(t.key, t.value))
		}
	}
	if s.Current != nil {
		attrs = append(attrs, slog.Any("current", *s.Current))
	}
	if s.Last != nil {
		attrs = append(attrs, slog.Any("last", *s.Last))
	}
	if s.Holder != nil {
		attrs = append(attrs, slog.String("holder", termtext.Escape(s.Holder.Owner.String())))
	}
	return slog.GroupValue(attrs...)
}

// Summary returns a one-line, human-readable description of a job's current or last run and its next tick.
// Text written by other processes is not escaped.
func Summary(o recipes.Object) string {
	s, err := StateOf(o)
	if err != nil {
		return "malformed stored state"
	}
	return s.summary()
}

func (s State) summary() string {
	var parts []string
	switch c := s.Current; {
	case s.RunningManually():
		parts = append(parts, "running manually on "+s.Manual.By.Host)
	case s.Running:
		parts = append(parts, fmt.Sprintf("running tick %s on %s", formatTime(c.Tick), c.By.Host))
	case s.Manual != nil:
		parts = append(parts, "manual run abandoned")
	case c != nil:
		parts = append(parts, fmt.Sprintf("tick %s unfinished after attempt %d", formatTime(c.Tick), c.Attempt))
	case s.Last != nil:
		parts = append(parts, fmt.Sprintf("tick %s %s", formatTime(s.Last.Tick), s.Last.Outcome))
	}
	if s.Pause != nil {
		parts = append(parts, s.Pause.String())
	}
	switch {
	case s.Holder == nil:
		parts = append(parts, "no active process")
	case s.Pause != nil:
	case s.Frozen != nil:
		parts = append(parts, s.Frozen.String())
	case !s.Next.IsZero():
		parts = append(parts, "next tick "+formatTime(s.Next))
	}
	return strings.Join(parts, ", ")
}

// formatTime formats a time for display.
func formatTime(t time.Time) string { return t.UTC().Format(time.RFC3339) }

// formatTick is like formatTime, but keeps any fraction of a second.
func formatTick(tick time.Time) string { return tick.UTC().Format(time.RFC3339Nano) }
