// Package ui renders the console's HTML from the live model and the alert evaluator's results.
//
// [Pages] turns the model's changes into rows and parts, which are the pieces of a page that can be replaced in a
// browser (pages.go). A piece is rendered when it is first sent, without any lock held, and then shared by all users of
// the Pages (cache.go). A [Renderer] assembles the same pieces into complete pages (renderer.go), and package stream
// sends them as updates.
//
// The package applies no access control to objects. A user with restricted rights gets a Pages on a restricted model.
//
// To add a page, write its template and a Renderer method, and add a route in package console. Live content that depends
// on many objects is a [Panel] (panel.go).
package ui

import (
	"slices"
	"sync"
	"time"

	"github.com/lockctl/lockctl/console/internal/alerts"
	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/problems"
	"github.com/lockctl/lockctl/recipes"
)

//go:generate go tool -modfile=../../../tools/go.mod templ generate

// maxSummaries bounds a cache of summaries, whose keys come from clients.
const maxSummaries = 256

// Config configures a [Pages].
type Config struct {
	Site   Site
	Alerts *alerts.Evaluator
	// MaySee reports whether users may see a problem, and MayAcknowledge whether they may acknowledge it. A nil function
	// accepts all problems.
	MaySee, MayAcknowledge func(problems.Problem) bool
	// MaySeeFreeze reports whether users may see a freeze on a backend. A nil function accepts all freezes.
	MaySeeFreeze func(backend string, f recipes.Freeze) bool
	// MayFreeze reports whether users are offered to set or end a freeze, and MayFreezeIn whether that is true of any freeze
	// on a backend. A nil function accepts all.
	MayFreeze   func(backend string, f recipes.Freeze) bool
	MayFreezeIn func(backend string) bool
}

// Pages provides the changing content of all pages for the users of one model. It is safe for concurrent use.
type Pages struct {
	Model *live.Model
	// SummaryInterval is the minimum time between updates to the counts and the problems on open list pages.
	SummaryInterval time.Duration
	// PanelInterval is the minimum time between updates to a [Panel].
	PanelInterval time.Duration

	config Config
	rows   rowCache

	mu           sync.Mutex // acquired before the model's lock; see read
	status       []*Part    // the parts that show the status of the backends
	summaries    summaries  // as of summaryAt
	summaryAt    uint64     // the model's ObjectsRevision
	throttled    *throttledSummaries
	fleet        *fleetState
	problems     problemState
	problemLists map[problemQuery]*problemList
	badges       map[string]badge // by backend
}

// NewPages returns the pages of a model.
func NewPages(model *live.Model, config Config) *Pages {
	all := func(problems.Problem) bool { return true }
	if config.MaySee == nil {
		config.MaySee = all
	}
	if config.MayAcknowledge == nil {
		config.MayAcknowledge = all
	}
	if config.MaySeeFreeze == nil {
		config.MaySeeFreeze = func(string, recipes.Freeze) bool { return true }
	}
	if config.MayFreeze == nil {
		config.MayFreeze = func(string, recipes.Freeze) bool { return true }
	}
	if config.MayFreezeIn == nil {
		config.MayFreezeIn = func(string) bool { return true }
	}
	return &Pages{Model: model, SummaryInterval: 500 * time.Millisecond, PanelInterval: time.Second, config: config, badges: map[string]badge{}, problemLists: map[problemQuery]*problemList{}}
}

// MaySee reports whether the users of p may see a problem.
func (p *Pages) MaySee(problem problems.Problem) bool { return p.config.MaySee(problem) }

// Content is the content of a view at one revision, or the difference from an earlier revision.
type Content struct {
	Revision uint64
	Full     bool             // it replaces everything that the client has
	Rows     []*live.Snapshot // see Pages.Row
	Parts    []*Part
	Signals  Signals
}

// Empty reports whether there is nothing to send.
func (c Content) Empty() bool { return !c.Full && len(c.Rows) == 0 && len(c.Parts) == 0 }

// Signals holds the channels that become ready when a [Content] may be out of date.
type Signals struct {
	Model <-chan struct{}  // the model has changed
	Parts <-chan struct{}  // a part has changed for another reason; may be nil
	Poll  <-chan time.Time // a part that is polled is due; may be nil
}

// read calls collect with the caches and the model locked. Everything that collect gathers therefore belongs to
// tx.Revision. It may create parts, but must not render them.
func (p *Pages) read(collect func(tx live.Tx)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.syncProblems()
	p.Model.View(collect)
}

