package record

import (
	"database/sql"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/lockctl/lockctl/recipes"
)

const (
	hourMicros = int64(time.Hour / time.Microsecond)
	// null represents NULL in the fields of an interval.
	null = math.MinInt64
)

// unknownTime is the stored form of the zero time.
var unknownTime = micros(time.Time{})

// intervalColumns omits the grant of a hold for which [Acquired] is false.
var intervalColumns = fmt.Sprintf(`h.since, h.id, h.object, h.owner, h.ending,
	CASE WHEN h.reason IS NULL THEN h.granted
	WHEN h.ending <> %d AND h.reason IN (CAST('%s' AS {bytes}), CAST('%s' AS {bytes}), CAST('%s' AS {bytes})) THEN NULL
	WHEN h.ending = %d AND h.reason = CAST('%s' AS {bytes}) THEN NULL ELSE h.granted END, h.granted_gap, h.ended, h.ended_gap`,
	slices.Index(endings, recipes.EndBroken), recipes.ReasonFrozen, recipes.ReasonSuperseded, recipes.ReasonOtherMember,
	slices.Index(endings, recipes.EndSession), recipes.ReasonUnconfirmed)

// Acquired reports whether the owner is known to have acquired the lock. A waiter has a time in Granted once it reaches
// the front of the wait queue, even if it then withdraws or has already died; see [recipes.HoldRecord.Withdrew] and
// [recipes.ReasonUnconfirmed]. Statistics and timelines count such a record as an abandoned wait.
func Acquired(h recipes.HoldRecord) bool {
	return !h.Granted.IsZero() && !h.Withdrew() && (h.End != recipes.EndSession || h.Reason != recipes.ReasonUnconfirmed)
}

// An interval holds the columns of a hold that statistics depend on.
type interval struct {
	object, owner                        int64
	since, ending                        int64
	granted, grantedGap, ended, endedGap int64 // or null
	standby                              bool  // its object's waiters wait by design; set only by scanHolds
}

func scanInterval(rows *sql.Rows) (s interval, k key, err error) {
	var columns [4]any // faster than scanning into nullable integers
	err = rows.Scan(&k.time, &k.id, &s.object, &s.owner, &s.ending, &columns[0], &columns[1], &columns[2], &columns[3])
	s.since, s.granted, s.grantedGap, s.ended, s.endedGap = k.time, orNull(columns[0]), orNull(columns[1]), orNull(columns[2]), orNull(columns[3])
	if s.granted == null {
		s.grantedGap = null
	}
	return s, k, err
}

// newInterval returns the interval that a hold would be stored as.
func newInterval(h *recipes.HoldRecord, object int64) interval {
	since := micros(h.Since)
	granted, grantedGap := encodeMoment(h.Granted, since)
	if !Acquired(*h) {
		granted, grantedGap = nil, nil
	}
	ended, endedGap := encodeMoment(h.Ended, since)
	return interval{
		object: object, since: since, ending: encodeEnding(h),
		granted: orNull(granted), grantedGap: orNull(grantedGap), ended: orNull(ended), endedGap: orNull(endedGap),
	}
}

func orNull(column any) int64 {
	if n, ok := column.(int64); ok {
		return n
	}
	return null
}

// end returns the time until which the hold overlaps a query's range.
func (s *interval) end() int64 {
	if s.ended == null {
		return math.MaxInt64
	}
	return s.since + s.ended
}

// moment returns the time of an event and its lower bound. The time is unknownTime if the event has not happened, and
// the bound is unknownTime if the time is exact.
func (s *interval) moment(offset, gap int64) (at, after int64) {
	switch {
	case offset == null:
		return unknownTime, unknownTime
	case gap == null:
		return s.since + offset, unknownTime
	}
	return s.since + offset, s.since + offset - gap
}

// startOfHour rounds a time down to the hour.
func startOfHour(at int64) int64 { return at - (at%hourMicros+hourMicros)%hourMicros }

// A tally accumulates Stats.
type tally struct {
	holds, gaveUp, broken, expired, unknown int64

	waits, held histogram
	hours       counter // holds by hours since the Unix epoch
	objects     counter // holds by object ID
}

func (t *tally) add(s *interval) {
	granted, grantedAfter := s.moment(s.granted, s.grantedGap)
	ended, endedAfter := s.moment(s.ended, s.endedGap)
	var end recipes.Ending
	if ended != unknownTime {
		end = endingOf(s.ending)
	}
	if granted == unknownTime {
		if end != "" && end != recipes.EndUnknown { // otherwise the waiter may have held briefly
			t.gaveUp++
		}
		return
	}
	t.holds++
	t.objects.add(s.object, 1)
	switch end {
	case recipes.EndBroken:
		t.broken++
	case recipes.EndSession:
		t.expired++
	case recipes.EndUnknown:
		t.unknown++
	}
	exact := grantedAfter == unknownTime
	if start := startOfHour(granted); exact || grantedAfter >= start { // otherwise the hour is unknown
		t.hours.add(start/hourMicros, 1)
	}
	if exact && s.since != unknownTime {
		t.waits.add(s.granted)
	}
	if exact && ended != unknownTime && endedAfter == unknownTime {
		t.held.add(ended - granted)
	}
}

// stats returns the Stats, without Names.
func (t *tally) stats() Stats {
	s := Stats{Holds: t.holds, GaveUp: t.gaveUp, Broken: t.broken, Expired: t.expired, Unknown: t.unknown, Waits: t.waits.times(), Held: t.held.times()}
	t.hours.each(func(hour, holds int64) {
		s.Hours = append(s.Hours, Hour{Start: timeOf(hour * hourMicros), Holds: holds})
	})
	return s
}

// counterPageBits is the base-2 logarithm of the number of keys in a page of a counter.
const counterPageBits = 8

// A counter counts by integer keys that are mostly consecutive. For millions of keys, it is several times faster and
// smaller than a map. The zero value is empty.
type counter struct {
	pages     map[int64]*counterPage
	last      *counterPage // the page of the previous key
	lastIndex int64
}

type counterPage [1 << counterPageBits]int64

func (c *counter) add(key, n int64) {
	if index := key >> counterPageBits; c.last == nil || index != c.lastIndex {
		c.last, c.lastIndex = c.pages[index], index
		if c.last == nil {
			if c.pages == nil {
				c.pages = map[int64]*counterPage{}
			}
			c.last = new(counterPage)
			c.pages[index] = c.last
		}
	}
	c.last[key&(1<<counterPageBits-1)] += n
}

func (c *counter) get(key int64) int64 {
	page := c.last
	if index := key >> counterPageBits; page == nil || index != c.lastIndex {
		if page = c.pages[index]; page == nil {
			return 0
		}
		c.last, c.lastIndex = page, index
	}
	return page[key&(1<<counterPageBits-1)]
}

// each calls yield for each key whose count is not zero, in ascending order.
func (c *counter) each(yield func(key, n int64)) {
	for _, index := range slices.Sorted(maps.Keys(c.pages)) {
		for i, n := range c.pages[index] {
			if n != 0 {
				yield(index<<counterPageBits+int64(i), n)
			}
		}
	}
}

// A keyCount is one entry of a counter.
type keyCount struct{ key, n int64 }

// top returns the entries with the highest counts, at most limit of them. Lower keys win ties.
func (c *counter) top(limit int) []keyCount {
	var best []keyCount
	c.each(func(key, n int64) {
		i := len(best)
		for i > 0 && best[i-1].n < n {
			i--
		}
		if i < limit {
			best = slices.Insert(best[:min(len(best), limit-1)], i, keyCount{key, n})
		}
	})
	return best
}
