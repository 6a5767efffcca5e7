package ui

import (
	"slices"

	"github.com/a-h/templ"

	"github.com/lockctl/lockctl/console/internal/alerts"
	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/problems"
)

// MaxReason is the maximum length of an acknowledgement's reason, in characters.
const MaxReason = 200

// An AcknowledgeForm is the state of the form that acknowledges problems.
type AcknowledgeForm struct {
	Problems []problems.Problem // never empty
	Reason   string
	Refusal  string // why the user may not submit the form, or ""
	Error    string // why the submitted form was rejected, or ""
}

type acknowledgeModel struct {
	pageModel
	AcknowledgeForm
	Group problemView
}

// Acknowledge returns the page with an acknowledgement form.
func (r Renderer) Acknowledge(form AcknowledgeForm) templ.Component {
	groups := r.Pages.config.Alerts.Group(form.Problems)
	g := groups[max(0, slices.IndexFunc(groups, func(g alerts.Group) bool { return !g.Acknowledged() }))]
	var s *live.Snapshot
	if b, ok := r.Pages.Model.Backend(g.Problems[0].Backend); ok && g.Object().Name != "" {
		s = r.Pages.Model.Object(b.Name, g.Object())
	}
	return acknowledgePage(acknowledgeModel{r.page("Acknowledge"), form, r.Pages.newProblemView(g, s)})
}
