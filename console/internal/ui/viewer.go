package ui

import (
	"sync"
	"time"

	"github.com/lockctl/lockctl/console/internal/action"
	"github.com/lockctl/lockctl/console/internal/blockers"
	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/recipes"
)

// ViewerOptions holds the inputs of an object's page that are not in the model.
type ViewerOptions struct {
	// Refusal returns why the user can't perform an action, or "".
	Refusal func(*action.Action) string
	// ValuesRefusal explains why the user may not see the object's values and errors, or is "".
	ValuesRefusal string
	// History reads the object's latest holds and waits, newest first. It is nil if history is disabled.
	History func() ([]recipes.HoldRecord, error)
	Leaders *live.PastLeaders
	// Blockers explains why the holders of a lock have not released it. It is optional, and must return quickly.
	Blockers   func() blockers.Report
	BackendURL string // for commands
}

// A Viewer provides the parts of an object's page that users can't share: the buttons, which depend on the user's
// permissions, a queue's items, which depend on the URL, and the object's past, which depends on the history database.
// Each Viewer serves one page or one stream.
type Viewer struct {
	ViewerOptions
	history  func() ([]recipes.HoldRecord, error) // calls History at most once
	opened   time.Time
	observed int // the number of completed holds that the model had observed at that time

	// What the client has, so that a busy object does not resend it. Pages.mu guards these.
	kind    recipes.Kind
	buttons *actionBar
	past    *pastVersion

	blockers    *Part     // what the client has
	blockersDue time.Time // when to compute it again
}

// NewViewer returns a viewer for the view's object.
func (p *Pages) NewViewer(v View, options ViewerOptions) *Viewer {
	w := &Viewer{ViewerOptions: options, opened: p.Model.Now(), observed: p.Model.Object(v.Backend, v.Object).Activity.Holds.Count}
	w.history = sync.OnceValues(func() ([]recipes.HoldRecord, error) {
		if options.History == nil {
			return nil, nil
		}
		return options.History()
	})
	return w
}

// objectOf returns the object of the view's snapshot. An object that does not exist has the requested kind if that is
// more specific.
func (v View) objectOf(s *live.Snapshot) recipes.Object {
	o := s.Object
	if o.Gone() && v.Object.Kind != recipes.KindLock {
		o.Kind = v.Object.Kind
	}
	return o
}

// viewerParts returns the parts of the view's Viewer that have changed. It must be called from within read.
func (p *Pages) viewerParts(tx live.Tx, v View) (parts []*Part) {
	w := v.Viewer
	if w == nil {
		return nil
	}
	s := tx.Object(v.Backend, v.Object)
	if kind := v.objectOf(s).Kind; kind != w.kind {
		w.kind, parts = kind, append(parts, newPart("title", tx.Revision, objectTitle(newText(v.Object.Name), newKindView(kind))))
	}
	if bar := newActionBar(p.config.Site, v, s, p.Model.Now(), p.freezesOf(tx, v.Backend)...); w.buttons == nil || !bar.equal(*w.buttons) {
		w.buttons, parts = &bar, append(parts, newPart("acts", tx.Revision, actionButtons(bar)))
	}
	_, unseen := tx.Unseen(v.Backend, v.Object)
	if v.Object.Kind == recipes.KindQueue {
		return append(parts, p.queueParts(tx.Revision, s, v, unseen)...)
	}
	if !live.IsLock(s.Object.Kind) {
		return parts
	}
	if version := newPastVersion(v.objectOf(s), s, unseen); w.past == nil || version != *w.past {
		w.past, parts = &version, append(parts, newLazyPart("past", tx.Revision, func() []byte {
			return live.Recover(
				func() []byte { return render(p.past(v, s, version)) },
				func(string) []byte { return nil }) // the part "object" reports malformed data
		}))
	}
	return parts
}
