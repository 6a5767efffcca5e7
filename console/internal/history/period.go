package history

import "time"

// The limits of a period's length.
const (
	MinPeriod = time.Second
	MaxPeriod = 100 * 366 * 24 * time.Hour
)

// A Period is a range of time. The zero value selects the latest holds.
type Period struct {
	From, Until time.Time
	At          time.Time // the instant that the user asked about; optional
}

// Around returns the period of the given length that is centered on middle.
func Around(middle time.Time, length time.Duration, at time.Time) Period {
	length = min(max(length, MinPeriod), MaxPeriod)
	from := middle.Add(-length / 2)
	return Period{From: from, Until: from.Add(length), At: at}
}

// IsSet reports whether p has a start and an end.
func (p Period) IsSet() bool { return !p.From.IsZero() }

// Length returns the duration of p.
func (p Period) Length() time.Duration { return p.Until.Sub(p.From) }

// Middle returns the center of p.
func (p Period) Middle() time.Time { return p.From.Add(p.Length() / 2) }

// Shift returns p moved into the future by a multiple of its length.
func (p Period) Shift(by float64) Period {
	d := time.Duration(by * float64(p.Length()))
	return Period{From: p.From.Add(d), Until: p.Until.Add(d)}
}

// Scale returns p with its length multiplied by a factor, centered on At if that is set.
func (p Period) Scale(by float64) Period {
	middle := p.Middle()
	if !p.At.IsZero() {
		middle = p.At
	}
	return Around(middle, time.Duration(min(by*float64(p.Length()), float64(MaxPeriod))), p.At)
}

// Contains reports whether a time is within p, including its bounds.
func (p Period) Contains(at time.Time) bool { return !at.Before(p.From) && !at.After(p.Until) }

// Overlaps reports whether the periods share any time.
func (p Period) Overlaps(other Period) bool {
	return p.From.Before(other.Until) && other.From.Before(p.Until)
}

// UpTo returns p without its part after a time.
func (p Period) UpTo(limit time.Time) Period {
	p.Until = earlier(p.Until, limit)
	return p
}

func earlier(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
