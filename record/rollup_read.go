package record

import (
	"bytes"
	"context"
	"database/sql"
	"math"
	"slices"

	"github.com/lockctl/lockctl/recipes"
)

// maxExactHolds is the maximum size of the blocks whose details a query reads only to make its percentiles exact.
const maxExactHolds = 1_000_000

// A matcher evaluates a Query against rollups. It must agree with the SQL conditions in query.go.
type matcher struct {
	query         *Query
	exact, prefix []byte
	backends      []int64 // the IDs of Query.Backend and its aliases
	notLocks      []recipes.Kind
	since, before int64 // a hold matches if it ends at or after since, and starts before before
}

func newMatcher(ctx context.Context, db reader, q *Query) (*matcher, error) {
	m := &matcher{query: q, exact: blob(q.Name), prefix: blob(q.Prefix), notLocks: notLocks(), since: math.MinInt64, before: q.upperBound().time}
	if !q.Since.IsZero() {
		m.since = micros(q.Since)
	}
	if q.Backend == "" {
		return m, nil
	}
	return m, db.each(ctx, backendAliases, []any{blob(q.Backend)}, func(rows *sql.Rows) error {
		m.backends = append(m.backends, 0)
		return rows.Scan(&m.backends[len(m.backends)-1])
	})
}

func (m *matcher) group(g group) bool {
	q, kind := m.query, recipes.Kind(g.kind)
	if q.Backend != "" && !slices.Contains(m.backends, g.backend) || q.User != "" && g.login != q.User {
		return false
	}
	return len(q.Kinds) == 0 || slices.Contains(q.Kinds, kind) || slices.Contains(q.Kinds, recipes.KindLock) && !slices.Contains(m.notLocks, kind)
}

func (m *matcher) name(name []byte) bool {
	return bytes.HasPrefix(name, m.prefix) && (len(m.exact) == 0 || bytes.Equal(name, m.exact))
}

func (m *matcher) interval(s *interval) bool { return s.since < m.before && s.end() >= m.since }

// overlaps reports whether any of a block's names and end times can match.
func (m *matcher) overlaps(b *block) bool {
	lowest := m.prefix
	if len(m.exact) > 0 {
		lowest = m.exact
	}
	return b.lastEnd >= m.since && bytes.Compare(b.lastName, lowest) >= 0 && (bytes.Compare(b.firstName, lowest) < 0 || m.name(b.firstName))
}

// covers reports whether all of a block's names and end times match.
func (m *matcher) covers(b *block) bool {
	return b.firstEnd >= m.since && m.name(b.firstName) && m.name(b.lastName)
}

// A timeSet is a set of times. A query can test millions of times that are not in it, so a bitmap rules out most of
// them before the map is consulted.
type timeSet struct {
	bitmap [1 << 10]uint64
	times  map[int64]bool
}

func (s *timeSet) slot(t int64) (word *uint64, bit uint64) {
	hash := uint64(t) * 0x9e3779b97f4a7c15 >> 48 // Fibonacci hashing to 16 bits
	return &s.bitmap[hash/64], 1 << (hash % 64)
}

func (s *timeSet) add(t int64) {
	word, bit := s.slot(t)
	*word |= bit
	s.times[t] = true
}

func (s *timeSet) has(t int64) bool {
	word, bit := s.slot(t)
	return *word&bit != 0 && s.times[t]
}

// A rollupQuery evaluates a query in one snapshot.
type rollupQuery struct {
	*matcher
	db         reader
	tally      *tally
	exactBelow int64 // see rollupSizes.exact
}

// tallyRollups tallies the matching holds of all usable segments, and returns the spans that are left.
func (r *Record) tallyRollups(ctx context.Context, q *Query) (t *tally, rest []span, err error) {
	t = &tally{}
	rest, err = r.readRollups(ctx, q, false, func(rollups rollupQuery, segments []segment) error {
		rollups.tally, rollups.exactBelow = t, r.sizes.exact
		return rollups.run(ctx, segments)
	})
	return t, rest, err
}

// readRollups calls read with the usable segments, unless this login cannot read rollups. It returns the spans that the
// segments do not cover.
func (r *Record) readRollups(ctx context.Context, q *Query, needsOwners bool, read func(rollupQuery, []segment) error) (rest []span, err error) {
	rest = []span{allTime}
	err = r.snapshot(ctx, func(db reader) error {
		if status, err := checkRollups(ctx, db); err != nil || !status.readable {
			return err
		}
		m, err := newMatcher(ctx, db, q)
		if err != nil {
			return err
		}
		segments, err := listSegments(ctx, db, m.before)
		if err != nil {
			return err
		}
		var unusable map[int64]bool
		if needsOwners {
			if unusable, err = segmentsWithoutOwners(ctx, db); err != nil {
				return err
			}
		}
		segments = slices.DeleteFunc(segments, func(s segment) bool { return s.changes >= maxChanges || unusable[s.start] })
		rest = gaps(segments)
		return read(rollupQuery{matcher: m, db: db}, segments)
	})
	return rest, err
}

