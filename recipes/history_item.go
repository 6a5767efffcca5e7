package recipes

import (
	"slices"
	"time"

	"github.com/lockctl/lockctl/internal/text/strictjson"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A lastClaim is the claim under which an item became a dead letter. A plain watch can miss a short claim entirely, but
// not the dead letter, so the worker stores the claim's identity there. Every observer then reports the same HoldRecord,
// whether or not it saw the claim.
type lastClaim struct {
	ID      string    `json:"id"`
	Session string    `json:"session"`
	Token   uint64    `json:"token"`
	Owner   Owner     `json:"by"`
	Since   time.Time `json:"since"`
	Ended   time.Time `json:"ended"` // by the worker's clock
}

// noteClaim adds the worker's claim to the record of a dead letter, unless the store reports every claim anyway.
func (r *itemRecord) noteClaim(claim *Hold) {
	r.Claim = nil // a stored one may not even be encodable
	if r.Dead != "" && claim.lock.client.journal == nil {
		e := readEntry(claim.entry.snapshot())
		r.Claim = &lastClaim{e.ID, e.Session, e.Token, e.Owner, e.Since, time.Now().UTC()}
	}
}

// A claimRef identifies a claim among those of all items.
type claimRef struct {
	item, id string
	token    uint64
}

// applyItemWrite handles a Put or Delete event in driver.SpaceItem.
func (h *historyBuilder) applyItemWrite(ev driver.Event) {
	key := driver.Queue{Space: driver.SpaceClaim, Name: ev.Entry.Queue.Name}
	switch {
	case h.complete && h.snapshotAt.IsZero():
		h.inferOutcome(h.queues[key], ev)
	case !h.complete && ev.Type == driver.Put:
		h.applyDeadLetter(key, ev.Entry)
	}
}

// inferOutcome infers how a claim will end from a write to its item. The first write after the claim delivers the
// item, and the second is the worker's result. A plain watch can skip writes or report them after the claim has
// ended, so only a complete stream supports that inference.
func (h *historyBuilder) inferOutcome(claims *trackedQueue, ev driver.Event) {
	if claims == nil || claims.Len() == 0 {
		return
	}
	outcome := claims.Entries()[0].ensureOutcome()
	if ev.Type == driver.Put {
		outcome.writes++
		outcome.written = ev.Entry.ID
	}
	switch {
	case ev.Type == driver.Put && readRecord(ev.Entry).Dead != "":
		outcome.end = EndDead
	case ev.Type == driver.Delete:
		if outcome.written == "" || outcome.written == ev.Entry.ID { // otherwise, a write has replaced that entry
			outcome.end = EndDone
		}
	case outcome.writes > 1:
		outcome.end = EndReturned
	}
}

// applyDeadLetter emits the last claim of an item that a plain watch has reported, if the item is a dead letter. The
// watch may report the claim itself earlier, later or never. key is the queue of the item's claims.
func (h *historyBuilder) applyDeadLetter(key driver.Queue, item driver.Entry) {
	listing := !h.snapshotAt.IsZero()
	object, part, ok := locateObject(key)
	if !ok || listing && h.position.At.IsZero() { // the stream starts at the present
		return
	}
	rec := readRecord(item)
	if rec.Dead == "" || rec.Malformed != nil {
		return
	}
	r := HoldRecord{Kind: KindQueue, Name: object.name, Part: part, End: EndDead}
	switch c := rec.Claim; {
	case c == nil && listing: // it may have been recorded under its claim by an older version
		return
	case c == nil:
		// An older worker does not name its claim. Only observers that saw the claim could attribute the outcome to it, so all
		// of them report a separate hold instead, which started at some time after the Put.
		r.ID, r.Since, r.Ended = "dead-"+rec.Write, rec.At, h.moment(rec.At)
		r.Granted = Moment{At: r.Ended.At, After: rec.At}
		if n := len(rec.Failures); n > 0 && rec.Failures[n-1].Attempt == rec.Attempts {
			r.Owner = rec.Failures[n-1].By
		}
	case listing && c.Ended.Before(h.position.At):
		return
	default:
		r.ID, r.Session, r.Token, r.Owner, r.Since = c.ID, c.Session, c.Token, c.Owner, strictjson.RepairTime(c.Since)
		r.Granted.At = r.Since
		if listing {
			r.Ended.At = laterOf(r.Since, strictjson.RepairTime(c.Ended))
		} else {
			r.Ended = h.moment(r.Since)
		}
		h.endClaim(key, &r)
	}
	h.emit(Event{Type: EventHold, Hold: r})
}

// endClaim stops tracking the claim that r ends, so that the claim's own events don't report it again.
func (h *historyBuilder) endClaim(key driver.Queue, r *HoldRecord) {
	h.deadClaims = append(h.deadClaims[max(len(h.deadClaims)+1-maxRecentHolds, 0):], claimRef{key.Name, r.ID, r.Token})
	if q := h.queues[key]; q.hold(r.ID) != nil && q.hold(r.ID).token == r.Token {
		q.Remove(r.ID)
		if q.Len() == 0 {
			delete(h.queues, key)
		} else if h.snapshotAt.IsZero() {
			h.markGranted(key, q, "")
		}
	}
}

// isDeadClaim reports whether an entry is a claim whose end applyDeadLetter has already emitted.
func (h *historyBuilder) isDeadClaim(key driver.Queue, hold *trackedHold) bool {
	return key.Space == driver.SpaceClaim && slices.Contains(h.deadClaims, claimRef{key.Name, hold.id, hold.token})
}
