package ui

import (
	"strconv"
	"time"

	"github.com/a-h/templ"

	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/internal/text/termtext"
	"github.com/lockctl/lockctl/recipes"
)

// detailModel is the data of the body of an object's page.
type detailModel struct {
	objectView
	Name    safeText
	Backend live.Backend
	Stale   bool
	live.Activity
	limit       int // the maximum number of rows in each table
	EntryRows   []entryView
	MoreEntries int        // entries beyond the limit
	Keys        []safeText // the latest keys of a Once
	MoreKeys    int        // keys beyond the limit

	Document string // a register's formatted value
}

// entryView is a row in the table of holders, waiters or members.
type entryView struct {
	Position int
	Key      string
	Holder   bool
	Role     string
	Shared   bool
	Owner    ownerView
	Since    time.Time // when a lock's holder acquired it; otherwise, when the entry was created
	Expires  time.Time // of a detached hold
	Build    uint64
	HoldID   safeText
	Session  safeText
	Token    string
	Part     safeText // the key of a Once
	Number   int      // a semaphore entry's permits, or a candidate's priority
	Metadata safeText // a group member's metadata
}

func newDetailModel(s *live.Snapshot, now time.Time, limit int) detailModel {
	o := s.Object
	m := detailModel{
		objectView: newObjectView(o, now), Name: newText(o.Name), Backend: *s.Backend, Stale: s.Stale, Activity: s.Activity,
		limit: limit,
	}
	if o.Kind == recipes.KindQueue { // see queueModel
		return m
	}
	entries := o.Entries
	m.MoreEntries = max(0, len(entries)-limit)
	entries = entries[:min(limit, len(entries))]
	candidates := election.Candidates(recipes.Object{Entries: entries})
	for i, e := range entries {
		v := newEntryView(o, i, e)
		switch o.Kind {
		case recipes.KindElection:
			v.Number = candidates[i].Priority
			v.Role = "candidate"
			if candidates[i].Leads {
				v.Role = "leader"
			}
		case recipes.KindSemaphore:
			v.Number = e.Permits
		}
		m.EntryRows = append(m.EntryRows, v)
	}
	if o.Kind == recipes.KindRegister {
		m.Document = m.document()
	}
	keys := m.keys()
	m.MoreKeys = max(0, len(keys)-limit)
	for _, key := range keys[m.MoreKeys:] {
		m.Keys = append(m.Keys, newText(key))
	}
	return m
}

func newEntryView(o recipes.Object, i int, e recipes.Entry) entryView {
	v := entryView{
		Position: i + 1, Key: live.EscapeKey(e.ID), Holder: i < o.Holding, Role: roleLabel(o.Role(i)), Shared: e.Shared,
		Owner: entryOwner(e), Since: e.Since, Session: newText(e.Session), Token: statejson.Token(e.Token), Part: newText(e.Part),
		Expires: e.Expires(), Build: e.Build(), HoldID: newText(e.HoldID()),
	}
	if live.IsLock(o.Kind) && v.Holder {
		v.Since = o.HoldingSince[i]
	}
	if o.Kind == recipes.KindGroup {
		v.Metadata = newText(termtext.DisplayJSON(e.Published, human.Long))
	}
	return v
}

func roleLabel(role recipes.Role) string {
	if role == recipes.RoleWaiter {
		return "waiting"
	}
	return string(role)
}

func (m detailModel) class() string { return staleClass(m.Stale) }

// showAllURL returns the relative URL of the same page without truncated tables.
func (m detailModel) showAllURL() templ.SafeURL {
	return templ.SafeURL("?" + objectQuery(m.Backend.Name, m.Object) + "&" + showAll)
}

// waiterCount returns the number of waiters, including those beyond the limit.
func (m detailModel) waiterCount() string { return strconv.Itoa(len(m.Waiters())) }

// memberCount returns the number of a partition's members.
func (m detailModel) memberCount() (n int) {
	for i := range m.Entries {
		if m.Role(i) == recipes.RoleMember {
			n++
		}
	}
	return n
}

// partColumn returns the header of the column for entryView.Part, or "" if the kind has no such column.
func (m detailModel) partColumn() string {
	if m.Kind == recipes.KindOnce {
		return "Key"
	}
	return ""
}

// numberColumn returns the header of the column for entryView.Number, or "" if the kind has no such column.
func (m detailModel) numberColumn() string {
	switch m.Kind {
	case recipes.KindElection:
		return "Priority"
	case recipes.KindSemaphore:
		return "Permits"
	}
	return ""
}
