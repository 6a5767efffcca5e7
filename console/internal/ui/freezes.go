package ui

import (
	"net/url"
	"slices"

	"github.com/a-h/templ"

	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/recipes"
)

// freezesModel is the data of the list of active freezes.
type freezesModel struct {
	*fleet
	Freezes   []freezeView
	Unknown   []live.Backend // their freezes could not be read
	Supported bool           // a selected backend supports freezes
	CanAdd    bool           // the user may freeze something on one of them
}

type freezeView struct {
	recipes.Freeze
	Backend live.Backend
	Waiters int
	CanEnd  bool // the user may end the freeze
}

func freezesPanel(f *fleet) templ.Component {
	m := freezesModel{fleet: f}
	type key struct{ backend, target string }
	waiters := map[key]int{}
	for _, s := range f.Objects(func(o recipes.Object) bool { return len(o.Entries) > o.Holding }) {
		for _, e := range s.Object.Waiters() {
			if frozen := e.Frozen(); frozen != nil {
				waiters[key{s.Backend.Name, frozen.Target}]++
			}
		}
	}
	for _, b := range f.Backends {
		if b.Leases {
			continue
		}
		freezes, ok := f.Pages.Freezes(b)
		m.Supported, m.CanAdd = true, m.CanAdd || f.Pages.config.MayFreezeIn(b.Name)
		if !ok || b.State != live.StateLive {
			m.Unknown = append(m.Unknown, b)
		}
		for _, freeze := range freezes {
			m.Freezes = append(m.Freezes, freezeView{freeze, b, waiters[key{b.Name, freeze.Target}], f.Pages.config.MayFreeze(b.Name, freeze)})
		}
	}
	return freezeList(m)
}

// Freezes returns the active freezes of a backend that the users of p may see. ok is false if they are unknown.
func (p *Pages) Freezes(b live.Backend) (visible []recipes.Freeze, ok bool) {
	all, ok := b.ActiveFreezes(p.Model.Now())
	for _, f := range all {
		if p.config.MaySeeFreeze(b.Name, f) {
			visible = append(visible, f)
		}
	}
	return visible, ok
}

// freezesOf calls [Pages.Freezes] for the backend with the given name, which must exist.
func (p *Pages) freezesOf(tx live.Tx, backend string) []recipes.Freeze {
	freezes, _ := p.Freezes(tx.Backends()[slices.Index(p.Model.BackendNames(), backend)])
	return freezes
}

// freezesPart returns the notices about the freezes that cover an object. It must be called from within read.
func (p *Pages) freezesPart(tx live.Tx, v View) *Part {
	var covering []freezeView
	o := tx.Object(v.Backend, v.Object).Object
	for _, b := range tx.Backends() {
		if b.Name != v.Backend || !live.IsLock(o.Kind) {
			continue
		}
		freezes, _ := p.Freezes(b)
		for _, f := range freezes {
			if f.CoversObject(o) {
				covering = append(covering, freezeView{Freeze: f, Backend: b, CanEnd: p.config.MayFreeze(b.Name, f)})
			}
		}
	}
	return newPart("object-freezes", tx.Revision, freezeNotices(p.config.Site, covering))
}

// describeFreeze appends who set a freeze, why, and until when.
func describeFreeze(s sentence, f recipes.Freeze) sentence {
	s = s.person(f.By).reason(f.Reason)
	if f.Until.IsZero() {
		return s.text(", with no expiry")
	}
	return s.text("; the freeze ends ").in(f.Until)
}

// FreezePath is the path of the form that selects what to freeze, relative to [Site.Base].
const FreezePath = "/freeze"

func (s Site) unfreeze(f freezeView) string {
	return s.page(ActionPath, url.Values{"do": {"unfreeze"}, "backend": {f.Backend.Name}, "name": {f.Target}}) +
		"&only=" + url.QueryEscape(f.Reason) // page would omit an empty reason
}

// Freeze returns the form that selects the backend and the target of a new freeze. backend is preselected.
func (r Renderer) Freeze(backend string) templ.Component {
	m := r.page("Freeze")
	m.Section, m.List, m.forBackend = SectionOverview, ListQuery{Backend: backend}, r.Site.pageByBackend(FreezePath, nil)
	var backends []string
	for _, b := range r.Pages.Model.Backends() {
		if !b.Leases && r.Pages.config.MayFreezeIn(b.Name) {
			backends = append(backends, b.Name)
		}
	}
	return freezePage(m, backends)
}
