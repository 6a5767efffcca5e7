package ui

import (
	"slices"
	"time"

	"github.com/lockctl/lockctl/console/internal/action"
	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/recipes"
)

// An actionBar holds the action buttons of an object's page for one user.
type actionBar struct {
	Buttons   []actionButton
	ItemsForm string   // the URL that receives the checked items; "" if items can't be checked
	Refusals  []string // the distinct reasons why other actions are not offered
}

type actionButton struct {
	*action.Action
	Text     string
	Href     string
	Disabled string // why the button is disabled, or ""
}

// newActionBar returns the buttons of the actions that the user may perform, and that make sense in the snapshot's state.
func newActionBar(site Site, v View, s *live.Snapshot, now time.Time, freezes ...recipes.Freeze) (bar actionBar) {
	o := v.objectOf(s)
	base, object := site.Base+ActionPath, objectQuery(v.Backend, o)+v.Items.listParameter()
	for _, a := range action.For(o.Kind, *s.Backend) {
		if !a.HasButton(o) || a.SelectsItems && v.Items.State != "" && !a.AppliesToItem(v.Items.State) {
			continue
		}
		refusal, unavailable := v.Viewer.Refusal(a), a.WhyUnavailable(o, now, freezes...)
		if a.SelectsItems && refusal == "" {
			bar.ItemsForm = base + "?preview=1&" + object + v.Items.actionParameters()
		}
		if unavailable != "" && (!a.KeepsButton || o.Gone()) {
			continue
		}
		if refusal == "" {
			bar.Buttons = append(bar.Buttons, actionButton{a, a.Title(o.Kind), base + "?do=" + a.Name + "&" + object, unavailable})
		} else if !slices.Contains(bar.Refusals, refusal) {
			bar.Refusals = append(bar.Refusals, refusal)
		}
	}
	return bar
}

func (b actionBar) equal(other actionBar) bool {
	return slices.Equal(b.Buttons, other.Buttons) && b.ItemsForm == other.ItemsForm && slices.Equal(b.Refusals, other.Refusals)
}
