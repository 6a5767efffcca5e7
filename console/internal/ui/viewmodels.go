package ui

import (
	"cmp"
	"fmt"
	"math"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/a-h/templ"

	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/internal/human"
	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/internal/weblink"
	"github.com/lockctl/lockctl/recipes"
)

const (
	maxQueue  = 200 // entries that a lock's page lists
	maxPips   = 6   // marks that picture a queue in the list
	maxSparks = 64  // finished holds that the chart shows
)

// A safeText is an untrusted text made fit to be shown: the whole of it is for the
// tooltip, if it does not fit.
type safeText struct {
	Shown string
	Whole string
}

func newText[T ~string | ~[]byte](raw T) safeText {
	whole := human.Escape(raw, human.Long)
	return safeText{Shown: human.Clip(whole, human.Short), Whole: whole}
}

func (t safeText) empty() bool { return t.Shown == "" }

// ends divides a long text into what may be cut, and its end, by which names often differ: the last word or words of it, if
// they are not long. In other scripts than ours a word can't be divided anywhere, so those stay whole.
func (t safeText) ends() (begin, end string) {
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
	return human.Clip(t.Whole[:n], human.Short-len(t.Whole)+n), t.Whole[n:]
}

// ownerView says who an entry belongs to.
type ownerView struct {
	Program safeText
	Label   safeText
	User    safeText
	Host    safeText
	PID     string
	Link    safeText // a page about what it does
	Href    string   // the same if it can be followed
	Foreign safeText // what another program wrote, instead of all others
	Other   bool     // it was another program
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

// rowModel is an object in the list.
type rowModel struct {
	Key     string
	Href    string
	Name    safeText
	Kind    kindView
	Backend live.Backend
	Object  objectView
	Since   time.Time // see live.Since
	Waiters int
	Stale   bool
	Broken  string // why the object can't be shown, "" if it can

	Turn     string // changes when the lock changes hands
	Search   string // what the filter looks at; for programs that follow all rows, as SinceKey
	Holder   string // what rows are sorted by
	SinceKey string
	Gone     string // the word for what has just gone, or ""
}

// newRowModel returns the row of a snapshot. o is the snapshot's object, or the part of it that can be shown.
func newRowModel(site Site, s *live.Snapshot, o recipes.Object, now time.Time) rowModel {
	r := rowModel{
		Key: s.Key, Href: site.Object(s.Backend.Name, o), Name: newText(o.Name), Kind: newKindView(o.Kind),
		Backend: *s.Backend, Object: newObjectView(o, now), Since: live.Since(o), SinceKey: strconv.FormatInt(s.SinceKey(), 10),
		Waiters: len(o.Waiters()), Stale: s.Stale, Search: s.SearchText(), Holder: s.HolderKey(),
	}
	if live.IsLock(o.Kind) && len(o.Entries) > 0 {
		r.Turn = cmp.Or(statejson.Token(o.Entries[0].Token), live.EscapeKey(o.Entries[0].ID))
	}
	return r
}

// newBrokenRow returns the row of a malformed object, which shows only its name and the error message.
func newBrokenRow(site Site, s *live.Snapshot, now time.Time, message string) rowModel {
	r := newRowModel(site, s, recipes.Object{Kind: s.Object.Kind, Name: s.Object.Name}, now)
	r.Broken = message
	return r
}

// newGoneRow is the row of an object that has just gone.
func newGoneRow(site Site, s *live.Snapshot) rowModel {
	r := rowModel{
		Key: s.Key, Href: site.Object(s.Backend.Name, s.Object), Name: newText(s.Object.Name), Kind: newKindView(s.Object.Kind),
		Backend: *s.Backend, SinceKey: strconv.FormatInt(s.SinceKey(), 10), Gone: "no longer exists",
	}
	r.Object.Kind = s.Object.Kind
	if live.IsLock(s.Object.Kind) {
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

// class is what the row is called in the stylesheet.
func (r rowModel) class() string {
	if r.Gone != "" {
		return "gone"
	}
	return staleClass(r.Stale)
}

// frozen has the script count the ages of what is stale up to when its backend was lost.
func frozen(stale bool, b live.Backend) templ.Attributes {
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

// nameIncludesEngine reports whether a backend's name mentions its store.
func nameIncludesEngine(b live.Backend) bool {
	return strings.Contains(strings.ToLower(b.Name), strings.ToLower(b.Engine))
}

// A sparkBar is one bar of the chart of finished holds, in the units of its view box.
type sparkBar struct {
	X, Y, Height string
	Title        string
}

const sparkHeight = 32

func (m detailModel) sparks() []sparkBar {
	recent := m.Holds.Recent[max(0, len(m.Holds.Recent)-maxSparks):]
	var longest time.Duration
	for _, d := range recent {
		longest = max(longest, d)
	}
	bars := make([]sparkBar, 0, len(recent))
	for i, d := range recent {
		height := 1.0
		if longest > 0 {
			height = max(1, sparkHeight*float64(d)/float64(longest))
		}
		bars = append(bars, sparkBar{
			X: strconv.Itoa(5 * i), Y: fmt.Sprintf("%.1f", sparkHeight-height),
			Height: fmt.Sprintf("%.1f", height), Title: human.Duration(d),
		})
	}
	return bars
}

func (m detailModel) sparkBox() string { return fmt.Sprintf("0 0 %d %d", 5*maxSparks, sparkHeight) }

func millis(t time.Time) string { return strconv.FormatInt(t.UnixMilli(), 10) }

// backendNames returns the names of the backends as a comma-separated list.
func backendNames(backends []live.Backend) string {
	var names []string
	for _, b := range backends {
		names = append(names, b.Name)
	}
	return strings.Join(names, ", ")
}

// stateWord returns a backend's state for display.
func stateWord(b live.Backend) string {
	if b.State == live.StateLost {
		return "unreachable"
	}
	return string(b.State)
}

// hostOf is the host that a link leads to.
func hostOf(link string) string {
	u, err := url.Parse(link)
	if err != nil {
		return "link"
	}
	return human.Escape(u.Hostname(), human.Short)
}

// decimal is a number with up to two decimals.
func decimal(x float64) string { return strconv.FormatFloat(math.Round(100*x)/100, 'f', -1, 64) }

// A holdStat is a duration that says something of many.
type holdStat struct {
	name  string
	value time.Duration
}

// holdSpread returns the statistics that are meaningful for the number of recent holds.
func holdSpread(h live.Holds) []holdStat {
	longest := holdStat{"Longest", h.Quantile(1)}
	switch n := len(h.Recent); {
	case n < 2:
		return nil // it is the mean
	case n < statejson.EnoughForP50:
		return []holdStat{{"Shortest", h.Quantile(0)}, longest}
	case n < statejson.EnoughForP99:
		return []holdStat{{"p50", h.Quantile(0.50)}, longest}
	}
	return []holdStat{{"p50", h.Quantile(0.50)}, {"p99", h.Quantile(0.99)}}
}
