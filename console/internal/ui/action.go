package ui

import (
	"cmp"
	"fmt"
	"time"

	"github.com/a-h/templ"

	"github.com/lockctl/lockctl/console/internal/action"
)

const shownWaiters = 20 // waiters on an action's form

// actionModel is the data of an action's confirmation form.
type actionModel struct {
	pageModel
	Request    *action.Request
	Err        *action.Error // why the submitted form failed, or nil
	Name       safeText
	Label      string
	Object     string // see Site.ActionTarget
	ReasonHint string
}

// Action returns the confirmation form for a request. failure is the result of submitting the form, or nil. hasHistory
// reports whether the console has a history database, which serves as the audit log of lease stores.
func (r Renderer) Action(req *action.Request, failure *action.Error, hasHistory bool) templ.Component {
	name, label := newText(req.Object.Name), req.Action.Title(req.Object.Kind)
	m := actionModel{
		pageModel: r.page(label + ": " + name.Shown), Request: req, Err: failure, Name: name, Label: label,
		Object: r.Site.ActionTarget(req), ReasonHint: "Saved in the audit log.",
	}
	m.Section = sectionOf(req.Object.Kind)
	if _, ok := req.Prefix(); ok {
		m.Section = SectionOverview
	}
	switch {
	case req.Backend.Leases && !hasHistory:
		m.ReasonHint = "The holder does not see the reason, and it is not saved because this console does not record history."
	case req.Action.NotifiesHolder && !req.Backend.Leases && req.Object.Holding > 0 && req.Object.Entries[0].IsDetached():
		m.ReasonHint = "Saved in the audit log, and sent to any command that runs under the hold."
	case req.Backend.Leases, req.Action.NotifiesHolder && req.HolderMissesNotices():
		m.ReasonHint = "Saved in the audit log. The holder does not see the reason."
	case req.Action.NotifiesHolder:
		m.ReasonHint = "Sent to the holder and saved in the audit log."
	}
	return actionPage(m)
}

// ActionTarget returns the URL of the page that shows the effect of a request. The URL has a query.
func (s Site) ActionTarget(r *action.Request) string {
	if _, ok := r.Prefix(); ok {
		return s.Section(SectionOverview, r.Backend.Name)
	}
	return s.Object(r.Backend.Name, r.Object) + OriginList(r.Form).parameters()
}

// value returns the submitted value of a field, or initial if the field was not submitted.
func (m actionModel) value(field, initial string) string {
	if m.Request.Form.Has(field) {
		return m.Request.Form.Get(field)
	}
	return initial
}

// errorAttributes marks a field as invalid if it caused the error.
func (m actionModel) errorAttributes(field string) templ.Attributes {
	if m.Err != nil && m.Err.Field == field {
		return templ.Attributes{"aria-invalid": "true", "aria-describedby": "problem", "autofocus": true}
	}
	return templ.Attributes{}
}

// A participant is a holder or waiter on an action's form.
type participant struct {
	Value    string
	Owner    ownerView
	Holds    bool
	Since    time.Time // zero if unknown
	Selected bool
}

// participants returns the lock's holders and its first waiters. A sole holder is selected by default.
func (m actionModel) participants() (all []participant) {
	o := m.Request.Object
	id, token := m.Request.Entry()
	for i, e := range o.Entries[:min(len(o.Entries), o.Holding+shownWaiters)] {
		p := participant{Value: action.EntryValue(e), Owner: entryOwner(e), Holds: i < o.Holding, Since: e.Since}
		if p.Holds && i < len(o.HoldingSince) {
			p.Since = o.HoldingSince[i]
		}
		p.Selected = p.Value == id+" "+token || id == "" && p.Holds && o.Holding == 1
		all = append(all, p)
	}
	return all
}

func letterGroupLabel(g action.DeadLetterGroup) string {
	if g.Partial {
		return fmt.Sprintf("%s (at least %d)", newText(g.Error).Shown, g.Count)
	}
	return fmt.Sprintf("%s (%d)", cmp.Or(newText(g.Error).Shown, "All dead letters"), g.Count)
}

// chose reports whether the user chose a group. A link can choose an error, but only the form can choose all dead letters.
func (m actionModel) chose(g action.DeadLetterGroup) bool {
	form := m.Request.Form
	return g.Error == form.Get("error") && (g.Error != "" || form.Has("error") && form.Has("seen"))
}
