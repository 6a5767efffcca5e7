package problems

import (
	"slices"
	"strings"
	"time"

	"github.com/lockctl/lockctl/recipes"
)

// A Cause is an event that probably explains the loss of one or more locks on one backend. It names no lock.
type Cause struct {
	// ID is the same for all problems with this cause. It can differ between consoles, and after a restart.
	ID   string    `json:"id"`
	Kind CauseKind `json:"kind"`           // "outage", "host" or "process"
	Host string    `json:"host,omitempty"` // the host of the holders; unset for an outage
	// Since is when the backend was found unreachable, or when the first session on the host ended.
	Since time.Time `json:"since"`
	Until time.Time `json:"until,omitzero"` // when the outage ended; unset while it lasts, and for other kinds
	Text  string    `json:"text"`           // a human-readable description; the wording may change
}

// A CauseKind classifies a [Cause].
type CauseKind string

// The kinds of causes.
const (
	CauseOutage  CauseKind = "outage"  // the backend was unreachable
	CauseHost    CauseKind = "host"    // several processes on one host lost their locks together
	CauseProcess CauseKind = "process" // one process lost several locks
)

const (
	// minOutage is the shortest outage that explains a loss. A shorter one is a reconnection.
	minOutage = 2 * time.Second
	// outageDetection is how long a watch may take to notice that the backend is unreachable.
	outageDetection = 10 * time.Second
	// maxAftermath limits how long after an outage a loss is attributed to it.
	maxAftermath = 2 * time.Minute
	// hostWindow is how far apart the sessions of a dead host may expire, because their TTLs and renewals differ.
	hostWindow = time.Minute
)

// A downtime is a period in which a backend was unreachable. until is zero while it lasts.
type downtime struct{ since, until time.Time }

// explains reports whether the hold existed during the downtime, and was lost during it or just afterward.
func (d downtime) explains(h *recipes.HoldRecord) bool {
	began := d.since.Add(-outageDetection)
	if h.Ended.At.Before(began) {
		return false
	}
	if d.until.IsZero() {
		return true
	}
	// A store that recovers may give each session another full TTL. A client gives up its session only if the outage
	// lasts for about two thirds of that TTL.
	aftermath := min(d.until.Sub(began)*3/2, maxAftermath)
	return h.Since.Before(d.until) && !earliest(h.Ended).After(d.until.Add(aftermath))
}

// earliest returns the lower bound of a moment.
func earliest(m recipes.Moment) time.Time {
	if m.Exact() {
		return m.At
	}
	return m.After
}

func (d downtime) cause(backend string) Cause {
	c := Cause{Kind: CauseOutage, Since: d.since.UTC(), Until: d.until.UTC()}
	c.ID = problemID("outage "+formatTime(d.since), backend, "", "")
	c.Text = "the backend has been unreachable since " + formatTime(d.since)
	if !d.until.IsZero() {
		c.Text = "the backend was unreachable from " + formatTime(d.since) + " to " + formatTime(d.until)
	}
	return c
}

// withDowntime returns the periods and d, in order. It merges periods less than resolveDelay apart, so that a flapping
// backend has one outage.
func withDowntime(periods []downtime, d downtime) (merged []downtime) {
	all := append(slices.Clone(periods), d)
	slices.SortFunc(all, func(a, b downtime) int { return a.since.Compare(b.since) })
	for _, next := range all {
		switch last := len(merged) - 1; {
		case last < 0, !merged[last].until.IsZero() && next.since.Sub(merged[last].until) >= resolveDelay:
			merged = append(merged, next)
		case !merged[last].until.IsZero() && (next.until.IsZero() || next.until.After(merged[last].until)):
			merged[last].until = next.until
		}
	}
	return merged
}

// A hostFailure collects the holds that the processes of one host lost together.
type hostFailure struct {
	id          string
	first       recipes.Owner
	since       time.Time // the earliest loss
	lastRequest time.Time // the host was alive then
	processes   bool      // more than one process is affected
	confirmed   bool      // more than one lock was reported; stays set while their problems expire one by one
}

// includes reports whether the hold was lost in this failure. A host that requested a lock between two losses was alive.
func (f *hostFailure) includes(h *recipes.HoldRecord) bool {
	return h.Ended.At.Sub(f.since).Abs() <= hostWindow && !h.Since.After(f.since) && !f.lastRequest.After(h.Ended.At)
}

func (f *hostFailure) cause() Cause {
	c := Cause{ID: f.id, Kind: CauseHost, Host: clip(f.first.Host), Since: f.since.UTC()}
	c.Text = "the sessions of several processes on " + c.Host + " ended together"
	if !f.processes {
		c.Kind, c.Text = CauseProcess, "one process on "+c.Host+" lost several locks together"
	}
	return c
}

// A loss is a lost hold.
type loss struct {
	recipes.HoldRecord
	failure *hostFailure // nil if the host is unknown or irrelevant
}

// causeState holds the recent events of one backend that can explain a loss.
type causeState struct {
	down    time.Time  // the start of the current outage, or zero
	outages []downtime // that have ended; see withDowntime
	hosts   map[string][]*hostFailure
	pruned  time.Time // when hosts was last pruned
}

func (m *Monitor) causesOf(backend string) *causeState {
	if m.causes[backend] == nil {
		m.causes[backend] = &causeState{hosts: map[string][]*hostFailure{}}
	}
	return m.causes[backend]
}

