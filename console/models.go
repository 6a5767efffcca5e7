package console

import (
	"cmp"
	"fmt"
	"net/url"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/a-h/templ"

	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/internal/termtext"
	"github.com/lockctl/lockctl/internal/weblink"
	"github.com/lockctl/lockctl/recipes"
)

const (
	maxShown  = 80   // characters of an untrusted text in a table
	maxTitle  = 1000 // characters of the whole of it
	maxQueue  = 200  // entries that a lock's page lists
	maxPips   = 6    // marks that picture a queue in the list
	maxSparks = 64   // finished holds that the chart shows
	maxSearch = 200  // characters that are searched for
)

// site makes the addresses of the console's pages.
type site struct{ base string }

func (s site) list() string { return s.base + "/" }

// problems is the address of the page with all problems.
func (s site) problems() string { return s.base + "/problems" }

func (s site) acknowledge() string { return s.base + "/acknowledge" }

// object is the address of an object's page, "" for one whose name is longer than any of ours: it would
// not fit into an address.
func (s site) object(backend string, o recipes.Object) string {
	if len(o.Name) > maxName {
		return ""
	}
	return s.base + "/object?" + objectQuery(backend, o)
}

// history is the address of the page with an object's past.
func (s site) history(backend string, o recipes.Object) string {
	return s.base + "/history?" + objectQuery(backend, o)
}

// showAll is what pages are asked for to have no limit.
const showAll = "show=all"

// objectQuery says which object is meant, in the addresses of its page and its stream.
func objectQuery(backend string, o recipes.Object) string {
	return "backend=" + url.QueryEscape(backend) + "&kind=" + url.QueryEscape(string(o.Kind)) + "&name=" + readable(o.Name)
}

func (s site) socket() string { return s.base + socketPath }

// query is the address of a list.
func (s site) query(l listQuery) string {
	if values := l.values(); len(values) > 0 {
		return s.list() + "?" + values.Encode()
	}
	return s.list()
}

// A listQuery is what a list was asked for.
type listQuery struct {
	text    string       // words that its objects have
	kind    recipes.Kind // "" for all
	cluster string       // the name of a backend, "" for all
	order   order
	whole   bool // without a limit
}

func readQuery(get func(string) string) listQuery {
	l := listQuery{text: readSearch(get("q")), order: readOrder(get("sort")), whole: get("show") == "all"}
	if kind := get("kind"); len(kind) <= maxKind && termtext.Escape(kind) == kind {
		l.kind = recipes.Kind(kind)
	}
	if cluster := get("cluster"); backendNameProblem(cluster) == "" {
		l.cluster = cluster
	}
	return l
}

// readSearch is what is searched for, written as objects show it, and cut if it is very long.
func readSearch(q string) string {
	words := strings.Fields(q[:min(len(q), utf8.UTFMax*maxSearch)])
	for i, word := range words {
		words[i] = termtext.Escape(word)
	}
	text := []rune(strings.Join(words, " "))
	return strings.TrimSpace(string(text[:min(len(text), maxSearch)]))
}

func (l listQuery) values() url.Values {
	values := url.Values{}
	set := func(name, value string) {
		if value != "" {
			values.Set(name, value)
		}
	}
	set("q", l.text)
	set("kind", string(l.kind))
	set("cluster", l.cluster)
	if !l.order.isDefault() {
		set("sort", l.order.String())
	}
	if l.whole {
		set("show", "all")
	}
	return values
}

// of is the query for objects of a kind.
func (l listQuery) of(kind recipes.Kind) listQuery {
	l.kind, l.whole = kind, false
	return l
}

// in is the query for the objects of a cluster.
func (l listQuery) in(cluster string) listQuery {
	l.cluster, l.whole = cluster, false
	return l
}

// by is the query in the order by a column, or in the reverse of that.
func (l listQuery) by(c column) listQuery {
	l.order = order{column: c.ID, reverse: c.ID == l.order.column && !l.order.reverse}
	return l
}

// all is the query without a limit.
func (l listQuery) all() listQuery {
	l.whole = true
	return l
}

