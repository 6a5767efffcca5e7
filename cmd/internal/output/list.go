package output

import (
	"fmt"
	"time"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/internal/text/termtext"
	"github.com/lockctl/lockctl/recipes"
)

// objectJSON is the JSON form of any object in ls, show and watch.
type objectJSON struct {
	Header
	Status string `json:"state"`           // "held" for a lock with holders, and "free" for a lock without
	Token  string `json:"token,omitempty"` // the fencing token of a lock's first holder; omitted on Redlock
	// Since is when the holder acquired the lock, by its own clock. It is omitted if the holder did not record that
	// time. In "watch", it is when lockctl saw the lock change hands.
	Since time.Time `json:"since,omitzero"`
	// Holders are the current holders. A shared lock or semaphore can have several, and a free lock has none.
	Holders []statejson.Entry `json:"holders"`
	// Waiters are the waiters in queue order, starting with the one that will acquire the lock next.
	Waiters []statejson.Entry `json:"waiters"`
	// Kind is the kind of a lock's first holder: "mutex", "rwmutex", "semaphore", "election", "job", or a custom kind
	// set by the holder's program. If there is no holder, or the holder is a third-party client, the kind is "semaphore"
	// or "job" if a semaphore limit or job state is stored under this name, and "lock" otherwise.
	Kind    string `json:"kind"`
	Summary string `json:"summary"` // a human-readable description of the state; the wording may change

	// WaitersUnknown is true on [lease stores](docs/reference/cli.md#lease-stores), which have no wait queue, and on a
	// database [without the tables for recipes](docs/reference/cli.md#sql-databases-and-redis). In that case, "waiters"
	// is always empty, although the lock may have waiters.
	WaitersUnknown bool `json:"waiters_unknown,omitempty"`
	statejson.State
}

func newObjectJSON(c *backend.Conn, o recipes.Object) objectJSON {
	now, o := time.Now(), election.InOrder(o)
	out := objectJSON{
		Header: NewHeader(c, o.Name), Status: statejson.Status(o), Since: statejson.Time(o.HeldSince),
		Holders: []statejson.Entry{}, Waiters: []statejson.Entry{}, Kind: string(o.Kind), Summary: human.Summary(o, now),
		State: statejson.New(o.State, now), WaitersUnknown: !c.Backend.Supports(backend.WaitQueue),
	}
	for _, e := range o.Holders() {
		out.Holders = append(out.Holders, statejson.NewEntry(e))
	}
	for _, e := range o.Waiters() {
		out.Waiters = append(out.Waiters, statejson.NewEntry(e))
	}
	if isLock(o) && len(out.Holders) > 0 {
		out.Token = out.Holders[0].Token
	}
	return out
}

// ListObjects writes objects as a table with one row each, or as JSON.
func ListObjects(env *cmdutil.Env, c *backend.Conn, objects []recipes.Object) error {
	if env.JSON() {
		for _, o := range objects {
			if note := omittedNote(o); note != "" {
				env.Logf("%s", note)
			}
		}
		return WriteEachJSON(env, objects, func(o recipes.Object) any { return newObjectJSON(c, o) })
	}
	return objectsTable(c.Backend, objects, time.Now()).Write(env.Stdout)
}

func objectsTable(b backend.Backend, objects []recipes.Object, now time.Time) termtext.Table {
	table := termtext.Table{
		Header:     []string{"NAME", "KIND", "HELD FOR", "WAITING", "TOKEN", "STATE"},
		AlignRight: []bool{false, false, true, true, true, false},
	}
	for _, o := range objects {
		held, waiting, token := "", "", ""
		if isLock(o) && o.Holding > 0 {
			held, token = Age(o.HeldSince, now), statejson.Token(o.Entries[0].Token)
		}
		switch {
		case !b.Supports(backend.WaitQueue):
			waiting = "unknown"
		case len(o.Entries) > 0 && o.Kind != recipes.KindGroup:
			waiting = fmt.Sprint(len(o.Waiters()))
		}
		state := summary(o, now)
		if o.Holding > 0 && o.Entries[len(o.Entries)-1].Frozen() != nil {
			state += "; waiters are frozen"
		}
		table.Rows = append(table.Rows, []string{
			termtext.Escape(o.Name), termtext.Escape(string(o.Kind)), held, waiting, token, state,
		})
	}
	return table
}

func isLock(o recipes.Object) bool { return o.Kind.Family() == recipes.KindLock }

// summary describes the state of an object, escaped for a terminal.
func summary(o recipes.Object, now time.Time) string {
	if isLock(o) && o.Holding > 0 && o.Entries[0].Kind == "" {
		return "held by " + Owner(o.Entries[0])
	}
	return termtext.Escape(human.Summary(o, now))
}

// Owner describes the owner of an entry, escaped for a terminal. For an entry that another program wrote, it shows the
// entry's value.
func Owner(e recipes.Entry) string {
	if e.Kind != "" {
		return termtext.Escape(e.Owner.String())
	}
	if len(e.Value) == 0 { // as written by etcdctl
		return "another program"
	}
	return "another program: " + termtext.Clip(termtext.Escape(string(e.Value)), 40)
}

// maxOwners is the number of owners that Owners names. It only counts the rest.
const maxOwners = 3

// Owners lists the owners of one or more entries: "a", "a and b" or "a, b, c and 2 others".
func Owners(entries []recipes.Entry) string {
	var names []string
	for _, e := range entries[:min(len(entries), maxOwners)] {
		names = append(names, Owner(e))
	}
	if more := len(entries) - len(names); more > 0 {
		names = append(names, human.Count(more, "other"))
	}
	return human.JoinWords(names, "and")
}
