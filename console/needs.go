package console

import (
	"cmp"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/labstack/echo/v4"

	"github.com/lockctl/lockctl/problems"
	"github.com/lockctl/lockctl/recipes"
)

const (
	maxNeeds     = 5    // that the list has above its rows
	maxProblems  = 1000 // that the page of all problems has
	enoughHolds  = 5    // finished ones, to say what is usual
	needsPart    = "needs"
	problemsPart = "problems"
)

// A need is something that somebody has to look at: an object with what is wrong with it. That a lock is held for too
// long, and waited for, is one need.
type need struct {
	key      string // of the object's card
	problems []problems.Problem
	use      bool // it is about who holds the lock, and for how long
	past     bool // it reports an event, not an ongoing condition
}

func (n need) first() problems.Problem { return n.problems[0] }

// object is the Kind and the Name of the object; no name for a backend.
func (n need) object() recipes.Object {
	return recipes.Object{Kind: recipes.Kind(n.first().Kind), Name: n.first().Name}
}

// known reports whether somebody knows of all that is wrong with it.
func (n need) known() bool {
	return !slices.ContainsFunc(n.problems, func(p problems.Problem) bool { return p.Acknowledged == nil })
}

// A verdict is what the judge has found, the worst first.
type verdict struct {
	needs []need
	known []need // those that are acknowledged
	blind bool   // there is more that can't be looked at
}

// newVerdict puts together what is to be read together. When are the conditions of the rules.
func newVerdict(found []problems.Problem, when map[string]problems.Condition, blind bool) verdict {
	v := verdict{blind: blind}
	inUse := map[string]int{} // by key, the need about who holds the lock
	for _, p := range found {
		n := need{problems: []problems.Problem{p}, use: when[p.Rule] == problems.Held || when[p.Rule] == problems.Waiting}
		n.key, n.past = cardKey(p.Backend, n.object()), when[p.Rule] == problems.Lost
		if i, ok := inUse[n.key]; ok && n.use {
			v.needs[i].problems = append(v.needs[i].problems, p)
			continue
		}
		if n.use {
			inUse[n.key] = len(v.needs)
		}
		v.needs = append(v.needs, n)
	}
	v.needs, v.known = v.without(need.known), v.without(func(n need) bool { return !n.known() })
	return v
}

// without are the needs but for some.
func (v verdict) without(some func(need) bool) []need {
	return slices.DeleteFunc(slices.Clone(v.needs), some)
}

// shows reports whether a problem is for the hub's pages.
func (h *hub) shows(p problems.Problem) bool { return h.sees == nil || h.sees(p.Backend, p.Name) }

// heed takes in what the judge has found.
func (h *hub) heed(v verdict) {
	hidden := func(n need) bool { return !h.shows(n.first()) }
	v.needs, v.known = slices.DeleteFunc(slices.Clone(v.needs), hidden), slices.DeleteFunc(slices.Clone(v.known), hidden)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.verdict, h.needs = v, map[string]needList{}
	h.revise()
	h.stir()
}

// A needList is a part with some of the needs, and what it was made of.
type needList struct {
	part
	cards []*card
}

// needPart is the part with up to so many needs. It is made anew when one of their objects has changed.
func (h *hub) needPart(id string, most int) part {
	needs, cards, more := h.pick(h.verdict.needs, most)
	known, theirs, unseen := h.pick(h.verdict.known, most)
	made, ok := h.needs[id]
	if all := slices.Concat(cards, theirs); !ok || !slices.Equal(all, made.cards) {
		m := needsModel{Site: h.site, Page: id == problemsPart, Blind: h.verdict.blind, More: more, Unseen: unseen}
		for i, n := range needs {
			m.Needs = append(m.Needs, newNeedView(h, n, cards[i]))
		}
		for i, n := range known {
			m.Known = append(m.Known, newNeedView(h, n, theirs[i]))
		}
		made = needList{newPart(h.revision, id, needsOf(m)), all}
		h.needs[id] = made
	}
	return made.part
}

// pick returns the first needs, with the cards of their objects as they are now, and how many more there are.
func (h *hub) pick(all []need, most int) (some []need, cards []*card, more int) {
	for ; len(all) > 0 && len(some) < most; all = all[1:] {
		var c *card
		if s := h.slots[all[0].key]; s != nil {
			c = s.card
		}
		if !all[0].use || c != nil && !c.object.Gone() { // or it was released, and the judge has not looked yet
			some, cards = append(some, all[0]), append(cards, c)
		}
	}
	return some, cards, len(all)
}