// trackOutage records the start of an outage, or its end if away is zero.
func (m *Monitor) trackOutage(source Source, away, now time.Time) {
	switch c := m.causesOf(source.Name); {
	case c.down.IsZero() && !away.IsZero():
		c.down, m.causesStale = away.Round(0), true
	case !c.down.IsZero() && away.IsZero():
		m.RememberOutage(source, c.down, now, now)
		c.down, m.causesStale = time.Time{}, true
	}
}

// RememberOutage informs the monitor of an outage that ended before the monitor was watching, so that it can be the
// [Cause] of lost locks. Outages can be reported in any order, and more than once.
func (m *Monitor) RememberOutage(source Source, since, until, now time.Time) {
	if until.Sub(since) < minOutage {
		return
	}
	c := m.causesOf(source.Name)
	c.outages = slices.DeleteFunc(withDowntime(c.outages, downtime{since.Round(0), until.Round(0)}), func(d downtime) bool {
		return now.Sub(d.until) > maxAftermath+LostFor
	})
	m.causesStale = true
}

// recordLoss makes h the loss that s reports, unless h only waited or s has a more relevant one.
func (m *Monitor) recordLoss(s *objectState, h recipes.HoldRecord, now time.Time) {
	switch known := s.lost; {
	case h.End != recipes.EndSession, h.Reason == recipes.ReasonUnconfirmed, !h.Ended.At.Add(LostFor).After(now):
		return
	case known == nil:
	case known.ID == h.ID && known.Token == h.Token, mayHaveOnlyWaited(&h, &known.HoldRecord):
		return
	case h.Ended.At.Before(known.Ended.At) && !mayHaveOnlyWaited(&known.HoldRecord, &h):
		return
	}
	s.lost = &loss{h, m.failureOf(s.source.Value().Name, &h, now)}
}

// mayHaveOnlyWaited reports whether h was queued behind holder, was lost with it, and was not seen to acquire the lock.
// The events of an outage are replayed without times, so such a waiter can lack [recipes.ReasonUnconfirmed].
func mayHaveOnlyWaited(h, holder *recipes.HoldRecord) bool {
	return !h.Granted.Exact() && h.Token > holder.Token && h.Since.Before(holder.Ended.At) &&
		!h.Granted.At.Before(earliest(holder.Ended)) && h.Ended.At.Sub(holder.Ended.At) <= hostWindow
}

// failureOf adds a lost hold to its host's failure. A detached hold does not depend on its host.
func (m *Monitor) failureOf(backend string, h *recipes.HoldRecord, now time.Time) *hostFailure {
	host, c := h.Owner.Host, m.causesOf(backend)
	if host == "" || strings.HasPrefix(h.Reason, recipes.ReasonDetached) {
		return nil
	}
	c.pruneHosts(now)
	i := slices.IndexFunc(c.hosts[host], func(f *hostFailure) bool { return f.includes(h) })
	if i < 0 {
		id := problemID("host "+h.Ended.At.UTC().Format(time.RFC3339Nano), backend, "", host)
		i, c.hosts[host] = len(c.hosts[host]), append(c.hosts[host], &hostFailure{id: id, first: h.Owner, since: h.Ended.At})
	}
	f := c.hosts[host][i]
	if h.Ended.At.Before(f.since) {
		f.since = h.Ended.At
	}
	if h.Since.After(f.lastRequest) {
		f.lastRequest = h.Since
	}
	f.processes = f.processes || h.Owner.PID != f.first.PID || h.Owner.Program != f.first.Program
	return f
}

// pruneHosts forgets the failures that no reported loss can join anymore.
func (c *causeState) pruneHosts(now time.Time) {
	if now.Sub(c.pruned) < hostWindow {
		return
	}
	c.pruned = now
	for host, all := range c.hosts {
		c.hosts[host] = slices.DeleteFunc(all, func(f *hostFailure) bool { return now.Sub(f.since) > hostWindow+LostFor })
		if len(c.hosts[host]) == 0 {
			delete(c.hosts, host)
		}
	}
}

// outageOf returns the latest outage that explains a loss.
func (c *causeState) outageOf(h *recipes.HoldRecord) (downtime, bool) {
	outages := c.outages
	if !c.down.IsZero() {
		outages = withDowntime(outages, downtime{since: c.down})
	}
	for _, d := range slices.Backward(outages) {
		if d.explains(h) {
			return d, true
		}
	}
	return downtime{}, false
}

// assignCauses updates the causes of the active problems. An outage takes precedence, because it affects every host.
func (m *Monitor) assignCauses() {
	if !m.causesStale {
		return
	}
	m.causesStale = false
	unexplained, firstLoss := map[*trackedProblem]*hostFailure{}, map[*hostFailure]*loss{}
	for p := range m.tracked {
		if p.loss == nil || !p.clearedAt.IsZero() {
			continue
		}
		if d, ok := m.causesOf(p.Backend).outageOf(&p.loss.HoldRecord); ok {
			m.setCause(p, new(d.cause(p.Backend)))
			continue
		}
		f := p.loss.failure
		unexplained[p] = f
		if firstLoss[f] == nil {
			firstLoss[f] = p.loss
		} else if f != nil && firstLoss[f] != p.loss { // several rules can report one loss
			f.confirmed = true
		}
	}
	for p, f := range unexplained {
		if f != nil && f.confirmed {
			m.setCause(p, new(f.cause()))
		} else {
			m.setCause(p, nil)
		}
	}
}

func (m *Monitor) setCause(p *trackedProblem, c *Cause) {
	if (p.Cause == nil) != (c == nil) || c != nil && *c != *p.Cause {
		p.Cause = c
		m.revision++
	}
}
