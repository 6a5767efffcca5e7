package stream

import (
	"encoding/json"
	"net/url"
	"slices"
	"strconv"

	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/console/internal/ui"
)

const (
	maxWindowRows = 500
	maxQueryBytes = 8 << 10 // a query with the longest search text has about 1,300 bytes
)

// A Feed tracks what one client has received.
type Feed interface {
	// Next returns what the client lacks, or nil if it is up to date, and the signals for the next change.
	Next() (*Update, ui.Signals)

	model() *live.Model
	revision() uint64
}

// A cursor is a client's position in the revisions of its pages.
type cursor struct {
	pages *ui.Pages
	at    uint64
}

func (c *cursor) model() *live.Model { return c.pages.Model }
func (c *cursor) revision() uint64   { return c.at }

// A viewFeed follows a view.
type viewFeed struct {
	cursor
	view ui.View
}

// NewViewFeed returns a feed for a client that has the given revision of a view. Revision 0 requests a snapshot.
func NewViewFeed(pages *ui.Pages, view ui.View, revision uint64) Feed {
	return &viewFeed{cursor{pages, revision}, view}
}

// Next implements [Feed].
func (f *viewFeed) Next() (*Update, ui.Signals) {
	c := f.pages.Since(f.view, f.at)
	f.at = c.Revision
	if c.Empty() {
		return nil, c.Signals
	}
	u := &Update{header: header{Type: "changes", Revision: c.Revision}, rows: c.Rows, encodeRow: f.pages.Row, parts: c.Parts}
	if c.Full {
		u.Type = "snapshot"
	}
	return u, c.Signals
}

// A panelFeed follows a panel.
type panelFeed struct {
	cursor
	panel ui.Panel
	parts []*ui.Part // what the client has
}

// NewPanelFeed returns a feed that starts with all parts of a panel's page.
func NewPanelFeed(pages *ui.Pages, panel ui.Panel) Feed {
	return &panelFeed{cursor: cursor{pages: pages}, panel: panel}
}

// Next implements [Feed].
func (f *panelFeed) Next() (*Update, ui.Signals) {
	c := f.pages.Panel(f.panel, false)
	u := &Update{header: header{Type: "changes", Revision: c.Revision}}
	for _, part := range c.Parts {
		if !slices.ContainsFunc(f.parts, part.Equal) { // most changes to the model don't affect a given panel
			u.parts = append(u.parts, part)
		}
	}
	f.at, f.parts = c.Revision, c.Parts
	if u.parts == nil {
		return nil, c.Signals
	}
	return u, c.Signals
}

// A Query is a client's request for a window of the list. A page sends one whenever the user scrolls or filters.
type Query struct {
	Number  int    `json:"number"` // repeated in the answer
	Text    string `json:"q"`
	Kind    string `json:"kind"`
	Backend string `json:"cluster"`
	Sort    string `json:"sort"`
	First   int    `json:"first"`
	Count   int    `json:"count"`
	Pinned  bool   `json:"still"` // see live.Range
}

// ParseQuery reads a client's first query from URL parameters. Malformed numbers are 0.
func ParseQuery(values url.Values) Query {
	number := func(name string) int {
		n, _ := strconv.Atoi(values.Get(name))
		return n
	}
	return Query{
		Number: number("number"), Text: values.Get("q"), Kind: values.Get("kind"), Backend: values.Get("cluster"),
		Sort: values.Get("sort"), First: number("first"), Count: number("count"), Pinned: values.Get("still") == "true",
	}.clamped()
}

func decodeQuery(data []byte) (q Query, err error) {
	err = json.Unmarshal(data, &q)
	return q.clamped(), err
}

func (q Query) clamped() Query {
	q.First, q.Count = max(q.First, 0), min(max(q.Count, 0), maxWindowRows)
	return q
}

// filter interprets the query like the URL of the list page.
func (q Query) filter() live.Filter {
	return ui.ParseListQuery(url.Values{"q": {q.Text}, "kind": {q.Kind}, "cluster": {q.Backend}, "sort": {q.Sort}}).Filter()
}

// A WindowFeed follows a window of the list.
type WindowFeed struct {
	cursor
	window *live.Window
	number int // of the latest query

	// What the client has.
	started  bool
	position position
	rows     []*live.Snapshot
	parts    []*ui.Part
}

// NewWindowFeed returns a feed for a client that has no rows yet. [Server.Serve] closes it.
func NewWindowFeed(pages *ui.Pages, q Query) *WindowFeed {
	f := &WindowFeed{cursor: cursor{pages: pages}, window: pages.Model.NewWindow()}
	f.SetQuery(q)
	return f
}

// Close releases the feed's window.
func (f *WindowFeed) Close() { f.window.Close() }

// SetQuery selects the rows for the next update.
func (f *WindowFeed) SetQuery(q Query) {
	r := live.Range{Filter: q.filter(), First: q.First, Count: q.Count, Pinned: q.Pinned}
	r.Filter.Backend = f.model().Canonical(r.Filter.Backend)
	f.window.SetRange(r, q.First != f.position.First)
	f.number = q.Number
}

// Next implements [Feed].
func (f *WindowFeed) Next() (*Update, ui.Signals) {
	c, v := f.pages.Window(f.window)
	pos := position{f.number, v.First, v.Length, v.Found, v.Total, v.Unsorted}
	u := &Update{header: header{Type: "window", Revision: c.Revision, position: &pos}, encodeRow: f.pages.LingeringRow}
	if !slices.Equal(v.Rows, f.rows) {
		u.rows = f.missingRows(v.Rows)
	}
	if !f.started || !live.SameKeys(v.Rows, f.rows) {
		keys := make([]string, 0, len(v.Rows))
		for _, s := range v.Rows {
			keys = append(keys, s.Key)
		}
		u.Keys = &keys
	}
	for _, part := range c.Parts {
		if !slices.Contains(f.parts, part) { // parts are immutable, so a changed part is a different part
			u.parts = append(u.parts, part)
		}
	}
	f.started, f.at, f.rows, f.parts = true, c.Revision, v.Rows, c.Parts
	// A change to the counts alone does not justify a message. It is sent with the summary, which follows soon.
	if pos.Number == f.position.Number && pos.Unsorted == f.position.Unsorted && u.rows == nil && u.Keys == nil && u.parts == nil {
		return nil, c.Signals
	}
	f.position = pos
	return u, c.Signals
}

// missingRows returns the rows that the client does not have in their current form. A window is short and most of its
// snapshots stay the same, so comparing pointers is faster than building a map.
func (f *WindowFeed) missingRows(rows []*live.Snapshot) (missing []*live.Snapshot) {
	for _, s := range rows {
		sameRow := func(sent *live.Snapshot) bool { return sent.RowRevision == s.RowRevision } // a revision changes one object
		if !slices.Contains(f.rows, s) && !slices.ContainsFunc(f.rows, sameRow) {
			missing = append(missing, s)
		}
	}
	return missing
}