// gaps returns the spans that the sorted segments do not cover. The last one is unbounded.
func gaps(segments []segment) (rest []span) {
	start := allTime.start
	for _, s := range segments {
		if start < s.start {
			rest = append(rest, span{start, s.start})
		}
		start = s.stop
	}
	return append(rest, span{start, allTime.stop})
}

func (q rollupQuery) run(ctx context.Context, segments []segment) error {
	covered, partial, err := q.selectBlocks(ctx, segments)
	if err != nil {
		return err
	}
	small, err := q.addSummaries(ctx, covered)
	if err != nil {
		return err
	}
	changed := &timeSet{times: map[int64]bool{}}
	for _, s := range changedSpans(segments) {
		if err := q.readChanges(ctx, s, changed, q.tally.add); err != nil {
			return err
		}
	}
	var details sql.RawBytes
	return q.db.each(ctx, "SELECT details FROM lockctl_rollups WHERE id {ids}", idList(append(partial, small...)), func(rows *sql.Rows) error {
		if err := rows.Scan(&details); err != nil {
			return err
		}
		return q.tally.addDetails(details, q.matcher, changed)
	})
}

// selectBlocks returns the IDs of the blocks whose summary answers the query, and of those that match only in part.
func (q rollupQuery) selectBlocks(ctx context.Context, segments []segment) (covered, partial []int64, err error) {
	byStart := map[int64]segment{}
	for _, s := range segments {
		byStart[s.start] = s
	}
	const statement = "SELECT id, start, first_end, last_end, first_name, last_name FROM lockctl_rollups WHERE start < ? AND last_end >= ?"
	err = q.db.each(ctx, statement, []any{q.before, q.since}, func(rows *sql.Rows) error {
		var id, start int64
		var b block
		if err := rows.Scan(&id, &start, &b.firstEnd, &b.lastEnd, &b.firstName, &b.lastName); err != nil {
			return err
		}
		switch s, usable := byStart[start]; {
		case !usable || !q.overlaps(&b):
		case s.changes == 0 && s.stop <= q.before && q.covers(&b):
			covered = append(covered, id)
		default:
			partial = append(partial, id)
		}
		return nil
	})
	return covered, partial, err
}

// addSummaries adds the summaries of blocks to the tally, which must be empty. If so few holds match that their
// percentiles can be exact, it instead returns the blocks that contain them.
func (q rollupQuery) addSummaries(ctx context.Context, ids []int64) (small []int64, err error) {
	var id, holds, total int64
	var summary sql.RawBytes
	err = q.db.each(ctx, "SELECT id, holds, summary FROM lockctl_rollups WHERE id {ids}", idList(ids), func(rows *sql.Rows) error {
		if err := rows.Scan(&id, &holds, &summary); err != nil {
			return err
		}
		matched, err := q.tally.addSummary(summary, q.matcher)
		if matched {
			small, total = append(small, id), total+holds
		}
		return err
	})
	if err != nil || q.tally.holds >= q.exactBelow || total > maxExactHolds {
		return nil, err
	}
	*q.tally = tally{}
	return small, nil
}

// changedSpans returns the spans of the segments that have changes. It joins segments that are contiguous, including
// the unchanged ones between them, so that few queries read all changes.
func changedSpans(segments []segment) (spans []span) {
	contiguous := false // with the last of spans
	for i, s := range segments {
		contiguous = contiguous && segments[i-1].stop == s.start
		switch {
		case s.changes == 0:
		case contiguous:
			spans[len(spans)-1].stop = s.stop
		default:
			spans, contiguous = append(spans, s.span), true
		}
	}
	return spans
}

// readChanges yields the current rows of the holds that have changed within a span, and adds their times to changed.
func (q rollupQuery) readChanges(ctx context.Context, s span, changed *timeSet, yield func(*interval)) error {
	const times = "SELECT DISTINCT since AS id FROM lockctl_changes WHERE since >= ? AND since < ?"
	bounds := []any{s.start, min(s.stop, q.before)}
	err := q.db.each(ctx, times, bounds, func(rows *sql.Rows) error {
		var since int64
		err := rows.Scan(&since)
		changed.add(since)
		return err
	})
	if err != nil {
		return err
	}
	changes := filter{column: "since", table: "(" + times + ") AS c"}
	w := matchAll(q.query.filters())
	w.notEndedBefore(q.query)
	statement := "SELECT " + intervalColumns + " FROM " + changes.joinHolds(q.db.dialect) + " WHERE " + w.with("1 = 1").String()
	return q.db.each(ctx, statement, append(bounds, w.args...), func(rows *sql.Rows) error {
		hold, _, err := scanInterval(rows)
		if err == nil {
			yield(&hold)
		}
		return err
	})
}
