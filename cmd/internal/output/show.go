package output

import (
	"fmt"
	"io"
	"slices"
	"strconv"
	"time"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/internal/input/parse"
	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/internal/text/termtext"
	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/recipes"
)

// ShowObjects writes objects in detail, as text or as JSON. The text names those of the freezes that cover an object.
func ShowObjects(env *cmdutil.Env, c *backend.Conn, objects []recipes.Object, freezes []recipes.Freeze) error {
	if env.JSON() {
		return ListObjects(env, c, objects)
	}
	now := time.Now()
	for i, o := range objects {
		if i > 0 {
			fmt.Fprintln(env.Stdout)
		}
		if err := writeObject(env.Stdout, c.Backend, o, now); err != nil {
			return err
		}
		if note := omittedNote(o); note != "" {
			fmt.Fprintf(env.Stdout, "\n%s\n", note)
		}
		for _, f := range freezes {
			inTitle := len(o.Entries) > 0 && o.Entries[0].Frozen() != nil && o.Entries[0].Frozen().Equal(f)
			if f.CoversObject(o) && !inTitle {
				fmt.Fprintf(env.Stdout, "\n%s\n", termtext.Escape(o.Name+" is "+lockFreezeText(f, o, now)))
			}
		}
	}
	return nil
}

// writeObject writes an object and its participants, in a layout that depends on its kind.
func writeObject(w io.Writer, b backend.Backend, o recipes.Object, now time.Time) error {
	o = election.InOrder(o)
	if _, err := fmt.Fprintln(w, title(b, o, now)); err != nil {
		return err
	}
	var tables []termtext.Table
	switch s := o.State.(type) {
	case recipes.QueueState:
		tables = []termtext.Table{itemsTable(s, now), entriesTable(o, o.Waiters())}
	case recipes.OnceState:
		tables = []termtext.Table{entriesTable(o, o.Entries)}
		if s.Retention == 0 { // otherwise the list is incomplete
			tables = append(tables, keysTable(s))
		}
	case recipes.LimiterState:
		if limiter, err := ratelimit.StateOf(o); err == nil {
			tables = []termtext.Table{processesTable(limiter), rejectedKeysTable(limiter, false), rejectedKeysTable(limiter, true)}
		}
	default:
		tables = []termtext.Table{entriesTable(o, o.Entries)}
	}
	if err := writeTables(w, tables...); err != nil {
		return err
	}
	if s, ok := o.State.(recipes.RegisterState); ok && s.Value != nil {
		_, err := fmt.Fprintf(w, "\n%s\n", termtext.Escape(string(s.Value)))
		return err
	}
	return nil
}

// title summarizes an object in a few lines.
func title(b backend.Backend, o recipes.Object, now time.Time) string {
	name := termtext.Escape(o.Name)
	if isLock(o) {
		return lockTitle(b, name, o, now)
	}
	if o.Gone() {
		return fmt.Sprintf("%s: no such %s", name, o.Kind)
	}
	text := fmt.Sprintf("%s (%s): ", name, o.Kind)
	switch s := o.State.(type) {
	case recipes.RegisterState:
		return text + fmt.Sprintf("version %d, written %s", s.Version, writtenText(s.Written))
	case recipes.LatchState:
		return text + summary(o, now) + ", last counted down " + writtenText(s.Written)
	case recipes.BarrierState:
		return text + "set " + writtenText(s.Written)
	}
	text += summary(o, now)
	if n := len(o.Waiters()); n > 0 {
		text += ", " + strconv.Itoa(n) + " waiting"
	}
	if s, _ := o.State.(recipes.QueueState); s.Paused(now) {
		text += "\npaused at " + Time(s.Pause.At)
		for _, worker := range s.Pause.IgnoredBy {
			text += "\n" + PauseIgnored(worker)
		}
	}
	return text
}

func lockTitle(b backend.Backend, name string, o recipes.Object, now time.Time) string {
	text := name + " is free"
	switch {
	case len(o.Entries) == 0:
	case o.Entries[0].Frozen() != nil:
		text = fmt.Sprintf("%s is %s; %s", name, termtext.Escape(FreezeText(*o.Entries[0].Frozen(), o.Name, now)), human.Count(len(o.Entries), "waiter"))
	case o.Kind == recipes.KindElection:
		return electionTitle(b, name, o)
	case o.Holding == 0: // a handoff from a lease client, or a transaction that still guards the lock
		text += ", " + human.Count(len(o.Waiters()), "waiter")
	case o.Entries[0].IsDetachedWaiter():
		text = fmt.Sprintf("%s is about to be acquired, %s", name, human.Count(len(o.Waiters()), "other waiter"))
	case !b.Supports(backend.WaitQueue):
		text = name + " is held, waiters unknown (this backend has no wait queue)"
	default:
		text = fmt.Sprintf("%s is held, %s", name, human.Count(len(o.Waiters()), "waiter"))
	}
	if o.Holding > 0 && o.Entries[0].IsEnding() {
		return text + "\nbroken or being released, held at most " + UntilText(o.Entries[0].Expires(), now, "its TTL ends")
	}
	if o.Holding > 0 && o.Entries[0].IsDetached() {
		return text + "\ndetached, " + UntilText(o.Entries[0].Expires(), now, "")
	}
	if _, ok := o.State.(recipes.SemaphoreState); ok {
		return text + "\n" + summary(o, now)
	}
	if o.Kind == recipes.KindJob {
		if s, err := job.StateOf(o); err == nil && s.Schedule != "" {
			text += "\nschedule " + termtext.Escape(s.Schedule)
		}
		return text + "\n" + summary(o, now)
	}
	return text
}

