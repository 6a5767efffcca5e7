package console

import (
	"encoding/json"
	"net/url"
	"slices"
	"strconv"
)

const (
	maxWindow   = 500     // rows of a window
	maxQuestion = 8 << 10 // bytes of one; that with the longest search has about 1,300
)

// A question is what a page wants to see of the list: a window of its rows, which moves as the page is scrolled.
type question struct {
	Number  int    `json:"number"` // the answer has it too
	Text    string `json:"q"`
	Kind    string `json:"kind"`
	Cluster string `json:"cluster"`
	Sort    string `json:"sort"`
	First   int    `json:"first"` // row, from 0 on
	Count   int    `json:"count"` // of rows
	Still   bool   `json:"still"` // rows keep their places, as somebody is about to choose one
}

// questionOf reads the question that a page connects with.
func questionOf(query url.Values) question {
	number := func(name string) int {
		n, _ := strconv.Atoi(query.Get(name)) // what can't be read is 0
		return n
	}
	return question{
		Number: number("number"), Text: query.Get("q"), Kind: query.Get("kind"), Cluster: query.Get("cluster"), Sort: query.Get("sort"),
		First: number("first"), Count: number("count"), Still: query.Get("still") == "true",
	}.bounded()
}

func readQuestion(data []byte) (q question, err error) {
	err = json.Unmarshal(data, &q)
	return q.bounded(), err
}

func (q question) bounded() question {
	q.First, q.Count = max(q.First, 0), min(max(q.Count, 0), maxWindow)
	return q
}

// filter reads what is asked for as the parameters of the list's address are read.
func (q question) filter() filter {
	parameters := map[string]string{"q": q.Text, "kind": q.Kind, "cluster": q.Cluster, "sort": q.Sort}
	return newFilter(readQuery(func(name string) string { return parameters[name] }))
}

// A window is what a message says of the rows that a page is shown.
type window struct {
	figures
	Keys *[]string `json:"keys,omitempty"` // of the rows, in their order; not there if no row is another than before
}

type figures struct {
	Number int  `json:"number"` // of the question
	First  int  `json:"first"`
	Length int  `json:"length"`          // of the list, with what has just gone
	Found  int  `json:"found"`           // objects that the filter has
	Total  int  `json:"total"`           // objects that there are
	Waits  bool `json:"waits,omitempty"` // the rows will be in another order when they may move
}

// A pane feeds a page that shows a window of the list.
type pane struct {
	hub      *hub
	question question
	filter   filter // of the question
	turned   bool   // the question is for another place than the one before, or for another list
	list     *listing
	woken    chan struct{} // has something when the page may lack something

	// Where the window is. One that begins further down stays with its first row, whatever comes and goes before that.
	first  int
	anchor *card // that row, or nil
	ends   bool  // with the list

	// What the page has.
	figures figures
	shown   []*card
	still   bool // it keeps these rows, wherever they are sorted now, and is woken by each change
	at      uint64
	sums    uint64 // the revision of the parts with sums
	sumsOf  sumsOf // what they sum up
}

func newPane(h *hub, q question) *pane {
	p := &pane{hub: h, woken: make(chan struct{}, 1)}
	p.ask(q)
	p.turned = true
	return p
}

// ask takes a question. If it is for the place where the page has the window, and for the same list, rows stay.
func (p *pane) ask(q question) {
	f := q.filter()
	f.cluster = p.hub.canonical(f.cluster)
	p.turned = p.turned || f != p.filter || q.First != p.figures.First
	p.question, p.filter = q, f
}

func (p *pane) revision() uint64 { return p.at }

func (p *pane) close() {
	p.hub.mu.Lock()
	defer p.hub.mu.Unlock()
	p.leave()
}

func (p *pane) leave() {
	if p.list != nil {
		p.list.panes = slices.DeleteFunc(p.list.panes, func(other *pane) bool { return other == p })
		p.hub.release(p.list)
	}
}

func (p *pane) wake() {
	select {
	case p.woken <- struct{}{}:
	default:
	}
}

// wakePanes has all pages of the list look for what they lack.
func (h *hub) wakePanes() {
	for _, l := range h.listings {
		for _, p := range l.panes {
			p.wake()
		}
	}
}

