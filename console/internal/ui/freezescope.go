package ui

import (
	"cmp"
	"net/url"
	"slices"
	"strings"

	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/recipes"
)

const maxCoveredShown = 12 // objects on the form of a freeze

// A freezeScope previews which of the objects that exist now a freeze would cover.
type freezeScope struct {
	Shown   []*live.Snapshot // held locks first
	Covered int
	Held    int
	Below   int    // the objects under the target's name that it does not cover, because it is not a prefix
	Prefix  string // the URL of the form that freezes those, or ""
}

func (m actionModel) freezeScope() (scope freezeScope) {
	r := m.Request
	var all []*live.Snapshot
	m.Pages.Model.View(func(tx live.Tx) { all = tx.All() })
	target, below := recipes.Freeze{Target: r.Object.Name}, recipes.Freeze{Target: r.Object.Name + "/"}
	for _, s := range all {
		switch o := s.Object; {
		case s.Backend.Name != r.Backend.Name || o.Gone() || !live.IsLock(o.Kind):
		case target.CoversObject(o):
			scope.Shown, scope.Held = append(scope.Shown, s), scope.Held+min(o.Holding, 1)
		case below.CoversObject(o):
			scope.Below++
		}
	}
	slices.SortFunc(scope.Shown, func(a, b *live.Snapshot) int {
		return cmp.Or(min(b.Object.Holding, 1)-min(a.Object.Holding, 1), strings.Compare(a.Object.Name, b.Object.Name))
	})
	scope.Covered, scope.Shown = len(scope.Shown), scope.Shown[:min(len(scope.Shown), maxCoveredShown)]
	if scope.Below > 0 && m.Pages.config.MayFreeze(r.Backend.Name, below) {
		scope.Prefix = m.Site.page(ActionPath, url.Values{"do": {r.Action.Name}, "backend": {r.Backend.Name}, "name": {below.Target}})
	}
	return scope
}
