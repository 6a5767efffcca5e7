package job

import (
	"iter"
	"time"
)

// equivalent reports whether a stored schedule has the same ticks as s, as "@hourly", "CRON_TZ=Etc/UTC 0 * * * *" and
// "@every 1h" do. It may report false for ticks that coincide only through unrelated fields and time zones.
func (s schedule) equivalent(text string) bool {
	if text == s.text {
		return true
	}
	other, err := parseSchedule(text)
	if err != nil {
		return false
	}
	if a, b := s.cadence(), other.cadence(); a.every != 0 || b.every != 0 {
		return a == b
	}
	if s.timesOfDay() != other.timesOfDay() || s.days() != other.days() {
		return false
	}
	hourly := !s.fixedHours && s.days() == everyDay()
	for t := range transitions(s.loc, other.loc) {
		if shift := utcOffset(t, s.loc) - utcOffset(t, other.loc); shift != 0 && (!hourly || shift%time.Hour != 0) {
			return false
		}
	}
	return true
}

// A cadence describes evenly spaced ticks. phase is the time from the Unix epoch to the first tick.
type cadence struct{ every, phase time.Duration }

// cadence returns the zero value unless the ticks are evenly spaced and at most a day apart, or s is an interval.
func (s schedule) cadence() cadence {
	if s.every != 0 {
		return cadence{every: s.every}
	}
	if s.days() != everyDay() {
		return cadence{}
	}
	const day = 24 * time.Hour
	var ticks []time.Duration
	for t := time.Duration(0); t < day; t += time.Second {
		if has(s.spec.Second, int(t/time.Second%60)) && has(s.spec.Minute, int(t/time.Minute%60)) && has(s.spec.Hour, int(t/time.Hour)) {
			ticks = append(ticks, t)
		}
	}
	if len(ticks) == 0 || day%time.Duration(len(ticks)) != 0 {
		return cadence{}
	}
	every := day / time.Duration(len(ticks))
	for i, t := range ticks {
		if t != ticks[0]+time.Duration(i)*every {
			return cadence{}
		}
	}
	initial := utcOffset(zonesComparedFrom, s.loc)
	for t := range transitions(s.loc) {
		if shift := utcOffset(t, s.loc) - initial; shift != 0 && (s.fixedHours || shift%every != 0) {
			return cadence{}
		}
	}
	return cadence{every, ((ticks[0]-initial)%every + every) % every}
}

// wildcard is the bit with which the cron library marks a field that is "*".
const wildcard = 63

// has reports whether a field's bit set includes n.
func has(set uint64, n int) bool { return set&(1<<n) != 0 }

// timesOfDay returns the bit sets of the seconds, minutes and hours that a cron expression matches.
func (s schedule) timesOfDay() [3]uint64 {
	return [...]uint64{s.spec.Second &^ (1 << wildcard), s.spec.Minute &^ (1 << wildcard), s.spec.Hour &^ (1 << wildcard)}
}

// A daySet holds, for each date of a leap year, the bit set of the weekdays on which that date matches.
type daySet [366]uint8

const allWeekdays = 1<<7 - 1

func everyDay() (set daySet) {
	for i := range set {
		set[i] = allWeekdays
	}
	return set
}

// days returns the days that a cron expression matches.
func (s schedule) days() (set daySet) {
	weekdays := uint8(s.spec.Dow & allWeekdays)
	either := !has(s.spec.Dom|s.spec.Dow, wildcard) // a day needs to match only one of the two day fields
	for i := range set {
		_, month, day := time.Date(2000, time.January, 1+i, 0, 0, 0, 0, time.UTC).Date()
		switch matches := has(s.spec.Dom, day); {
		case !has(s.spec.Month, int(month)):
		case matches && either:
			set[i] = allWeekdays
		case matches || either:
			set[i] = weekdays
		}
	}
	return set
}

// The period in which time zones are compared. The time zone database does not reveal which names are aliases, so zones
// are compared by their offsets. The period is fixed so that the result does not depend on a process's clock.
var (
	zonesComparedFrom  = time.Date(2025, time.January, 1, 0, 0, 0, 0, time.UTC)
	zonesComparedUntil = time.Date(2100, time.January, 1, 0, 0, 0, 0, time.UTC)
)

// transitions yields the start of the compared period, and each time in it at which a zone's offset may change.
func transitions(zones ...*time.Location) iter.Seq[time.Time] {
	return func(yield func(time.Time) bool) {
		for _, zone := range zones {
			for t := zonesComparedFrom.In(zone); !t.IsZero() && t.Before(zonesComparedUntil); _, t = zoneBounds(t) {
				if !yield(t) {
					return
				}
			}
		}
	}
}

// utcOffset returns a zone's offset from UTC at t.
func utcOffset(t time.Time, zone *time.Location) time.Duration {
	_, seconds := t.In(zone).Zone()
	return time.Duration(seconds) * time.Second
}