// spans reports whether an object is in the window, or would be.
func (p *pane) spans(c *card) bool {
	if len(p.shown) == 0 {
		return true
	}
	before := p.list.order.before
	return (p.first == 0 || !before(c, p.shown[0])) && (p.ends || !before(p.shown[len(p.shown)-1], c))
}

func (p *pane) next() (*delivery, <-chan struct{}) {
	h := p.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	select {
	case <-p.woken: // it looks now
	default:
	}
	fresh := p.list == nil
	now, cards := p.look()
	n := delivery{message: message{Type: "window", Revision: h.revision, window: &window{figures: now}}, row: (*card).rowInPlace}
	if !slices.Equal(cards, p.shown) {
		n.cards = p.lacking(cards)
	}
	if fresh || !slices.EqualFunc(cards, p.shown, sameKey) {
		n.Keys = keysOf(cards)
	}
	if h.status[0].revision > p.at {
		n.parts = append(n.parts, h.status...)
	}
	of := sumsOf{p.filter.cluster, p.filter.kind}
	if sums := h.toldSums(of); of != p.sumsOf || sums[0].revision != p.sums {
		for _, sum := range sums {
			if of != p.sumsOf || sum.revision > p.sums {
				n.parts = append(n.parts, sum)
			}
		}
		p.sumsOf, p.sums = of, sums[0].revision
	}
	p.shown, p.at = cards, h.revision
	p.still = p.question.Still
	// How many there are, and how many before the window, is told with the sums, which follow each change before long.
	if now.Number == p.figures.Number && now.Waits == p.figures.Waits && n.cards == nil && n.Keys == nil && n.parts == nil {
		return nil, p.woken
	}
	p.figures = now
	return &n, p.woken
}

// look returns what the window shows now.
func (p *pane) look() (figures, []*card) {
	q := &p.question
	still := q.Still && !p.turned
	if p.list == nil || p.list.filter != p.filter {
		l := p.hub.use(p.filter)
		p.leave()
		p.list, l.panes = l, append(l.panes, p)
	}
	if p.anchor != nil && !p.turned {
		q.First = p.list.rank(p.anchor)
	}
	length := p.list.cards.Len()
	last := max(0, length-q.Count)
	p.first, p.ends, p.anchor, p.turned = min(q.First, last), q.First >= last, nil, false
	now := figures{Number: q.Number, First: p.first, Length: length, Found: p.list.found(), Total: p.hub.total(p.filter.cluster)}
	sorted := p.list.cut(now.First, q.Count)
	if now.First > 0 && !p.ends && len(sorted) > 0 {
		p.anchor = sorted[0]
	}
	if !still {
		return now, sorted
	}
	kept := p.keep(sorted)
	now.Waits = !slices.EqualFunc(kept, sorted, sameKey)
	return now, kept
}

// keep returns the rows that the page has, as they are now, and behind them those of the sorted ones that it lacks,
// as far as there is room.
func (p *pane) keep(sorted []*card) []*card {
	kept := make([]*card, 0, len(sorted))
	there := make(map[string]bool, len(p.shown))
	for _, c := range p.shown {
		if s := p.hub.slots[c.key]; s != nil {
			c = s.card
		}
		kept, there[c.key] = append(kept, c), true
	}
	for _, c := range sorted {
		if !there[c.key] && len(kept) < p.question.Count {
			kept = append(kept, c)
		}
	}
	return kept
}

// lacking returns those cards whose rows the page does not have as they are. A window is short, and most of its cards
// stay: to compare their addresses takes less than to make a map.
func (p *pane) lacking(cards []*card) (rows []*card) {
	for _, c := range cards {
		sameRow := func(shown *card) bool { return shown.listed == c.listed } // a revision changes one object
		if !slices.Contains(p.shown, c) && !slices.ContainsFunc(p.shown, sameRow) {
			rows = append(rows, c)
		}
	}
	return rows
}

func sameKey(a, b *card) bool { return a == b || a.key == b.key }

func keysOf(cards []*card) *[]string {
	keys := make([]string, 0, len(cards))
	for _, c := range cards {
		keys = append(keys, c.key)
	}
	return &keys
}