// electionTitle describes an election that has at least one candidate.
func electionTitle(b backend.Backend, name string, o recipes.Object) string {
	leader, ok := election.LeaderOf(o)
	if !ok {
		return fmt.Sprintf("%s has no leader, %s", name, human.Count(len(o.Entries), "candidate"))
	}
	others := human.Count(len(o.Entries)-1, "other candidate")
	if !b.Supports(backend.WaitQueue) {
		others = "other candidates unknown (this backend has no wait queue)"
	}
	return fmt.Sprintf("%s has a leader, %s\nterm %d since %s, value \"%s\"",
		name, others, leader.Term, Time(leader.Since), termtext.Escape(leader.Value))
}

// writtenText describes the author and time of a write.
func writtenText(w recipes.Written) string {
	return fmt.Sprintf("by %s at %s", termtext.Escape(w.By.String()), Time(w.At))
}

// An entryRow is an entry with its index in the object's Entries.
type entryRow struct {
	recipes.Entry
	index int
}

// entriesTable lists entries, which must be a suffix of o.Entries.
func entriesTable(o recipes.Object, entries []recipes.Entry) termtext.Table {
	t := table[entryRow]{columns: entryColumns(o)}
	first := len(o.Entries) - len(entries)
	for i, e := range entries {
		t.rows = append(t.rows, entryRow{e, first + i})
	}
	return t.render()
}

// entryColumns returns the columns that are relevant for the entries of o.
func entryColumns(o recipes.Object) (columns []column[entryRow]) {
	const left, right = false, true
	add := func(header string, alignRight bool, cell func(entryRow) string) {
		columns = append(columns, column[entryRow]{header: header, right: alignRight, cell: cell})
	}
	add("ROLE", left, func(e entryRow) string { return role(o, e.index, e.Entry) })
	switch o.Kind {
	case recipes.KindElection:
		candidates := election.Candidates(o)
		add("PRIORITY", right, func(e entryRow) string { return strconv.Itoa(candidates[e.index].Priority) })
	case recipes.KindSemaphore:
		add("PERMITS", right, func(e entryRow) string { return strconv.Itoa(e.Permits) })
	case recipes.KindOnce:
		add("KEY", left, func(e entryRow) string { return clipCell(e.Part) })
	case recipes.KindPartition:
		add("SHARD", right, func(e entryRow) string { return clipCell(e.Part) })
	}
	add("OWNER", left, func(e entryRow) string { return Owner(e.Entry) })
	add("USER", left, func(e entryRow) string { return termtext.Escape(e.Owner.User) })
	add("SINCE", left, func(e entryRow) string {
		if e.index < len(o.HoldingSince) { // a lock's holder
			return Time(o.HoldingSince[e.index])
		}
		return Time(e.Since)
	})
	if isLock(o) {
		add("TOKEN", right, func(e entryRow) string { return statejson.Token(e.Token) })
	}
	if slices.ContainsFunc(o.Entries, func(e recipes.Entry) bool { return e.TTL != 0 }) {
		add("TTL", right, func(e entryRow) string {
			if e.TTL == 0 {
				return "" // a fixed TTL is not stored
			}
			return parse.FormatDuration(e.TTL)
		})
	}
	if slices.ContainsFunc(o.Entries, func(e recipes.Entry) bool { return e.Build() != 0 }) {
		add("BUILD", right, func(e entryRow) string {
			if e.Build() == 0 {
				return ""
			}
			return strconv.FormatUint(e.Build(), 10)
		})
	}
	if slices.ContainsFunc(o.Entries, func(e recipes.Entry) bool { return e.HoldID() != "" }) {
		add("ID", left, func(e entryRow) string { return clipCell(e.HoldID()) })
	}
	add("SESSION", left, func(e entryRow) string { return termtext.Escape(e.Session) })
	if slices.ContainsFunc(o.Entries, func(e recipes.Entry) bool { return e.Owner.Link != "" }) {
		add("LINK", left, func(e entryRow) string { return termtext.Escape(e.Owner.Link) })
	}
	if o.Kind == recipes.KindGroup {
		add("METADATA", left, func(e entryRow) string { return clipCell(string(e.Published)) })
	}
	return columns
}

// role names the role of an entry: "holder", or "waiter 2" for the second waiter.
func role(o recipes.Object, i int, e recipes.Entry) string {
	if o.Kind == recipes.KindElection {
		return electionRole(o, i)
	}
	if i >= o.Holding {
		if o.Kind == recipes.KindOnce || o.Kind == recipes.KindPartition {
			return "waiter"
		}
		return fmt.Sprintf("waiter %d", i-o.Holding+1)
	}
	switch o.Role(i) {
	case recipes.RoleMember:
		return "member"
	case recipes.RoleOwner:
		return "owner"
	case recipes.RoleInside:
		return "entered"
	case recipes.RoleWorker:
		return "worker"
	}
	if e.Shared {
		return "shared holder"
	}
	return "holder"
}

// electionRole names the role of an election's entry: "leader", or "candidate 2" for the second other candidate.
func electionRole(o recipes.Object, i int) string {
	if _, led := election.LeaderOf(o); !led {
		i++
	}
	if i == 0 {
		return "leader"
	}
	return fmt.Sprintf("candidate %d", i)
}

// keysTable lists the keys whose results are recorded.
func keysTable(s recipes.OnceState) termtext.Table {
	table := termtext.Table{Header: []string{"RECORDED KEY"}, AlignRight: []bool{false}}
	for _, key := range s.Keys {
		table.Rows = append(table.Rows, []string{clipCell(key)})
	}
	return table
}
