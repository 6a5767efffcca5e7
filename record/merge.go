package record

import (
	"cmp"

	"github.com/lockctl/lockctl/recipes"
)

// Reports of a hold can arrive from any writer and in any order, so merging them must never lose information: the more
// precise time and the more specific ending win, and an ended hold stays ended. mergeHold applies these rules to
// pending holds, and upsertHolds to stored ones.

// mergeHold merges a new report of a hold into known.
func mergeHold(known, update *recipes.HoldRecord) {
	if encodeMode(update) > encodeMode(known) {
		if known.Kind == recipes.KindLock && update.Kind != recipes.KindLock {
			known.Kind, known.Owner = update.Kind, update.Owner
		}
		known.Shared = update.Shared
	}
	ending := max(encodeEnding(known), encodeEnding(update))
	if morePrecise(update.Granted, known.Granted) {
		known.Granted = update.Granted
	}
	if morePrecise(update.Ended, known.Ended) {
		known.Ended = update.Ended
	}
	known.End = decodeEnding(int(ending), known.Ended)
	known.Permits = cmp.Or(known.Permits, update.Permits)
	known.By = cmp.Or(known.By, update.By)
	known.Reason = cmp.Or(known.Reason, update.Reason)
}

// morePrecise reports whether update is set and has a smaller gap than known, or known is not set.
func morePrecise(update, known recipes.Moment) bool {
	return !update.IsZero() && (known.IsZero() || gapOf(update) < gapOf(known))
}

// gapOf returns the length of the unobserved gap before a moment, in microseconds.
func gapOf(m recipes.Moment) int64 {
	if m.Exact() {
		return 0
	}
	return max(micros(m.At)-micros(m.After), 1)
}

// upsertHolds inserts or merges holds. It skips rows that would not change.
const upsertHolds = `INSERT INTO lockctl_holds AS h (since, id, token, object, owner, granted, ended, mode, ending, ident,
	granted_gap, ended_gap, permits, breaker, part, reason) VALUES {rows}
ON CONFLICT (since, id) DO UPDATE SET
	object = CASE WHEN ` + kindKnown + ` THEN excluded.object ELSE h.object END,
	owner = CASE WHEN ` + kindKnown + ` THEN excluded.owner ELSE h.owner END,
	granted = CASE WHEN ` + grantedMorePrecise + ` THEN excluded.granted ELSE h.granted END,
	granted_gap = CASE WHEN ` + grantedMorePrecise + ` THEN excluded.granted_gap ELSE h.granted_gap END,
	ended = CASE WHEN ` + endedMorePrecise + ` THEN excluded.ended ELSE h.ended END,
	ended_gap = CASE WHEN ` + endedMorePrecise + ` THEN excluded.ended_gap ELSE h.ended_gap END,
	mode = {greatest}(h.mode, excluded.mode),
	ending = {greatest}(h.ending, excluded.ending),
	permits = COALESCE(h.permits, excluded.permits),
	breaker = COALESCE(h.breaker, excluded.breaker),
	reason = COALESCE(h.reason, excluded.reason)
WHERE ` + grantedMorePrecise + ` OR ` + endedMorePrecise + ` OR excluded.mode > h.mode OR excluded.ending > h.ending
	OR h.breaker IS NULL AND excluded.breaker IS NOT NULL OR h.reason IS NULL AND excluded.reason IS NOT NULL`

const (
	kindKnown          = `(excluded.mode > 0 AND h.mode <= 0)`
	grantedMorePrecise = `(excluded.granted IS NOT NULL AND (h.granted IS NULL OR COALESCE(excluded.granted_gap, 0) < COALESCE(h.granted_gap, 0)))`
	endedMorePrecise   = `(excluded.ended IS NOT NULL AND (h.ended IS NULL OR COALESCE(excluded.ended_gap, 0) < COALESCE(h.ended_gap, 0)))`
)
