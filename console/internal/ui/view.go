package ui

import (
	"math"

	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/recipes"
)

// A View selects the content of a page: one object, all problems, or (if it is zero) all objects.
type View struct {
	Backend string
	Object  recipes.Object // only Kind and Name are set
	ShowAll bool           // the object's tables are not truncated
	Items   ItemQuery      // for a queue
	Viewer  *Viewer        // if set, the content includes the parts of an object's page that depend on the user

	Problems bool

	Selected string // the backend in the page's menu, which filters its problems; "" for all
}

// rowLimit returns the maximum number of rows in each of the object's tables.
func (v View) rowLimit() int {
	if v.ShowAll {
		return math.MaxInt
	}
	return maxTableRows
}

// objectPart returns the body of an object's page. It must be called from within read.
func (p *Pages) objectPart(tx live.Tx, v View) *Part {
	if limiter, config := v.idleKey(tx); limiter != nil {
		return newPart("object", tx.Revision, idleKeyDetail(limiter, config))
	}
	if since, unseen := tx.Unseen(v.Backend, v.Object); unseen {
		return newPart("object", tx.Revision, unseenDetail(newKindView(v.Object.Kind), since))
	}
	s := tx.Object(v.Backend, v.Object)
	if freeze := p.jobFreeze(tx.Backends(), s); freeze != nil {
		return p.adjustedPart(tx.Revision, s, maxTableRows, func(m *detailModel) { m.job.Frozen = freeze })
	}
	if limiter, config := v.limiterOf(tx); limiter != nil { // a key stores the settings of its last use
		return p.adjustedPart(tx.Revision, s, v.rowLimit(), func(m *detailModel) { m.limiter.Config = config })
	}
	return p.detailPart(s, v)
}

// adjustedPart is like detailPart for a page that depends on more than the snapshot, and so is not cached.
func (p *Pages) adjustedPart(revision uint64, s *live.Snapshot, rowLimit int, adjust func(*detailModel)) *Part {
	return newLazyPart("object", revision, func() []byte {
		return live.Recover(func() []byte {
			m := newDetailModel(s, p.Model.Now(), rowLimit)
			adjust(&m)
			return render(objectDetail(m))
		}, func(message string) []byte {
			return render(malformedDetail(message))
		})
	})
}

// detailPart returns the body of an object's page. The caller must hold p.mu.
func (p *Pages) detailPart(s *live.Snapshot, v View) *Part {
	cached := &cacheOf(s).detail
	if v.ShowAll {
		cached = &cacheOf(s).full
	}
	if *cached == nil {
		*cached = newLazyPart("object", s.Revision, func() []byte {
			return live.Recover(func() []byte {
				return render(objectDetail(newDetailModel(s, p.Model.Now(), v.rowLimit())))
			}, func(message string) []byte {
				return render(malformedDetail(message))
			})
		})
	}
	return *cached
}
