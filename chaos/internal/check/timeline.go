package check

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/history"
	"github.com/lockctl/lockctl/recipes"
)

// expireTime is how long the harness may take to terminate a session.
const expireTime = 2 * time.Second

// replyTime is how long a reply may take while no fault is active.
const replyTime = 250 * time.Millisecond

// revokeWindow is how long after a pause a former etcd leader can still revoke live sessions.
const revokeWindow = 2 * time.Second

// sessionLostText is the loss reason that the holders in those sessions receive.
var sessionLostText = recipes.LostSession.String()

// catchUpTime is how long a process may take after a stall to notice what has happened.
const catchUpTime = 100 * time.Millisecond

// never is the time of an event that did not occur. It is later than every real time.
const never = time.Duration(math.MaxInt64)

// An op is one operation on a recipe, from the call to the release. Steps that did not occur have the time never.
type op struct {
	key     opKey
	loop    string
	kind    string
	name    string
	via     string
	n       int
	token   uint64
	id      string   // an item, a member, an action, a tick, a detached hold's ID, or a Once's key and result
	ids     []string // the members of a pool, or those that a group read returned
	build   uint64
	value   int64 // an item's outcome, or the value of a counter or latch
	called  time.Duration
	granted time.Duration
	failed  time.Duration
	lost    time.Duration // when the process detected the loss
	changes []modeChange

	maybeWriter  bool            // the hold was exclusive, and no downgrade has succeeded since
	expires      time.Duration   // the end of a detached hold
	firstExpiry  time.Duration   // expires, before any renewal
	extended     time.Duration   // when a detached hold's last successful renewal started, or 0
	renewals     []time.Duration // when the recorded renewals of a detached hold returned
	working      time.Duration   // when work was attached to the detached hold
	reused       bool            // another call acquired the detached hold
	revoked      time.Duration   // when a release of the detached hold or a cancellation of its ID first started
	breaks       []*breakAttempt // those that target the operation's entry
	release      time.Duration
	released     time.Duration
	abandoned    bool // it failed after its own context had ended
	keyed        bool // it failed, and returned the key of a detached hold
	localHandoff bool // the grant came from the previous holder in the same process, without a request
	failErr      string
	releaseErr   string
	lostErr      string
}

type opKey struct {
	proc string
	op   int64
}

// String returns the form that workers use in Once results, member IDs and operators' reasons.
func (k opKey) String() string { return fmt.Sprintf("%s/%d", k.proc, k.op) }

// A span is a period of time, such as a stall or a fault.
type span struct{ from, to time.Duration }

// A timeline is a sorted history, indexed for the checks.
type timeline struct {
	events      []history.Event
	ops         []*op // sorted by grant time, so those without a grant come last
	byKey       map[opKey]*op
	down        map[string][]span        // stalls and pauses, by process, sorted by end time
	killed      map[string]time.Duration // by process
	revocations []span                   // periods in which a former etcd leader can revoke live sessions
	// The sorted times, by process, at which the harness requested the termination of its session, the servers
	// confirmed that, and the process opened a new session.
	expireSent, expireConfirmed, sessionOpened map[string][]time.Duration
	faults                                     map[string][]span          // all except session terminations, by the only process that they affect, or ""
	partitions                                 []span                     // the faults that affect the servers
	breaks                                     map[string][]*breakAttempt // by lock
	twins                                      map[string][]*op           // the calls for detached holds, by ID
	cancels                                    map[string][]span          // by ID; one that did not succeed never ends
	resets                                     map[string][]time.Duration // times of Resetting events, by job
	steps                                      []clockStep
	ttl                                        time.Duration
	ttls                                       map[string]time.Duration // by process; see ttlOf
	jointTokens                                bool                     // see Options.JointTokens
}

