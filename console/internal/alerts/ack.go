package alerts

import (
	"time"

	"github.com/lockctl/lockctl/problems"
	"github.com/lockctl/lockctl/recipes"
)

const (
	// MaxAck is the longest time for which a problem can be acknowledged.
	MaxAck = 30 * 24 * time.Hour
	// MaxClockSkew is the tolerated difference between the clocks of two consoles.
	MaxClockSkew = time.Minute
)

// A subject identifies what an acknowledgement applies to. Problem IDs can't be used, because they depend on the
// backend's name, which can differ between consoles.
type subject struct {
	backend, name, rule string
	family              recipes.Kind
}

func subjectOf(p problems.Problem) subject {
	return subject{p.Backend, p.Name, p.Rule, recipes.Kind(p.Kind).Family()}
}

func electionSubject(backend, name string) subject {
	return subject{backend, name, "", recipes.KindLock}
}

// An ack is the latest audit entry that acknowledged or unacknowledged a subject.
type ack struct {
	problems.Acknowledgement
	causes    []string // the IDs of the problem's causes at that time
	confirmed bool     // it applies to the current occurrence; see covers
	ended     bool     // it was removed, or its problem was resolved
}

// ackState is the evaluator's state for acknowledgements.
type ackState struct {
	latest      map[subject]*ack
	opened      map[subject]time.Time // when this console first saw each open problem
	elected     map[subject]time.Time // by electionSubject, when the latest restored term began
	nextExpiry  time.Time             // of the acknowledgements in the result; zero if there are none
	notified    map[string]bool       // the IDs of the problems that OnProblem last received as acknowledged
	resolutions []Resolution          // not yet taken
}

// ApplyAuditLog applies the acknowledgements among a backend's audit entries. The entries may be in any order, and may have
// been applied before.
func (e *Evaluator) ApplyAuditLog(backend string, acts []recipes.Act) {
	e.mu.Lock()
	defer e.mu.Unlock()
	now, changed := e.model.Now(), false
	for _, a := range acts {
		limit := a.At.Add(MaxAck)
		if a.Do != recipes.ActAcknowledge && a.Do != recipes.ActUnacknowledge || limit.Before(now) {
			continue
		}
		s := subject{backend, a.Name, a.Part, a.Kind.Family()}
		if known, ok := e.acks.latest[s]; ok && !a.At.After(known.At) {
			continue
		}
		until, err := time.Parse(time.RFC3339, a.After)
		if until.After(limit) {
			until = limit
		}
		e.acks.latest[s] = &ack{
			Acknowledgement: problems.Acknowledgement{By: a.By, Reason: a.Reason, At: a.At, Until: until},
			causes:          parseCauses(a.Before), ended: err != nil,
		}
		changed = true
	}
	if changed {
		e.dirty = true
		e.publish(e.Result().Incomplete, now) // immediately, so that the user's next page shows the acknowledgement
		e.Wake()
	}
}

// markAcknowledged sets Acknowledged in the problems that an acknowledgement covers. It returns the earliest expiry of
// those acknowledgements, or the zero time.
func (e *Evaluator) markAcknowledged(found []problems.Problem, now time.Time) (nextExpiry time.Time) {
	byCause := map[string]*ack{}
	for i, p := range found {
		a, ofCause := e.acks.latest[subjectOf(p)], false
		if p.Cause != nil {
			shared, ok := byCause[p.Cause.ID]
			if !ok {
				_, shared = e.acks.causeAck(p)
				byCause[p.Cause.ID] = shared
			}
			if shared != nil && (a == nil || shared.At.After(a.At)) { // the later decision applies
				a, ofCause = shared, true
			}
		}
		if a == nil || a.ended || !a.Until.After(now) || !ofCause && !e.covers(a, p) {
			continue
		}
		found[i].Acknowledged = new(a.Acknowledgement)
		if nextExpiry.IsZero() || a.Until.Before(nextExpiry) {
			nextExpiry = a.Until
		}
	}
	return nextExpiry
}

// trackOccurrences records when problems open, ends the acknowledgements of resolved problems, and drops those that are
// too old for ApplyAuditLog to accept again.
func (e *Evaluator) trackOccurrences(changes []problems.Change, now time.Time) {
	for _, c := range changes {
		s := subjectOf(c.Problem)
		if c.Over.IsZero() {
			e.acks.opened[s] = now
			continue
		}
		delete(e.acks.opened, s)
		if a, ok := e.acks.latest[s]; ok {
			e.resolve(a, c, now)
		}
	}
	for s, a := range e.acks.latest {
		_, open := e.acks.opened[s]
		reached := e.firstSynced[s.backend]
		switch {
		case a.At.Add(MaxAck).Before(now):
			delete(e.acks.latest, s)
		case s.name == "" && !open && reached.After(a.At): // the outage ended before this console could report it
			e.resolve(a, problems.Change{Problem: problems.Problem{Backend: s.backend, Rule: s.rule}, Over: reached}, now)
		}
	}
}

// resolve ends an acknowledgement because its problem is over.
func (e *Evaluator) resolve(a *ack, c problems.Change, now time.Time) {
	if !a.ended && a.Until.After(now) {
		e.acks.resolutions = append(e.acks.resolutions, newResolution(c, a.At))
		signal(e.resolved)
	}
	a.ended = true
}

// addNotifications adds acknowledgements to the monitor's changes: it marks new problems that are already acknowledged,
// and appends a change for each problem whose acknowledgement has started or ended.
func (s *ackState) addNotifications(changes []problems.Change, found []problems.Problem) []problems.Change {
	opened := map[string]int{}
	for i, c := range changes {
		if c.Over.IsZero() {
			opened[c.Problem.ID] = i
		}
	}
	acknowledged := map[string]bool{}
	for _, p := range found {
		if p.Acknowledged != nil {
			acknowledged[p.ID] = true
		}
		if i, ok := opened[p.ID]; ok {
			changes[i].Problem = p
		} else if acknowledged[p.ID] != s.notified[p.ID] {
			changes = append(changes, problems.Change{Problem: p})
		}
	}
	s.notified = acknowledged
	return changes
}

// A Resolution is the audit entry that ends an acknowledgement together with its problem. Without it, a console that
// starts later would apply the acknowledgement to a recurrence with the same cause, such as a requeued item that fails
// again.
type Resolution struct {
	Backend string
	Act     recipes.Act
}

func newResolution(c problems.Change, acknowledgedAt time.Time) Resolution {
	p := c.Problem
	act := recipes.Act{
		Do: recipes.ActUnacknowledge, Kind: recipes.Kind(p.Kind), Name: p.Name, Part: p.Rule, Reason: "the problem was resolved",
		At: c.Over.UTC(), // so that a later acknowledgement wins, however late this entry is stored
	}
	if !act.At.After(acknowledgedAt) { // another console's clock is ahead
		act.At = acknowledgedAt.Add(time.Millisecond)
	}
	return Resolution{p.Backend, act}
}

// Resolved returns a channel that receives a value when [Evaluator.TakeResolutions] has something to return.
func (e *Evaluator) Resolved() <-chan struct{} { return e.resolved }

// TakeResolutions removes and returns the pending resolutions. The caller must store them.
func (e *Evaluator) TakeResolutions() []Resolution {
	e.mu.Lock()
	defer e.mu.Unlock()
	taken := e.acks.resolutions
	e.acks.resolutions = nil
	return taken
}
