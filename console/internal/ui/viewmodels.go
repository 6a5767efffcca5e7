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
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/internal/input/weblink"
	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/recipes"
)

const (
	maxTableRows = 200 // rows in each table on an object's page, unless all are requested
	maxPips      = 6   // marks that represent the waiters in a row of the list
	maxSparks    = 64  // completed holds in the sparkline
)

// A safeText is untrusted text that has been escaped and truncated for display.
type safeText struct {
	Shown string
	Full  string // a longer form, for the tooltip
}

func newText[T ~string | ~[]byte](raw T) safeText {
	full := human.Escape(raw, human.Long)
	return safeText{Shown: human.Clip(full, human.Short), Full: full}
}

func (t safeText) empty() bool { return t.Shown == "" }

// suffix returns the end of a long text, which the stylesheet repeats after the text if that is truncated, because names
// often differ only at the end. The suffix preferably starts at a separator. Non-ASCII text has none, because other
// scripts can't be broken at arbitrary positions.
func (t safeText) suffix() string {
	const shortest, usual, longest = 5, 8, 24 // lengths of the suffix; the prefix has at least 3 characters
	n := len(t.Full) - usual
	ascii := strings.IndexFunc(t.Full, func(r rune) bool { return r < ' ' || r > '~' }) < 0
	if n < usual || !ascii {
		return ""
	}
	searched := t.Full[:len(t.Full)-shortest+1]
	if at := strings.LastIndexAny(searched, "/:. _-"); at >= max(3, len(t.Full)-longest) {
		n = at
	}
	return t.Full[n:]
}

// ownerView is an owner, ready for display.
type ownerView struct {
	Program  safeText
	Label    safeText
	User     safeText
	Host     safeText
	PID      string
	Link     safeText // a page about the owner's work, such as a CI job
	Href     string   // the same URL, if it is safe to link to
	RawValue safeText // the raw value of a foreign entry
	Foreign  bool     // the entry was not created by lockctl, so only RawValue is set
}

func entryOwner(e recipes.Entry) ownerView {
	if e.Kind == "" {
		return ownerView{Foreign: true, RawValue: newText(e.Value)}
	}
	return newOwnerView(e.Owner)
}

