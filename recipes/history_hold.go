package recipes

import (
	"bytes"
	"strings"
	"time"
	"unique"

	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/internal/mirror"
)

// A trackedQueue holds the entries of one queue for a historyBuilder. There can be very many of them, and most have
// a single entry.
type trackedQueue struct{ holdList }

type holdList = mirror.List[trackedHold, holdKeyer]

// hold returns the entry with the given ID, or nil. The pointer is valid until q changes.
func (q *trackedQueue) hold(id string) *trackedHold {
	if q == nil {
		return nil
	}
	if i := q.Find(id); i >= 0 {
		return &q.Entries()[i]
	}
	return nil
}

// A trackedHold is the compact form of a HoldRecord.
type trackedHold struct {
	id      string
	token   uint64
	attrs   unique.Handle[holdAttrs]
	since   time.Time // by the owner's clock
	seen    int64     // when the builder first saw the entry, in Unix milliseconds
	granted Moment
	outcome *holdOutcome // nil if unknown
}

// holdAttrs is an entry's metadata without its timestamp. It is interned, because most entries of a process have
// the same attributes.
type holdAttrs struct {
	identity
	admission
	permits int
	shared  bool

	plain, pending bool // see driver.Entry
	sharesSession  bool // see driver.Entry
	waiter         bool // a detached waiter, which has no hold even if it is first
	unconfirmed    bool // the owner records its acquisition after a wait, and has not done so
	withdrawn      withdrawal
	expires        int64  // see Entry
	failure        string // see Hold.NoteFailure
}

// A holdOutcome is what is known in advance about how a hold will end.
type holdOutcome struct {
	end     Ending
	by      Owner
	reason  string
	writes  int    // the number of writes to the claimed item
	written string // the ID of the entry that the last of them created
}

func newTrackedHold(e driver.Entry) trackedHold {
	entry := readEntry(e)
	return trackedHold{
		id: strings.Clone(e.ID), token: entry.Token, since: entry.Since, seen: time.Now().UnixMilli(),
		attrs: unique.Make(holdAttrs{
			identity{entry.Kind, entry.Session, entry.Owner}, entry.admission, entry.Permits, entry.Shared, e.Plain, e.Pending, entry.sharesSession,
			entry.IsDetachedWaiter(), entry.current && !e.Plain && entry.acquired.Equal(entry.Since), entry.withdrawn, entry.deployment().expires,
			readFailure(e),
		}),
	}
}

// readFailure returns what Hold.NoteFailure has stored. Few entries have that, so an Entry has no room for it.
func readFailure(e driver.Entry) string {
	if !bytes.Contains(e.Value, []byte(`"failure":`)) {
		return ""
	}
	meta, _ := decodeMeta(e.Value)
	return meta.Failure
}

type holdKeyer struct{}

func (holdKeyer) Key(p trackedHold) (id string, order uint64) {
	return p.id, queueOrder(p.token, p.attrs.Value().plain)
}

func (p trackedHold) isShared() bool  { return p.attrs.Value().shared }
func (p trackedHold) isPending() bool { return p.attrs.Value().pending || p.attrs.Value().waiter }

// entry returns the fields of the entry that deadlock detection reads.
func (p trackedHold) entry() Entry {
	c := p.attrs.Value()
	return Entry{ID: p.id, Session: c.Session, Owner: c.Owner, Permits: c.permits, Shared: c.shared, sharesSession: c.sharesSession}
}

// isUnconfirmed reports whether the entry reached the front after a wait that its owner would have recorded, but did not.
// Only a wait that the builder observed counts: by its own timestamp, a holder seems to have waited if its clock is
// behind, or if it acquired the lock before the stream resumed.
func (p trackedHold) isUnconfirmed() bool {
	return p.attrs.Value().unconfirmed && p.earliestGrant().Sub(time.UnixMilli(p.seen)) >= minRecordedWait
}

// earliestGrant returns the lower bound of the grant time, or the zero time if the entry is waiting.
func (p trackedHold) earliestGrant() time.Time {
	if p.granted.Exact() {
		return p.granted.At
	}
	return p.granted.After
}

// ensureOutcome returns p.outcome, allocating it if necessary.
func (p *trackedHold) ensureOutcome() *holdOutcome {
	if p.outcome == nil {
		p.outcome = &holdOutcome{}
	}
	return p.outcome
}

// record returns the HoldRecord for p, which is an entry of the given queue.
func (p *trackedHold) record(key driver.Queue) HoldRecord {
	object, part, _ := locateObject(key)
	c := p.attrs.Value()
	r := HoldRecord{
		Kind: object.family.kind, Name: object.name, Part: part, ID: p.id, Session: c.Session, Owner: c.Owner,
		Token: p.token, Shared: c.shared, Permits: c.permits, Since: p.since, Granted: p.granted,
	}
	if r.Kind == KindLock && c.Kind.valid() && c.Kind.Family() == KindLock {
		r.Kind = c.Kind
	}
	r.Reason = c.withdrawn.reason()
	if p.outcome != nil {
		r.End, r.By, r.Reason = p.outcome.end, p.outcome.by, p.outcome.reason
	}
	return r
}

// countAdmitted returns the number of entries at the head of q that hold the lock unless they are pending. A semaphore
// usually has few holders and may have many waiters, so it examines prefixes of increasing length.
func (h *historyBuilder) countAdmitted(q *trackedQueue) int {
	if q.Len() == 0 || q.Entries()[0].attrs.Value().permits <= 0 {
		return countSharedHolders(q.Entries())
	}
	held := 0
	for h.scratch = h.scratch[:0]; held == len(h.scratch) && held < q.Len(); held = countHolders(h.scratch) {
		for _, p := range q.Entries()[held:min(8*held+8, q.Len())] {
			c := p.attrs.Value()
			h.scratch = append(h.scratch, Entry{Permits: c.permits, admission: c.admission})
		}
	}
	return held
}
