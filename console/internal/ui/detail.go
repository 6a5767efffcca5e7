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
	MoreEntries int       // entries beyond the limit
	Items       itemsView // a queue's items, except for dead letters
	Dead        itemsView
	ErrorGroups []errorGroup // of the dead letters
	ErrorFilter safeText     // if set, only the dead letters with this error are shown
	Keys        []safeText   // the latest keys of a Once
	MoreKeys    int          // keys beyond the limit

	Document string // a register's formatted value
}

// itemsView is a table of work queue items.
type itemsView struct {
	Items   []itemView
	More    int // items beyond the limit
	Omitted int // further items that the console has not read, because the queue is large
}

func (v *itemsView) add(item *recipes.ItemInfo, now time.Time, limit int) {
	if len(v.Items) < limit {
		v.Items = append(v.Items, newItemView(item, now))
	} else {
		v.More++
	}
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

// itemView is a work queue item, ready for display.
type itemView struct {
	RawID      string // the unescaped ID; "" if it contains characters that a form can't submit
	ID         safeText
	Key        string
	State      string
	Priority   int
	Attempts   int
	By         ownerView
	At         time.Time
	Due        time.Time
	Worker     *ownerView
	Follows    bool // Worker has claimed the previous version of the item
	DeadReason safeText
	Href       string // the URL of the item's page, or ""
}

func newDetailModel(site Site, s *live.Snapshot, now time.Time, limit int, errorClass string) detailModel {
	o := s.Object
	m := detailModel{
		objectView: newObjectView(o, now), Name: newText(o.Name), Backend: *s.Backend, Stale: s.Stale, Activity: s.Activity,
		limit: limit,
	}
	entries := o.Entries
	first := 0
	if o.Kind == recipes.KindQueue { // workers are shown beside their items
		first = o.Holding
		entries = o.Waiters()
	}
	m.MoreEntries = max(0, len(entries)-limit)
	entries = entries[:min(limit, len(entries))]
	candidates := election.Candidates(recipes.Object{Entries: entries})
	for i, e := range entries {
		v := newEntryView(o, first+i, e)
		switch o.Kind {
		case recipes.KindElection:
			v.Number = candidates[i].Priority
			if v.Role = "candidate"; candidates[i].Leads {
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
	var dead []*recipes.ItemInfo
	for _, item := range m.items() {
		if item.State(now) == recipes.ItemDead {
			dead = append(dead, item)
		} else {
			m.Items.add(item, now, limit)
		}
	}
	for _, item := range m.groupDeadLetters(dead, errorClass) {
		m.Dead.add(item, now, limit)
	}
	m.Dead.Omitted = m.backlog().Omitted[recipes.ItemDead]
	m.Items.Omitted = m.backlog().Total() - len(m.items()) - m.Dead.Omitted
	for _, v := range []itemsView{m.Items, m.Dead} {
		for i := range v.Items {
			if id := v.Items[i].RawID; id != "" {
				v.Items[i].Href = site.item(s.Backend.Name, o.Name, id)
			}
		}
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
	switch {
	case o.Kind == recipes.KindQueue:
		v.Position = i - o.Holding + 1
	case live.IsLock(o.Kind) && v.Holder:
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

func newItemView(item *recipes.ItemInfo, now time.Time) itemView {
	v := itemView{
		ID: newText(item.ID), Key: live.EscapeKey(item.ID), State: string(item.State(now)), Priority: item.Priority,
		Attempts: item.Attempts, By: newOwnerView(item.By), At: item.At, Due: item.Due, DeadReason: newText(item.Dead), Follows: item.Follows,
	}
	// Prefer LastError, which has more detail than the error in Dead.
	if redacted := item.WithoutError(); redacted.Dead != item.Dead && item.LastError != "" {
		v.DeadReason = newText(redacted.Dead + ": " + item.LastError)
	}
	if termtext.Escape(item.ID) == item.ID {
		v.RawID = item.ID
	}
	if item.Worker != nil {
		worker := newOwnerView(*item.Worker)
		v.Worker = &worker
	}
	return v
}

func (m detailModel) class() string { return staleClass(m.Stale) }

// showAllURL returns the relative URL of the same page without truncated tables.
func (m detailModel) showAllURL() templ.SafeURL {
	return templ.SafeURL("?" + objectQuery(m.Backend.Name, m.Object) + errorQuery(m.ErrorFilter.Full) + "&" + showAll)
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