func newOwnerView(owner recipes.Owner) ownerView {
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

// rowModel is the data of an object's row in the list.
type rowModel struct {
	Key       string
	Href      string
	Name      safeText
	Kind      kindView
	Backend   live.Backend
	Object    objectView
	Since     time.Time // see live.Since
	Waiters   int
	Stale     bool
	Flag      *live.Flag
	Malformed string // why the object can't be shown, or ""

	HoldKey   string // changes with each handoff
	Search    string // the text that the filter matches; like SinceKey, for clients that stream all rows
	HolderKey string // the sort key of the holder column
	SinceKey  string
	Gone      string // the label of an object that was just removed, or ""
}

// newRowModel returns the row of a snapshot. o is the snapshot's object, or the part of it that can be shown.
func newRowModel(site Site, s *live.Snapshot, o recipes.Object, now time.Time) rowModel {
	r := rowModel{
		Key: s.Key, Href: site.Object(s.Backend.Name, o), Name: newText(o.Name), Kind: newKindView(o.Kind),
		Backend: *s.Backend, Object: newObjectView(o, now), Since: live.Since(o), SinceKey: strconv.FormatInt(s.SinceKey(), 10),
		Waiters: len(o.Waiters()), Stale: s.Stale, Flag: s.Flag, Search: s.SearchText(), HolderKey: s.HolderKey(),
	}
	if o.Kind == recipes.KindJob { // its own state mentions a freeze only once a run is due
		r.Object.job.Frozen = cmp.Or(s.Backend.FreezeOf(o), r.Object.job.Frozen)
	}
	if live.IsLock(o.Kind) && o.Holding > 0 {
		r.HoldKey = cmp.Or(statejson.Token(o.Entries[0].Token), live.EscapeKey(o.Entries[0].ID))
	}
	return r
}

// newMalformedRow returns the row of a malformed object, which shows only its name and the error message.
func newMalformedRow(site Site, s *live.Snapshot, now time.Time, message string) rowModel {
	r := newRowModel(site, s, recipes.Object{Kind: s.Object.Kind, Name: s.Object.Name}, now)
	r.Malformed = message
	return r
}

// newGoneRow returns the row of an object that was just removed.
func newGoneRow(site Site, s *live.Snapshot) rowModel {
	r := rowModel{
		Key: s.Key, Href: site.Object(s.Backend.Name, s.Object), Name: newText(s.Object.Name), Kind: newKindView(s.Object.Kind),
		Backend: *s.Backend, SinceKey: strconv.FormatInt(s.SinceKey(), 10), Gone: "no longer exists",
	}
	r.Object.Kind = s.Object.Kind
	switch kind := s.Object.Kind; {
	case kind == recipes.KindElection:
		r.Gone = "no leader"
	case live.IsLock(kind) && kind != recipes.KindJob:
		r.Gone = "free"
	}
	return r
}

// stateWord returns the row's state for its mark and for screen readers.
func (r rowModel) stateWord() string {
	if r.Gone == "free" {
		return r.Gone
	}
	if r.Gone != "" {
		return "gone"
	}
	if r.Malformed != "" {
		return "unknown"
	}
	return r.Object.stateWord()
}

// class returns the row's CSS class.
func (r rowModel) class() string {
	if r.Gone != "" {
		return "gone"
	}
	return staleClass(r.Stale)
}

// freezeAges returns the attribute that stops a stale element's ages at the time when its backend became unreachable.
func freezeAges(stale bool, b live.Backend) templ.Attributes {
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

// A sparkBar is a bar in the sparkline of completed holds, in the units of its view box.
type sparkBar struct {
	X, Y, Height string
	Title        string
}

const sparkHeight = 32

func (m pastModel) sparks() []sparkBar {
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

func (m pastModel) sparkViewBox() string { return fmt.Sprintf("0 0 %d %d", 5*maxSparks, sparkHeight) }

func millis(t time.Time) string { return strconv.FormatInt(t.UnixMilli(), 10) }

// backendNames returns the names of the backends as a comma-separated list.
func backendNames(backends []live.Backend) string {
	var names []string
	for _, b := range backends {
		names = append(names, b.Name)
	}
	return strings.Join(names, ", ")
}

// backendStateLabel returns a backend's state for display.
func backendStateLabel(b live.Backend) string {
	switch {
	case b.Denied:
		return "denied"
	case b.State == live.StateLost:
		return "unreachable"
	}
	return string(b.State)
}

// lossPhrase completes a sentence that starts with the name of a lost backend.
func lossPhrase(b live.Backend) string {
	if b.Denied {
		return "denies the console access"
	}
	return "is unreachable"
}

// hostOf returns the host name of a URL, for use as link text.
func hostOf(link string) string {
	u, err := url.Parse(link)
	if err != nil {
		return "link"
	}
	return human.Escape(u.Hostname(), human.Short)
}

// decimal formats a number with up to two decimal places.
func decimal(x float64) string { return strconv.FormatFloat(math.Round(100*x)/100, 'f', -1, 64) }

// A holdStat is a statistic of hold durations.
type holdStat struct {
	name  string
	value time.Duration
}

// holdQuantiles returns the statistics that are meaningful for the number of recent holds.
func holdQuantiles(h live.Holds) []holdStat {
	longest := holdStat{"Longest", h.Quantile(1)}
	switch n := len(h.Recent); {
	case n < 2:
		return nil // every statistic would equal the mean
	case n < human.MinSamplesP50:
		return []holdStat{{"Shortest", h.Quantile(0)}, longest}
	case n < human.MinSamplesP99:
		return []holdStat{{"p50", h.Quantile(0.50)}, longest}
	}
	return []holdStat{{"p50", h.Quantile(0.50)}, {"p99", h.Quantile(0.99)}}
}