func newTimeline(events []history.Event, ttl time.Duration, jointTokens bool) *timeline {
	t := &timeline{
		events: events, byKey: map[opKey]*op{},
		down: map[string][]span{}, killed: map[string]time.Duration{},
		breaks: map[string][]*breakAttempt{}, faults: map[string][]span{}, resets: map[string][]time.Duration{},
		expireSent: map[string][]time.Duration{}, expireConfirmed: map[string][]time.Duration{}, sessionOpened: map[string][]time.Duration{},
		ttl: ttl, ttls: map[string]time.Duration{}, jointTokens: jointTokens,
	}
	slices.SortStableFunc(t.events, func(a, b history.Event) int { return cmp.Compare(a.T, b.T) })
	begun := map[string]history.Event{}
	terminated := map[string]time.Duration{} // by session ID
	for _, e := range t.events {
		switch e.Type {
		case history.Called:
			o := &op{
				key: opKey{e.Proc, e.Op}, loop: e.Loop, kind: e.Kind, name: e.Name, via: e.Via, n: e.N, id: e.ID, ids: e.IDs, build: e.Build, called: e.T,
				granted: never, failed: never, lost: never, expires: never, revoked: never, working: never, release: never, released: never,
			}
			t.ops = append(t.ops, o)
			t.byKey[o.key] = o
		case history.Stalled, history.Paused:
			t.down[e.Proc] = append(t.down[e.Proc], span{e.Since, e.T})
		case history.Started:
			t.ttls[e.Proc] = e.TTL
		case history.Killed:
			t.killed[e.Proc] = e.T
		case history.FaultBegin:
			if e.Name != history.ExpireSession {
				begun[faultKey(e)] = e
			}
		case history.FaultEnd:
			if begin, ok := begun[faultKey(e)]; ok {
				t.addFault(begin, e.T)
				delete(begun, faultKey(e))
			}
		case history.ClockStepped:
			if e.Step > 0 {
				t.steps = append(t.steps, clockStep{e.T, e.Step})
			}
		case history.Resetting:
			t.resets[e.Name] = append(t.resets[e.Name], e.T)
		case history.ServerResumed:
			t.revocations = append(t.revocations, span{e.Since, e.T + revokeWindow})
		case history.Expire:
			t.expireSent[e.Proc] = append(t.expireSent[e.Proc], e.T)
			terminated[e.ID] = e.T
		case history.Expired:
			t.expireConfirmed[e.Proc] = append(t.expireConfirmed[e.Proc], e.T)
		case history.Session:
			// A worker records a session when it next uses it, which can be after the harness has terminated it.
			opened := e.T
			if at, ok := terminated[e.ID]; ok && e.ID != "" {
				opened = at
			}
			t.sessionOpened[e.Proc] = append(t.sessionOpened[e.Proc], opened)
		}
	}
	for _, begin := range begun {
		t.addFault(begin, never)
	}
	for _, e := range t.events {
		if o := t.byKey[opKey{e.Proc, e.Op}]; o != nil && e.Op != 0 {
			o.apply(e)
		}
	}
	slices.SortStableFunc(t.ops, func(a, b *op) int { return cmp.Compare(a.granted, b.granted) })
	t.markHandoffs()
	t.indexBreaks()
	t.indexIDs()
	t.shortenDetachedHolds()
	return t
}

// faultKey is the same for the FaultBegin and FaultEnd events of one injection.
func faultKey(e history.Event) string {
	if e.Kind == history.ProcessFault {
		return fmt.Sprint(e.Proc, e.Name, cmp.Or(e.Since, e.T))
	}
	return e.Name
}

// faultScope returns the only process that a fault affects, or "".
func faultScope(e history.Event) string {
	if e.Kind == history.ProcessFault {
		return e.Proc
	}
	return ""
}

func (t *timeline) addFault(begin history.Event, end time.Duration) {
	s := span{begin.T, end}
	scope := faultScope(begin)
	t.faults[scope] = append(t.faults[scope], s)
	if begin.Kind != history.ClientFault && scope == "" {
		t.partitions = append(t.partitions, s)
	}
}

