package ui

import (
	"slices"

	"github.com/a-h/templ"

	"github.com/lockctl/lockctl/console/internal/alerts"
	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/problems"
)

// An AcknowledgeForm is the state of the form that acknowledges problems.
type AcknowledgeForm struct {
	Problems []problems.Problem // never empty
	OfCause  bool               // the form is for the cause that the problems share
	Reason   string
	Hours    string // the text of the duration field
	Storage  AckStorage
	Refusal  string // why the user may not submit the form, or ""
	Error    string // why the submitted form was rejected, or ""
}

// An AckStorage is where the console would store an acknowledgement.
type AckStorage int

// The places.
const (
	AckInBackend AckStorage = iota
	AckInHistory
	AckInHistoryDuringOutage // instead of the backend, which is unreachable
	AckBlockedByOutage       // nowhere, because the backend is unreachable and there is no history database
	AckInMemory
)

// caveat returns what a user should know before relying on the acknowledgement, or "".
func (s AckStorage) caveat() string {
	switch s {
	case AckInHistoryDuringOutage:
		return "The backend is unreachable, so this acknowledgement will be saved only in the history database. " +
			"Other consoles that use the database apply it when they restart."
	case AckBlockedByOutage:
		return "The backend is unreachable, and this console has no history database. An acknowledgement cannot be saved until the backend is reachable again."
	case AckInMemory:
		return "The backend cannot store this acknowledgement, so it will be lost when the console restarts, and other consoles will not see it. " +
			"To keep such acknowledgements, start the console with a history database (--record)."
	}
	return ""
}

type acknowledgeModel struct {
	pageModel
	AcknowledgeForm
	Group problemView
}

func (m acknowledgeModel) acknowledged() bool {
	return slices.ContainsFunc(m.Problems, func(p problems.Problem) bool { return p.Acknowledged != nil })
}

// Acknowledge returns the page with an acknowledgement form.
func (r Renderer) Acknowledge(form AcknowledgeForm) templ.Component {
	if form.OfCause {
		return acknowledgePage(acknowledgeModel{r.page("Acknowledge"), form, r.Pages.newCauseView(form.Problems)})
	}
	groups := r.Pages.config.Alerts.Group(form.Problems)
	g := groups[max(0, slices.IndexFunc(groups, func(g alerts.Group) bool { return !g.Acknowledged() }))]
	var s *live.Snapshot
	if b, ok := r.Pages.Model.Backend(g.Problems[0].Backend); ok && g.Object().Name != "" {
		s = r.Pages.Model.Object(b.Name, g.Object())
	}
	return acknowledgePage(acknowledgeModel{r.page("Acknowledge"), form, r.Pages.newProblemView(g, s)})
}