// problemsPage is the handler of the page with all problems.
func (c *Console) problemsPage(ec echo.Context) error {
	hub, m := c.visitor(ec).hub, c.page(ec, "Problems")
	u := hub.current(view{problems: true})
	m.parts, m.View = u.parts, "view=problems"
	m.Epoch, m.Revision = hub.epoch, strconv.FormatUint(u.revision, 10)
	return answer(ec, http.StatusOK, problemsPage(m))
}

// needsModel is what needs somebody.
type needsModel struct {
	Site  site
	Page  bool // it is the page of all problems
	Needs []needView
	More  int  // others beyond those
	Blind bool // as verdict.blind

	Known  []needView // those that are acknowledged
	Unseen int        // others beyond those
}

func andMore(n int) string { return fmt.Sprintf("and %d more", n) }

// A needView is a need as a sentence.
type needView struct {
	Key      string
	Severity string
	Href     string
	Name     text
	Said     sentence
	Stale    bool // its backend is lost
	Backend  backendView

	Acknowledge string // the address of the form; "" if the reader may not acknowledge
	Known       *problems.Acknowledgement
}

func newNeedView(h *hub, n need, c *card) needView {
	p := withError(n.first(), c)
	ids := url.Values{}
	for _, p := range n.problems {
		ids.Add("id", p.ID)
	}
	v := needView{Key: p.ID, Severity: string(p.Severity), Name: newText(cmp.Or(p.Name, p.Backend))}
	if h.acknowledges == nil || h.acknowledges(p) {
		v.Acknowledge = h.site.acknowledge() + "?" + ids.Encode()
	}
	if n.known() {
		v.Known = p.Acknowledged
	}
	if p.Name != "" {
		v.Href = h.site.object(p.Backend, n.object())
	}
	if c != nil {
		v.Stale, v.Backend = c.stale, *c.backend
	}
	if n.use && c != nil && c.object.Holding > 0 {
		v.Said = guarded(func() sentence { return heldSaid(c.object, c.holds) }, func(string) sentence { return foundSaid(p, n.past) })
	} else {
		v.Said = foundSaid(p, n.past)
	}
	return v
}

// knownSaid says who knows of a problem, why it may go on, and until when.
func knownSaid(a problems.Acknowledgement) sentence {
	return sentence{}.say("acknowledged by ").person(a.By).say(" (reason: ").quote(a.Reason).say("); expires ").in(a.Until)
}

// foundSaid is a problem in the words of its rule.
func foundSaid(p problems.Problem, past bool) sentence {
	words := escape(p.Text, maxTitle)
	said := sentence{phrase{Quote: text{words, words}}}
	switch {
	case p.Since.IsZero():
		return said
	case past:
		return said.say(" (").ago(p.Since).say(")")
	}
	return said.say(" (ongoing ").since(p.Since).say(")")
}

// heldSaid says who has held a lock for longest, for how long such are held, and who waits.
func heldSaid(o recipes.Object, finished holds) sentence {
	longest := 0
	for i, since := range o.HoldingSince {
		if since.Before(o.HoldingSince[longest]) {
			longest = i
		}
	}
	since := o.HoldingSince[longest]
	said := sentence{}.say("held ").since(since).say(" by ").owner(o.Entries[longest])
	if others := o.Holding - 1; others > 0 {
		said = said.say(" and %d more", others)
	}
	var waited time.Time // if that is longer than the hold
	if waiters := o.Waiters(); len(waiters) > 0 {
		said = said.say(", %d waiting", len(waiters))
		if first := slices.MinFunc(waiters, func(a, b recipes.Entry) int { return a.Since.Compare(b.Since) }); first.Since.Before(since) {
			waited = first.Since
		}
	}
	if !waited.IsZero() {
		said = said.say(", the longest ").since(waited)
	}
	if len(finished.recent) >= enoughHolds {
		said = said.say("; a typical hold lasts %s", strings.Replace(span(finished.quantile(0.5)), ".0 ", " ", 1))
	}
	return said
}