func (o *op) apply(e history.Event) {
	switch e.Type {
	case history.Granted:
		o.granted, o.token, o.id, o.ids, o.n, o.value = e.T, e.Token, e.ID, e.IDs, e.N, e.Value
		o.expires, o.maybeWriter = cmp.Or(e.Until, never), o.kind == history.Writer
		o.firstExpiry = o.expires
		o.reused = e.Reused
		if slices.Contains(e.IDs, e.Name) { // the member that a pool chose
			o.name = e.Name
		}
	case history.Extended, history.Attached:
		o.expires, o.extended = max(o.expires, e.Until), e.Since
		o.renewals = append(o.renewals, e.T)
	case history.Working:
		o.working = e.T
	case history.Failed:
		o.failed, o.failErr, o.abandoned, o.keyed = e.T, e.Err, e.Abandoned, e.Keyed
	case history.Lost:
		o.lost, o.lostErr = e.T, e.Err
	case history.Downgrading, history.Downgraded:
		if n := len(o.changes); n == 0 || o.changes[n-1].mode != shared {
			o.changes = append(o.changes, modeChange{called: e.Since, at: e.Since, mode: shared})
		}
		o.maybeWriter = e.Type == history.Downgrading || e.Err != ""
	case history.Upgraded:
		if e.Err == "" {
			o.changes = append(o.changes, modeChange{called: e.Since, at: e.T, mode: exclusive, fromShared: !o.maybeWriter})
		}
	case history.Release:
		o.release, o.value = e.T, e.Value
	case history.Released:
		o.released, o.releaseErr = e.T, e.Err
	}
}

// sessionOwner returns the process whose session o depends on, or "" if o must outlast that session.
func (o *op) sessionOwner() string {
	if o.kind == history.Lease || o.kind == history.Detached {
		return ""
	}
	return o.key.proc
}

// ttlOf returns the longest TTL of o's process.
func (t *timeline) ttlOf(o *op) time.Duration { return cmp.Or(t.ttls[o.key.proc], t.ttl) }

func (o *op) isLease() bool { return o.kind == history.Lease || o.via == history.ViaDetachedLease }

// observedEnd returns the time at which o's process released the hold or detected its loss.
func (o *op) observedEnd() time.Duration { return min(o.release, o.lost, o.expires) }

// reliedOnUntil is like observedEnd, but also accounts for the death of the process.
func (t *timeline) reliedOnUntil(o *op) time.Duration {
	if at, ok := t.killed[o.key.proc]; ok && o.kind != history.Detached {
		return min(o.observedEnd(), at)
	}
	return o.observedEnd()
}

// releasedCleanly reports whether o was certainly held until its release started.
func (t *timeline) releasedCleanly(o *op) bool {
	return o.released != never && o.releaseErr == "" && t.holdEnd(o) == o.release
}

// holdEnd returns the end of the period in which o's process rightly considered itself the holder. A terminated session,
// a step of a database's clock or BreakNow ends a hold before the process can detect it.
func (t *timeline) holdEnd(o *op) time.Duration {
	end := t.reliedOnUntil(o)
	end = min(end, t.steppedOut(o, end))
	for _, at := range t.expireSent[o.sessionOwner()] {
		if at >= o.granted {
			end = min(end, at)
		}
	}
	if t.grantedAfterExpiry(o) || t.grantedAfterBreak(o) {
		return o.granted
	}
	for _, b := range o.forcedBreaks() {
		end = min(end, max(b.T, o.granted, o.extended))
	}
	for _, s := range t.revocations {
		if strings.Contains(o.lostErr, sessionLostText) && s.from <= o.lost && o.lost <= s.to {
			end = min(end, max(s.from, o.granted))
		}
	}
	return end
}