// Since returns the changes to a view after the revision, or its full content if the model can't resume from that
// revision, which is always the case for 0. Its cost is proportional to the result.
func (p *Pages) Since(v View, revision uint64) (c Content) {
	objectChanged := false
	p.read(func(tx live.Tx) {
		c = Content{Revision: tx.Revision, Full: !tx.CanResume(revision), Signals: Signals{Model: tx.Changed, Parts: p.problems.result.Replaced()}}
		if c.Full {
			revision = 0
		}
		if tx.StatusRevision > revision {
			c.Parts = slices.Clone(p.statusParts(tx))
		}
		addIfNewer := func(parts ...*Part) {
			c.Parts = append(c.Parts, slices.DeleteFunc(parts, func(part *Part) bool { return part.revision <= revision })...)
		}
		switch {
		case v.Problems:
			addIfNewer(p.attentionPart(tx, v.Selected), p.problemsPart(tx, problemQuery{id: "problems", limit: maxProblems, backend: v.Selected}))
		case v.Object.Name != "":
			// The page of an unknown object changes only with the status of its backend, which includes a job's freeze.
			key := live.Key(v.Backend, v.Object)
			s := tx.Get(key)
			limiter, _ := v.limiterOf(tx)
			if (s == nil || s.Object.Kind == recipes.KindJob) && tx.StatusRevision > revision || s != nil && s.Revision > revision ||
				limiter != nil && limiter.Revision > revision {
				c.Parts, objectChanged = append(append(c.Parts, p.objectPart(tx, v)), p.viewerParts(tx, v)...), true
			}
			if tx.StatusRevision > revision {
				c.Parts = append(c.Parts, p.freezesPart(tx, v))
			}
			addIfNewer(p.attentionPart(tx, v.Selected), p.problemsPart(tx, problemQuery{id: "object-problems", limit: 1, key: key}))
		default:
			c.Rows = slices.DeleteFunc(tx.Since(revision), func(s *live.Snapshot) bool {
				return s.RowRevision <= revision || c.Full && s.Object.Gone()
			})
			if c.Full {
				slices.Reverse(c.Rows)
			}
			if c.Full || len(c.Rows) > 0 {
				c.Parts = append(c.Parts, p.summaryParts(tx, summaryKey{})...)
			}
		}
	})
	part, poll := p.blockersPart(v, objectChanged)
	c.Signals.Poll = poll
	if part != nil {
		c.Parts = append(c.Parts, part)
	}
	return c
}

// Window returns the rows of a window, and all parts of the list page around it. The counts and the problems may be up
// to SummaryInterval old.
func (p *Pages) Window(w *live.Window) (c Content, v live.Viewport) {
	p.read(func(tx live.Tx) {
		if p.throttled == nil || p.throttled.isDue() {
			p.throttled = &throttledSummaries{summaries{}, p.newThrottle(tx, p.SummaryInterval)}
		}
		key := summaryKey{w.Filter().Backend, w.Filter().Kind}
		summary := p.throttled.get(key, func() []*Part { return p.listParts(tx, key) })
		v = tx.Read(w)
		c = Content{
			Revision: tx.Revision, Parts: slices.Concat(p.statusParts(tx), summary),
			Signals: Signals{Model: w.Changed(), Parts: p.throttled.expired},
		}
	})
	return c, v
}

// The remaining methods must be called from within read.

func (p *Pages) statusParts(tx live.Tx) []*Part {
	if p.status == nil || p.status[0].revision != tx.StatusRevision {
		backends := tx.Backends()
		p.status = []*Part{
			newPart("alerts", tx.StatusRevision, backendAlerts(backends)),
			newPart("backends", tx.StatusRevision, backendList(backends)),
			newPart("empty", tx.StatusRevision, emptyList(backends)),
		}
	}
	return p.status
}

// listParts returns the parts above the rows of the list page: the links that filter by kind, and the badge.
func (p *Pages) listParts(tx live.Tx, key summaryKey) []*Part {
	return []*Part{p.summaryParts(tx, key)[1], p.attentionPart(tx, key.backend)}
}

// summaryParts returns the totals and the links that filter by kind.
func (p *Pages) summaryParts(tx live.Tx, key summaryKey) []*Part {
	if at := max(tx.ObjectsRevision, tx.StatusRevision); p.summaries == nil || p.summaryAt != at {
		p.summaries, p.summaryAt = summaries{}, at
	}
	return p.summaries.get(key, func() []*Part {
		site, totals := p.config.Site, tx.Totals(key.backend)
		return []*Part{
			newPart("summary", tx.Revision, summaryStrip(site, totals)),
			newLazyPart("kinds", tx.Revision, func() []byte {
				return render(kindLinks(newKindsModel(site, totals.Counts, ListQuery{Kind: key.kind})))
			}),
		}
	})
}

// A summaryKey identifies a summary by the backend that it covers ("" for all) and the selected kind.
type summaryKey struct {
	backend string
	kind    recipes.Kind
}

type summaries map[summaryKey][]*Part

func (s summaries) get(key summaryKey, create func() []*Part) []*Part {
	if s[key] == nil {
		if len(s) >= maxSummaries {
			clear(s)
		}
		s[key] = create()
	}
	return s[key]
}

// throttledSummaries holds the summaries that open list pages receive.
type throttledSummaries struct {
	summaries
	*throttle
}