// readable is url.QueryEscape, except that slashes, which names often have and
// queries may, stay as they are.
func readable(name string) string {
	return strings.ReplaceAll(url.QueryEscape(name), "%2F", "/")
}

// backendView is a backend as it is shown.
type backendView struct {
	Name   string
	Short  string // what tells it from the others
	Engine string
	Leases bool // a lease store, whose waiters are unknown
	State  state
	Since  time.Time
	Known  bool   // it was live once
	Error  string // with stateLost
}

type summaryModel struct {
	tally
	Longest *card // the lock that is held for longest, or nil
	Leases  bool  // a lease store is included, so the count of waiters is a lower bound
}

// A text is an untrusted text made fit to be shown: the whole of it is for the
// tooltip, if it does not fit.
type text struct {
	Shown string
	Whole string
}

func newText[T ~string | ~[]byte](raw T) text {
	whole := escape(raw, maxTitle)
	return text{Shown: clip(whole, maxShown), Whole: whole}
}

func (t text) empty() bool { return t.Shown == "" }

// ends divides a long text into what may be cut, and its end, by which names often differ: the last word or words of it, if
// they are not long. In other scripts than ours a word can't be divided anywhere, so those stay whole.
func (t text) ends() (begin, end string) {
	const least, usual, most = 5, 8, 24 // characters of the end; and in front of it there are 3
	n := len(t.Whole) - usual
	plain := strings.IndexFunc(t.Whole, func(r rune) bool { return r < ' ' || r > '~' }) < 0
	if n < usual || !plain {
		return t.Shown, ""
	}
	latest := t.Whole[:len(t.Whole)-least+1]
	if at := strings.LastIndexAny(latest, "/:. _-"); at >= max(3, len(t.Whole)-most) {
		n = at
	}
	return clip(t.Whole[:n], maxShown-len(t.Whole)+n), t.Whole[n:]
}

// ownerView says who an entry belongs to.
type ownerView struct {
	Program text
	Label   text
	User    text
	Host    text
	PID     string
	Link    text   // a page about what it does
	Href    string // the same if it can be followed
	Foreign text   // what another program wrote, instead of all others
	Other   bool   // it was another program
}

func ownerOf(e recipes.Entry) ownerView {
	if e.Kind == "" {
		return ownerView{Other: true, Foreign: newText(e.Value)}
	}
	return ownerText(e.Owner)
}

func ownerText(owner recipes.Owner) ownerView {
	o := ownerView{
		Program: newText(owner.Program), Label: newText(owner.Label), User: newText(owner.User), Host: newText(owner.Host),
	}
	if owner.Link != "" {
		o.Link = newText(owner.Link)
		if weblink.Problem(owner.Link) == "" {
			o.Href = owner.Link
		}
	}
	if owner.PID != 0 {
		o.PID = strconv.Itoa(owner.PID)
	}
	return o
}

func (o ownerView) words() []string {
	return []string{o.Program.Whole, o.Label.Whole, o.User.Whole, o.Host.Whole + ":" + o.PID, o.Foreign.Whole}
}

// rowModel is an object in the list.
type rowModel struct {
	Key     string
	Href    string
	Name    text
	Kind    kindView
	Backend backendView
	Object  objectView
	Since   time.Time // see sinceOf
	Waiters int
	Stale   bool
	Broken  string // why the object can't be shown, "" if it can

	Turn     string // changes when the lock changes hands
	Search   string // what the filter looks at; for programs that follow all rows, as SinceKey
	Holder   string // what rows are sorted by
	SinceKey string
	Gone     string // the word for what has just gone, or ""
}

func newRowModel(c *card, now time.Time) rowModel {
	o := c.object
	r := rowModel{
		Key: c.key, Href: c.hub.site.object(c.backend.Name, o), Name: newText(o.Name), Kind: newKindView(o.Kind),
		Backend: *c.backend, Object: newObjectView(c, now), Since: sinceOf(o), SinceKey: strconv.FormatInt(c.place.since, 10),
		Waiters: len(o.Waiters()), Stale: c.stale, Search: c.place.search(), Holder: c.holder(),
	}
	if isLock(o.Kind) && len(o.Entries) > 0 {
		r.Turn = cmp.Or(statejson.Token(o.Entries[0].Token), keyOf(o.Entries[0].ID))
	}
	return r
}

