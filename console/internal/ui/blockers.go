package ui

import (
	"errors"
	"time"

	"github.com/lockctl/lockctl/console/internal/action"
	"github.com/lockctl/lockctl/console/internal/blockers"
	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/recipes"
)

// blockersModel explains why the holders of a lock have not released it.
type blockersModel struct {
	blockers.Report
	Site  Site
	Lock  *live.Snapshot
	Roots []*live.Snapshot
	Why   string // the command that probes the holders
}

func (p *Pages) newBlockersModel(report blockers.Report, backend, backendURL, name string) blockersModel {
	lock := func(name string) *live.Snapshot {
		return p.Model.Object(backend, recipes.Object{Kind: recipes.KindLock, Name: name})
	}
	m := blockersModel{Report: report, Site: p.config.Site, Lock: lock(name), Why: action.CommandLine(backendURL, "why", nil, name)}
	for _, root := range report.Roots {
		m.Roots = append(m.Roots, lock(root))
	}
	return m
}

// blockersPart returns the part "blockers" if it has changed, and when to ask again. The part depends on other locks and on
// probes, so it is polled. It must be called outside of read.
func (p *Pages) blockersPart(v View, objectChanged bool) (_ *Part, again <-chan time.Time) {
	w := v.Viewer
	if w == nil || w.Blockers == nil || !live.IsLock(v.Object.Kind) {
		return nil, nil
	}
	if wait := time.Until(w.blockersDue); wait > 0 && !objectChanged {
		return nil, time.After(wait)
	}
	m := p.newBlockersModel(w.Blockers(), v.Backend, w.BackendURL, v.Object.Name)
	part := newLazyPart("blockers", 0, func() []byte {
		return live.Recover(
			func() []byte { return render(blockersNotice(m)) },
			func(string) []byte { return nil }) // the part "object" reports malformed data
	})
	if m.Lock.Object.Holding > 0 {
		w.blockersDue, again = time.Now().Add(p.PanelInterval), time.After(p.PanelInterval)
	}
	if w.blockers != nil && w.blockers.Equal(part) {
		return nil, again
	}
	w.blockers = part
	return part, again
}

func (m blockersModel) lockURL(name string) string {
	return m.Site.Object(m.Lock.Backend.Name, recipes.Object{Kind: recipes.KindLock, Name: name})
}

// headline states that a holder is waiting. The roots follow it.
func (m blockersModel) headline() string {
	holder := theHolder(m.Lock.Object)
	if m.Deadlock {
		return holder + " is blocked by a deadlock."
	}
	return holder + " is itself waiting for another lock."
}

func theHolder(o recipes.Object) string {
	if o.Holding > 1 {
		return "A holder"
	}
	return "The holder"
}

// describeNestedWait precedes a link to the lock that w waits for. The waiter may be a child process of the holder.
func describeNestedWait(w recipes.NestedWait) sentence {
	return sentence{}.text("While ").quote(w.Holds).text(" is held, ").process(newOwnerView(w.Waiter)).text(" has waited ").since(w.Since).text(" to acquire ")
}

const silentAdvice = "A holder that is paused, disconnected or dead loses the lock when its TTL expires. " +
	"If it keeps the lock, it receives no notifications, and may never have learned of its turn."

// describeSilent reports the holders that did not answer a probe.
func describeSilent(o recipes.Object, l blockers.Liveness) (s sentence) {
	if o.Holding == 1 {
		return s.text("That process did not answer a probe. %s", silentAdvice)
	}
	s = s.owner(l.Silent[0])
	if more := len(l.Silent) - 1; more > 0 {
		return s.text(" and %s did not answer a probe. %s", human.Plural(more, "other holder", "other holders"), silentAdvice)
	}
	return s.text(" did not answer a probe. %s", silentAdvice)
}

// describeLiveness reports the holders that are not known to be silent. lock refers to o. It returns nil if there is nothing
// to report.
func describeLiveness(o recipes.Object, l blockers.Liveness, lock string) (s sentence) {
	subject := "the holder of " + lock + " is"
	if o.Holding > 1 {
		subject = "all holders of " + lock + " are"
	}
	switch {
	case l.Pending > 0:
		return s.text("Checking whether %s alive…", subject)
	case l.Unknown == 0 && (l.Responding == 0 || len(l.Silent) > 0):
		return nil
	case l.Unknown == 0 && o.Holding == 1:
		return s.text("The holder of %s is alive: it answered a probe ", lock).ago(l.At).text(".")
	case l.Unknown == 0:
		return s.text("%d of the %d holders of %s answered a probe ", l.Responding, o.Holding, lock).ago(l.At).text(".")
	case errors.Is(l.Err, blockers.ErrReadOnly):
		return s.text("A read-only console cannot check whether %s alive.", subject)
	case errors.Is(l.Err, errors.ErrUnsupported):
		return s.text("It is unknown whether %s alive, because other programs and older versions do not answer probes.", subject)
	case errors.Is(l.Err, recipes.ErrDenied):
		return s.text("It is unknown whether %s alive, because the backend denied the console permission to send a probe.", subject)
	}
	return s.text("It is unknown whether %s alive, because the console could not send a probe.", subject)
}

// suggestsWhy reports whether "lockctl why" may find out more than the console did.
func suggestsWhy(l blockers.Liveness) bool {
	return l.Unknown > 0 && !errors.Is(l.Err, errors.ErrUnsupported)
}
