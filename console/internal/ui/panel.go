package ui

import (
	"bytes"
	"cmp"
	"net/url"
	"slices"
	"time"

	"github.com/a-h/templ"

	"github.com/lockctl/lockctl/console/internal/alerts"
	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/recipes"
)

// A Panel selects live content that is computed from all objects, such as the list of jobs. Panels are rendered at most
// once per [Pages.PanelInterval], outside of all locks, and shared by all users of the Pages.
type Panel struct {
	Name    string // a key of panels
	Backend string // "" for all
	Host    string // for the host panel
}

// panelOverview is the panel of the overview. Its page also has the summary and the problems.
const panelOverview = "overview"

// panels holds the function that renders each panel.
var panels = map[string]func(*fleet) templ.Component{
	panelOverview: freezesPanel,
	"host":        hostPanel,
	"waits":       waitsPanel,
	"jobs":        jobsPanel,
	"queues":      queuesPanel,
}

// IsPanel reports whether name is a valid [Panel.Name].
func IsPanel(name string) bool { return panels[name] != nil }

// parameters returns the stream parameters that select the panel.
func (p Panel) parameters() string {
	return url.Values{"view": {p.Name}, "backend": {p.Backend}, "host": {p.Host}}.Encode()
}

// A fleet is the input of a panel: what its users may see on the selected backends at one revision.
type fleet struct {
	Panel
	Pages    *Pages
	Site     Site
	Now      time.Time
	Backends []live.Backend // the selected ones
	state    *fleetState
}

// Single reports whether only one backend is shown, so that rows need not name it.
func (f *fleet) Single() bool { return len(f.Backends) == 1 }

// Objects returns the existing objects that match, sorted by name and backend.
func (f *fleet) Objects(match func(recipes.Object) bool) (found []*live.Snapshot) {
	for _, s := range f.state.objects {
		if f.includes(s.Backend.Name) && !s.Object.Gone() && match(s.Object) {
			found = append(found, s)
		}
	}
	slices.SortFunc(found, func(a, b *live.Snapshot) int {
		return cmp.Or(cmp.Compare(a.Object.Name, b.Object.Name), cmp.Compare(a.Key, b.Key))
	})
	return found
}

func (f *fleet) includes(backend string) bool { return f.Backend == "" || f.Backend == backend }

// A fleetState holds the model and the problems at one revision, and the panels that were requested from it.
type fleetState struct {
	*throttle
	revision  uint64
	objects   []*live.Snapshot // including removed ones
	backends  []live.Backend
	problems  []alerts.Group
	deadlocks map[string]string // see problemState

	parts map[Panel]*Part // Pages.mu guards it
}

// Panel returns all parts of a panel's page. They may be up to PanelInterval old, unless fresh is set.
func (p *Pages) Panel(panel Panel, fresh bool) (c Content) {
	p.read(func(tx live.Tx) {
		state := p.fleetState(tx, fresh)
		c = Content{
			Revision: state.revision, Signals: Signals{Parts: state.expired},
			Parts: append(slices.Clone(p.statusParts(tx)), p.attentionPart(tx, panel.Backend), p.panelPart(state, panel)),
		}
		if panel.Name == panelOverview {
			c.Parts = append(c.Parts, p.summaryParts(tx, summaryKey{backend: panel.Backend})[0],
				p.problemsPart(tx, problemQuery{id: "needs", limit: maxOverviewProblems, backend: panel.Backend}))
		}
	})
	return c
}

// fleetState returns the input of all panels. It must be called from within read.
func (p *Pages) fleetState(tx live.Tx, fresh bool) *fleetState {
	if p.fleet == nil || p.fleet.isDue() || fresh && p.fleet.isOutdated() {
		p.fleet = &fleetState{
			throttle: p.newThrottle(tx, p.PanelInterval), revision: tx.Revision, objects: tx.All(), backends: tx.Backends(),
			problems: p.problems.groups, deadlocks: p.problems.deadlocks, parts: map[Panel]*Part{},
		}
	}
	return p.fleet
}

func (p *Pages) panelPart(state *fleetState, panel Panel) *Part {
	if state.parts[panel] == nil {
		if len(state.parts) >= maxSummaries {
			clear(state.parts)
		}
		f := &fleet{Panel: panel, Pages: p, Site: p.config.Site, Now: p.Model.Now(), state: state}
		f.Backends = slices.DeleteFunc(slices.Clone(state.backends), func(b live.Backend) bool { return !f.includes(b.Name) })
		state.parts[panel] = newLazyPart("panel", state.revision, func() []byte {
			return live.Recover(
				func() []byte { return render(panels[panel.Name](f)) },
				func(message string) []byte { return render(brokenPanel(message)) })
		})
	}
	return state.parts[panel]
}

// Equal reports whether two parts have the same ID and markup. It renders them if necessary.
func (p *Part) Equal(other *Part) bool {
	return p == other || p.ID == other.ID && bytes.Equal(p.HTML(), other.HTML())
}

// panelModel returns the layout's data for a section's page that contains a panel.
func (r Renderer) panelModel(section Section, panel Panel) pageModel {
	m := r.sectionPage(section, panel.Backend, nil)
	m.parts, m.View = r.Pages.Panel(panel, true).Parts, panel.parameters()
	return m
}

// Panel returns a section's page that consists of a panel.
func (r Renderer) Panel(section Section, panel Panel) templ.Component {
	return panelPage(r.panelModel(section, panel))
}