// newBrokenRow is the row of an object of which more than its name can't be shown.
func newBrokenRow(c *card, now time.Time, problem string) rowModel {
	c.holder() // of the whole object
	o := recipes.Object{Kind: c.object.Kind, Name: c.object.Name}
	r := newRowModel(&card{hub: c.hub, key: c.key, backend: c.backend, object: o, place: c.place, stale: c.stale}, now)
	r.Broken = problem
	return r
}

// newGoneRow is the row of an object that has just gone.
func newGoneRow(c *card) rowModel {
	r := rowModel{
		Key: c.key, Href: c.hub.site.object(c.backend.Name, c.object), Name: newText(c.object.Name), Kind: newKindView(c.object.Kind),
		Backend: *c.backend, SinceKey: strconv.FormatInt(c.place.since, 10), Gone: "no longer exists",
	}
	r.Object.Kind = c.object.Kind
	if isLock(c.object.Kind) {
		r.Gone = "free"
	}
	return r
}

// word is the state in a word.
func (r rowModel) word() string {
	if r.Gone != "" {
		return r.Gone
	}
	if r.Broken != "" {
		return "unknown"
	}
	return r.Object.word()
}

// sinceOf is since when a lock is held, or when what is stored was written; zero where
// neither is known.
func sinceOf(o recipes.Object) time.Time {
	w, _ := recipes.WrittenOf(o.State)
	switch {
	case !isLock(o.Kind):
		return w.At
	case len(o.Entries) > 0:
		return o.HeldSince
	}
	return time.Time{}
}

// class is what the row is called in the stylesheet.
func (r rowModel) class() string {
	if r.Gone != "" {
		return "gone"
	}
	return staleClass(r.Stale)
}

// frozen has the script count the ages of what is stale up to when its backend was lost.
func frozen(stale bool, b backendView) templ.Attributes {
	if !stale {
		return nil
	}
	return templ.Attributes{"data-asof": millis(b.Since)}
}

func staleClass(stale bool) string {
	if stale {
		return "stale"
	}
	return ""
}

// telling reports whether the backend's name says which engine it is.
func (b backendView) telling() bool {
	return strings.Contains(strings.ToLower(b.Name), strings.ToLower(b.Engine))
}

// A spark is one bar of the chart of finished holds, in the units of its view box.
type spark struct {
	X, Y, Height string
	Title        string
}

const sparkHeight = 32

func (m detailModel) sparks() []spark {
	recent := m.Holds.recent[max(0, len(m.Holds.recent)-maxSparks):]
	var longest time.Duration
	for _, d := range recent {
		longest = max(longest, d)
	}
	bars := make([]spark, 0, len(recent))
	for i, d := range recent {
		height := 1.0
		if longest > 0 {
			height = max(1, sparkHeight*float64(d)/float64(longest))
		}
		bars = append(bars, spark{
			X: strconv.Itoa(5 * i), Y: fmt.Sprintf("%.1f", sparkHeight-height),
			Height: fmt.Sprintf("%.1f", height), Title: span(d),
		})
	}
	return bars
}

func (m detailModel) sparkBox() string { return fmt.Sprintf("0 0 %d %d", 5*maxSparks, sparkHeight) }

func millis(t time.Time) string { return strconv.FormatInt(t.UnixMilli(), 10) }

// unknown reports whether there are backends that the picture lacks.
func unknown(backends []backendView) []backendView {
	var lacking []backendView
	for _, b := range backends {
		if b.State != stateLive {
			lacking = append(lacking, b)
		}
	}
	return lacking
}

// backendNames returns the names of the backends as a comma-separated list.
func backendNames(backends []backendView) string {
	var names []string
	for _, b := range backends {
		names = append(names, b.Name)
	}
	return strings.Join(names, ", ")
}

// word is the state for people.
func (b backendView) word() string {
	if b.State == stateLost {
		return "unreachable"
	}
	return string(b.State)
}
