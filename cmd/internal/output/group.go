package output

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/internal/text/termtext"
	"github.com/lockctl/lockctl/recipes"
)

// WriteMembers lists the members of a group in the selected format.
func WriteMembers(env *cmdutil.Env, header Header, members []recipes.Member) error {
	if env.JSON() {
		return WriteEachJSON(env, members, func(m recipes.Member) any { return listedMemberJSON{header, newMemberJSON(m)} })
	}
	if len(members) == 0 {
		if cmdutil.IsTerminal(env.Stdout) {
			env.Logf("group %q has no members", header.Name)
		}
		return nil
	}
	table := termtext.Table{Header: []string{"MEMBER", "USER", "SINCE", "METADATA"}, AlignRight: make([]bool, 4)}
	for _, m := range members {
		table.Rows = append(table.Rows, []string{
			termtext.Escape(m.Owner.String()), termtext.Escape(m.Owner.User), Time(m.Since), clipCell(CompactValue(m.Meta)),
		})
	}
	return table.Write(env.Stdout)
}

// memberJSON is a member of a group.
type memberJSON struct {
	ID      string          `json:"id"`             // the member's ID, which is never reused
	Session string          `json:"session"`        // the member's session
	Owner   *recipes.Owner  `json:"owner"`          // the member's process
	Since   time.Time       `json:"since,omitzero"` // when the member joined, by its own clock
	Meta    json.RawMessage `json:"meta,omitempty"` // the member's metadata
}

// listedMemberJSON is a line of "lockctl group ls -o json".
type listedMemberJSON struct {
	Header
	memberJSON
}

func newMemberJSON(m recipes.Member) memberJSON {
	owner := m.Owner
	return memberJSON{ID: m.ID, Session: m.Session, Owner: &owner, Since: statejson.Time(m.Since), Meta: m.Meta}
}

// WriteMemberChanges reports that the members of the named group changed from previous to current. If first is set,
// current is the initial list.
func WriteMemberChanges(env *cmdutil.Env, c *backend.Conn, name string, previous, current []recipes.Member, first bool) error {
	if !env.JSON() {
		return writeMemberLines(env, previous, current, first)
	}
	return WriteJSON(env, newMembersJSON(NewEvent(c, name, "members"), current))
}

// WriteGroupOutage reports in JSON that the members of the named group are unknown. It repeats the last list, because programs
// read "members" from every line.
func WriteGroupOutage(env *cmdutil.Env, c *backend.Conn, name string, last []recipes.Member, cause error) error {
	event := newMembersJSON(NewEvent(c, name, "unreachable"), last)
	event.Error = cause.Error()
	return WriteJSON(env, event)
}

func newMembersJSON(e Event, members []recipes.Member) membersJSON {
	event := membersJSON{Event: e, Members: []memberJSON{}}
	for _, m := range members {
		event.Members = append(event.Members, newMemberJSON(m))
	}
	return event
}

// membersJSON is a line of "lockctl group watch -o json".
type membersJSON struct {
	Event
	Members []memberJSON `json:"members"`         // all members, as last seen
	Error   string       `json:"error,omitempty"` // why the backend is unreachable
}

// writeMemberLines writes a line for each member that has joined, left or changed its metadata.
func writeMemberLines(env *cmdutil.Env, previous, current []recipes.Member, first bool) error {
	line := func(verb string, m recipes.Member) error {
		text := time.Now().UTC().Format(EventTimeLayout) + "  " + verb + " " + termtext.Escape(m.Owner.String())
		if m.Meta != nil {
			text += "  " + termtext.Escape(CompactValue(m.Meta))
		}
		_, err := fmt.Fprintln(env.Stdout, text)
		return err
	}
	find := func(all []recipes.Member, id string) int {
		return slices.IndexFunc(all, func(m recipes.Member) bool { return m.ID == id })
	}
	var errs []error
	for _, m := range previous {
		if find(current, m.ID) < 0 {
			errs = append(errs, line("left", m))
		}
	}
	for _, m := range current {
		switch i := find(previous, m.ID); {
		case first:
			errs = append(errs, line("member", m))
		case i < 0:
			errs = append(errs, line("joined", m))
		case string(previous[i].Meta) != string(m.Meta):
			errs = append(errs, line("changed", m))
		}
	}
	return errors.Join(errs...)
}
