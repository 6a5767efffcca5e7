package ui

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/a-h/templ"

	"github.com/lockctl/lockctl/console/internal/action"
	"github.com/lockctl/lockctl/internal/human"
)

const shownWaiters = 20 // waiters on an action's form

// actionModel is the data of an action's confirmation form.
type actionModel struct {
	pageModel
	Request    *action.Request
	Err        *action.Error // why the submitted form failed, or nil
	Name       safeText
	Label      string
	Object     string // the URL of the object's page
	ReasonHint string
}

// Action returns the confirmation form for a request. failure is the result of submitting the form, or nil. hasHistory
// reports whether the console has a history database, which serves as the audit log of lease stores.
func (r Renderer) Action(req *action.Request, failure *action.Error, hasHistory bool) templ.Component {
	name, label := newText(req.Object.Name), req.Action.Title(req.Object.Kind)
	m := actionModel{
		pageModel: r.page(label + ": " + name.Shown), Request: req, Err: failure, Name: name, Label: label,
		Object: r.Site.Object(req.Backend.Name, req.Object), ReasonHint: "Saved in the audit log.",
	}
	switch {
	case req.Backend.Leases && !hasHistory:
		m.ReasonHint = "The holder does not see the reason, and it is not saved because this console does not record history."
	case req.Backend.Leases, req.Action.NotifiesHolder && req.HolderMissesNotices():
		m.ReasonHint = "Saved in the audit log. The holder does not see the reason."
	case req.Action.NotifiesHolder:
		m.ReasonHint = "Sent to the holder and saved in the audit log."
	}
	return actionPage(m)
}

func (m actionModel) fields() []action.Field {
	if m.Request.Action.Fields == nil {
		return nil
	}
	return m.Request.Action.Fields(m.Request)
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
	Since    string
	Selected bool
}

// participants returns the lock's holders and its first waiters. A sole holder is selected by default.
func (m actionModel) participants() (all []participant) {
	o := m.Request.Object
	id, token := m.Request.Entry()
	for i, e := range o.Entries[:min(len(o.Entries), o.Holding+shownWaiters)] {
		p := participant{Value: action.EntryValue(e), Owner: entryOwner(e), Holds: i < o.Holding, Since: "since an unknown time"}
		since := e.Since
		if p.Holds && i < len(o.HoldingSince) {
			since = o.HoldingSince[i]
		}
		if !since.IsZero() {
			p.Since = fmt.Sprintf("since %s UTC (%s)", human.Timestamp(since), human.Duration(m.Now.Sub(since)))
		}
		p.Selected = p.Value == id+" "+token || id == "" && p.Holds && o.Holding == 1
		all = append(all, p)
	}
	return all
}

func letterGroupLabel(g action.DeadLetterGroup) string {
	return fmt.Sprintf("%s (%d)", cmp.Or(newText(g.Error).Shown, "All dead letters"), g.Count)
}

// An actionBar holds the action buttons of an object's page for one user.
type actionBar struct {
	Buttons   []actionButton
	ItemsForm string   // the URL that receives the checked items; "" if items can't be checked
	Refusals  []string // the distinct refusals of the buttons
	Done      string   // the confirmation of the action that led to this page, or ""
}

type actionButton struct {
	*action.Action
	Text    string
	Href    string
	Refusal string // why the button is disabled, or ""
}

func (r Renderer) newActionBar(v View, opts ObjectOptions) actionBar {
	s := r.Pages.Model.Object(v.Backend, v.Object)
	o := s.Object
	if o.Gone() {
		o.Kind = v.Object.Kind
	}
	base, object := r.Site.Base+ActionPath, objectQuery(v.Backend, o)
	bar := actionBar{Done: action.DoneMessage(opts.Query, o.Kind)}
	for _, a := range action.For(o.Kind, *s.Backend) {
		b := actionButton{a, a.Title(o.Kind), base + "?do=" + a.Name + "&" + object, opts.Refusal(a)}
		if b.Refusal != "" && !slices.Contains(bar.Refusals, b.Refusal) {
			bar.Refusals = append(bar.Refusals, b.Refusal)
		}
		if a.SelectsItems && b.Refusal == "" {
			bar.ItemsForm = base + "?preview=1&" + object + errorQuery(v.ErrorClass)
		}
		bar.Buttons = append(bar.Buttons, b)
	}
	return bar
}
