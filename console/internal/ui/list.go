package ui

import (
	"fmt"
	"math"

	"github.com/a-h/templ"

	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/internal/format/human"
)

// listModel is the data of the list page.
type listModel struct {
	pageModel
	Kinds  kindsModel
	Rows   []*live.Snapshot
	Found  int  // objects that match the query
	Total  int  // objects on the selected backends
	Single bool // only one backend is shown, so its column is hidden
}

// count describes the number of objects.
func (m listModel) count() string {
	total := human.Plural(m.Total, "object", "objects")
	if m.List.Text == "" && m.List.Kind == "" {
		return total
	}
	return fmt.Sprintf("%d of %s", m.Found, total)
}

// List returns the list page.
func (r Renderer) List(q ListQuery) templ.Component {
	p := r.Pages
	m := listModel{pageModel: r.page(SectionLocks.label()), Single: q.Backend != "" || len(p.Model.BackendNames()) == 1}
	limit := maxListed
	if q.ShowAll {
		limit = math.MaxInt
	}
	var totals live.Totals
	p.read(func(tx live.Tx) {
		m.parts = p.statusParts(tx)
		m.Rows, m.Found = tx.Find(q.Filter(), limit)
		totals = tx.Totals(q.Backend)
	})
	m.List, m.View, m.Total, m.Kinds = q, viewRows, totals.Objects, newKindsModel(r.Site, totals.Counts, q)
	m.Section = SectionLocks
	return listPage(m)
}