// grantedAfterExpiry reports whether o was granted after the harness terminated its session, but before the process
// could know that. A handoff within the process can occur until the session's deadline, if no response from the servers
// gets through. A grant by the servers is excused only while a reply could still be in flight, because any later read
// that finds no predecessor also finds that the caller's own entry is gone.
func (t *timeline) grantedAfterExpiry(o *op) bool {
	for _, at := range t.expireSent[o.sessionOwner()] {
		noticeBy := at + expireTime + t.ttl
		for _, opened := range t.sessionOpened[o.key.proc] {
			if opened > at {
				noticeBy = min(noticeBy, opened)
			}
		}
		for _, expired := range t.expireConfirmed[o.key.proc] {
			if arrived := expired + replyTime; !o.localHandoff && o.via != history.ViaMulti && expired >= at && t.faultFree(o.key.proc, at, arrived) {
				noticeBy = min(noticeBy, arrived)
			}
		}
		if at < o.granted && o.granted < noticeBy {
			return true
		}
	}
	return t.grantedAfterStep(o)
}

// faultFree reports whether replies should have been prompt between from and to. That requires no fault other than a
// session termination since one TTL before from, and no stall of proc since catchUpTime before from.
func (t *timeline) faultFree(proc string, from, to time.Duration) bool {
	recent := func(s span) bool { return s.overlaps(from-t.ttl, to) }
	return !slices.ContainsFunc(t.faults[""], recent) && !slices.ContainsFunc(t.faults[proc], recent) &&
		!slices.ContainsFunc(t.down[proc], func(s span) bool { return s.overlaps(from-catchUpTime, to) })
}

func (s span) overlaps(from, to time.Duration) bool { return s.from <= to && s.to >= from }

// wasRunning reports whether proc was running at the given time, and had been for at least catchUpTime.
func (t *timeline) wasRunning(proc string, at time.Duration) bool {
	if killed, ok := t.killed[proc]; ok && killed <= at {
		return false
	}
	return !slices.ContainsFunc(t.down[proc], func(s span) bool { return s.from <= at && at <= s.to+catchUpTime })
}

// caughtUpAt returns the time by which proc must have noticed a loss that occurred at the given time. That is the same
// time if proc was running, and otherwise catchUpTime after it resumed.
func (t *timeline) caughtUpAt(proc string, at time.Duration) time.Duration {
	for _, s := range t.down[proc] { // sorted by end time; spans may overlap
		if s.from <= at && at <= s.to+catchUpTime {
			at = s.to + catchUpTime
		}
	}
	return at
}

// recordedLate reports whether a stall delayed the recording of o's grant until the hold had already ended.
func (t *timeline) recordedLate(o *op) bool {
	return t.holdEnd(o)-o.granted < catchUpTime && !t.wasRunning(o.key.proc, o.granted)
}

// firstStall returns the start of the first stall between o's call and end that was long enough to lose the hold. It
// returns end if there was none.
func (t *timeline) firstStall(o *op, end time.Duration) time.Duration {
	for _, s := range t.down[o.key.proc] {
		if s.to-s.from >= catchUpTime && s.to >= o.called && s.from <= end {
			return max(s.from, o.called)
		}
	}
	return end
}

// grants returns the granted operations on the named object, sorted by grant time. It omits grants that were already
// void because of an expiry, a session termination or a break.
func (t *timeline) grants(name string, kinds ...string) []*op {
	var ops []*op
	for _, o := range t.ops {
		if o.granted < o.expires && o.name == name && slices.Contains(kinds, o.kind) && !t.grantedAfterExpiry(o) && !t.grantedAfterBreak(o) {
			ops = append(ops, o)
		}
	}
	return ops
}

// names returns the sorted names of all objects of the given kinds.
func (t *timeline) names(kinds ...string) []string {
	var names []string
	for _, o := range t.ops {
		if slices.Contains(kinds, o.kind) && !slices.Contains(names, o.name) {
			names = append(names, o.name)
		}
	}
	slices.Sort(names)
	return names
}
