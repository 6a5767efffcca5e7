package ui

import (
	"strconv"
	"time"

	"github.com/a-h/templ"

	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/internal/human"
	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/internal/termtext"
	"github.com/lockctl/lockctl/recipes"
)

// detailModel is an object on its own page.
type detailModel struct {
	objectView
	Name    safeText
	Backend live.Backend
	Stale   bool
	live.Activity
	limit   int          // entries that a table has
	Queue   []entryView  // of those who take part
	Hidden  int          // others beyond those
	Items   itemsView    // of a queue, but for dead letters
	Dead    itemsView    // dead letters
	Reasons []errorGroup // why they are
	Wanted  safeText     // the only one of the reasons that is shown, or nothing
	Keys    []safeText   // of a Once
	Unnamed int          // others beyond those

	Document string // what a register has
}

// itemsView is some of the items of a queue.
type itemsView struct {
	Items  []itemView
	Unseen int // others beyond those
}

func (v *itemsView) add(item *recipes.ItemInfo, now time.Time, limit int) {
	if len(v.Items) < limit {
		v.Items = append(v.Items, newItemView(item, now))
	} else {
		v.Unseen++
	}
}

// entryView is one who takes part.
type entryView struct {
	Position int
	Key      string
	Holder   bool
	Role     string // as a word
	Shared   bool
	Owner    ownerView
	Since    time.Time // of the hold for the holder, of the waiting for others
	Session  safeText
	Token    string
	Part     safeText // the key of a Once
	Number   int      // of permits, or the priority of a candidate
	Meta     safeText // what it shows
}

// itemView is an item of a queue.
type itemView struct {
	Raw      string // the ID as it is, "" for one of another program that no form can send
	ID       safeText
	Key      string
	State    string
	Priority int
	Attempts int
	By       ownerView
	At       time.Time
	Due      time.Time
	Worker   *ownerView
	Follows  bool // Worker has the one that this one has replaced
	Dead     safeText
	Href     string // the address of its page, "" for none
}

func newDetailModel(site Site, s *live.Snapshot, now time.Time, limit int, reason string) detailModel {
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
	m.Hidden = max(0, len(entries)-limit)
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
		m.Queue = append(m.Queue, v)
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
	for _, item := range m.sortDead(dead, reason) {
		m.Dead.add(item, now, limit)
	}
	for _, v := range []itemsView{m.Items, m.Dead} {
		for i := range v.Items {
			if id := v.Items[i].Raw; id != "" {
				v.Items[i].Href = site.item(s.Backend.Name, o.Name, id)
			}
		}
	}
	keys := m.keys()
	m.Unnamed = max(0, len(keys)-limit)
	for _, key := range keys[m.Unnamed:] { // the latest
		m.Keys = append(m.Keys, newText(key))
	}
	return m
}

func newEntryView(o recipes.Object, i int, e recipes.Entry) entryView {
	v := entryView{
		Position: i + 1, Key: live.EscapeKey(e.ID), Holder: i < o.Holding, Role: roleWord(o.Role(i)), Shared: e.Shared,
		Owner: ownerOf(e), Since: e.Since, Session: newText(e.Session), Token: statejson.Token(e.Token), Part: newText(e.Part),
	}
	switch {
	case o.Kind == recipes.KindQueue:
		v.Position = i - o.Holding + 1
	case live.IsLock(o.Kind) && v.Holder:
		v.Since = o.HoldingSince[i]
	}
	if o.Kind == recipes.KindGroup {
		v.Meta = newText(termtext.Plain(e.Published, human.Long))
	}
	return v
}

// roleWord is a role for people.
func roleWord(role recipes.Role) string {
	if role == recipes.RoleWaiter {
		return "waiting"
	}
	return string(role)
}

func newItemView(item *recipes.ItemInfo, now time.Time) itemView {
	v := itemView{
		ID: newText(item.ID), Key: live.EscapeKey(item.ID), State: string(item.State(now)), Priority: item.Priority,
		Attempts: item.Attempts, By: ownerText(item.By), At: item.At, Due: item.Due, Dead: newText(item.Dead), Follows: item.Follows,
	}
	if quiet := item.WithoutError(); quiet.Dead != item.Dead && item.LastError != "" { // which says more than Dead
		v.Dead = newText(quiet.Dead + ": " + item.LastError)
	}
	if termtext.Escape(item.ID) == item.ID {
		v.Raw = item.ID
	}
	if item.Worker != nil {
		worker := ownerText(*item.Worker)
		v.Worker = &worker
	}
	return v
}

func (m detailModel) class() string { return staleClass(m.Stale) }

// all is the address of the page without a limit, from that with one.
func (m detailModel) all() templ.SafeURL {
	return templ.SafeURL("?" + objectQuery(m.Backend.Name, m.Object) + errorQuery(m.Wanted.Whole) + "&" + showAll)
}

// waiting is how many wait, listed or not.
func (m detailModel) waiting() string { return strconv.Itoa(len(m.Waiters())) }

// recordTitle heads what is known of finished holds.
func (m detailModel) recordTitle() string {
	if m.Kind == recipes.KindElection {
		return "Completed terms"
	}
	return "Completed holds"
}

// recordEmpty is the empty state below recordTitle.
func (m detailModel) recordEmpty() string {
	if m.Kind == recipes.KindElection {
		return "No completed terms yet. A term is counted if the console sees it start and end."
	}
	return "No completed holds yet. A hold is counted if the console sees it start and end."
}

// members is how many members a partition has.
func (m detailModel) members() (n int) {
	for i := range m.Entries {
		if m.Role(i) == recipes.RoleMember {
			n++
		}
	}
	return n
}

// part is what the parts of entries are, "" for nothing.
func (m detailModel) part() string {
	if m.Kind == recipes.KindOnce {
		return "Key"
	}
	return ""
}

// numbered is what the numbers of entries are, "" for nothing.
func (m detailModel) numbered() string {
	switch m.Kind {
	case recipes.KindElection:
		return "Priority"
	case recipes.KindSemaphore:
		return "Permits"
	}
	return ""
}
