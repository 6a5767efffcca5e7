package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/internal/termtext"
	"github.com/lockctl/lockctl/recipes"
)

func (a *app) groupCommand() *cobra.Command {
	return parentCommand("group", "Join a group, or list and watch its members",
		`A group tracks a set of live processes, for example for service discovery. Each member can publish
metadata, such as its address. A member that dies is removed when its session TTL expires.`,
		a.groupJoinCommand(), a.groupLsCommand(), a.groupWatchCommand())
}

func (a *app) groupJoinCommand() *cobra.Command {
	o := joinOptions{}
	cmd := &cobra.Command{
		Use:   "join NAME [flags] [-- CMD ARGS...]",
		Short: "Join a group while a command runs",
		Long: `Join a group, run a command, and leave the group when the command and its child processes have exited.
Without a command, remain a member until interrupted.

The command receives LOCKCTL_NAME, LOCKCTL_ID (the member ID), LOCKCTL_OWNER and LOCKCTL_DEADLINE in its
environment. If the membership cannot be renewed, the command and its child processes receive SIGTERM
and then SIGKILL, before the other members see this member leave.

lockctl exits with the command's exit code, 128+n if signal n killed it, or:
   64  invalid input
   69  backend unavailable
   76  the membership was lost
   77  access denied
  126  command cannot be run
  127  command not found`,
		Example: `  lockctl group join web --meta '{"address": "10.0.0.7:8080"}' -- ./serve`,
		Args:    arguments(1, 1<<10),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := o.set("group join NAME", "group", args, cmd.ArgsLenAtDash(), cmd.Flags().Changed); err != nil {
				return err
			}
			if cmd.Flags().Changed("meta") {
				var err error
				if o.shows, err = a.readValue(o.meta, o.text); err != nil {
					return err
				}
			}
			return a.join(cmd.Context(), o)
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&o.meta, "meta", "", "metadata `VALUE` to publish, as JSON or plain text; \"-\" reads standard input")
	textFlag(flags, &o.text, "the value of --meta")
	o.flags(flags, "`DURATION` after which a crashed member is removed from the group")
	return cmd
}

// joinOptions are the flags and arguments of group join.
type joinOptions struct {
	sessionOptions
	meta  string
	text  bool            // meta is no JSON
	shows json.RawMessage // what meta is
}

// join joins the group, is a member while the command runs, and leaves.
func (a *app) join(ctx context.Context, o joinOptions) (err error) {
	s, err := a.startSession(ctx, o.sessionOptions, dialOptions{allRecipes: true})
	if err != nil {
		return err
	}
	defer s.close(&err)
	group, err := s.client.Group(o.name)
	if err != nil {
		return err
	}
	var meta any // nil for none
	if o.shows != nil {
		meta = o.shows
	}
	joining, stop := cancelOnSignal(ctx, s.signals)
	m, err := inLine(joining, s, fmt.Sprintf("joining group %q", o.name), func(ctx context.Context) (*recipes.Membership, error) {
		return group.Join(ctx, meta)
	})
	stop()
	if err != nil {
		return because(joining, err)
	}
	err = interruption(joining) // a signal can come with the membership
	if err == nil {
		err = s.belong(ctx, m, o)
	}
	return s.giveUp(err, releaseTimeout, m.Leave, fmt.Sprintf("left group %q", o.name))
}

// belong runs the command, or waits for a signal, while it is a member.
func (s *session) belong(ctx context.Context, m *recipes.Membership, o joinOptions) error {
	l := lease{Lease: m, what: fmt.Sprintf("group %q", o.name), env: []string{"LOCKCTL_NAME=" + o.name, "LOCKCTL_ID=" + m.ID()}}
	if len(s.command) > 0 {
		s.detail("joined %s as %s", l.what, m.ID())
		_, err := s.run(l)
		return err
	}
	event := membershipJSON{Event: "joined", Time: time.Now().UTC(), namedJSON: newNamed(s.backend, s.client, o.name), ID: m.ID()}
	if s.json() {
		joined, owner := event, s.client.Owner()
		joined.Owner, joined.Meta, joined.Deadline = &owner, o.shows, m.Deadline().UTC()
		if err := s.writeJSON(joined); err != nil {
			return err
		}
	} else {
		s.say("joined %s as %s; remaining a member until interrupted", l.what, m.ID())
	}
	lost := s.waitForSignal(ctx, l)
	if lost == nil {
		return nil
	}
	event.Event, event.Time, event.Error = "lost", time.Now().UTC(), lost.Error()
	return cmp.Or(s.writeIfJSON(event), l.lost(lost, ""))
}

// membershipJSON is what group join writes without a command.
type membershipJSON struct {
	Event string    `json:"event"` // "joined" or "lost"
	Time  time.Time `json:"time"`
	namedJSON
	ID       string          `json:"id"`
	Owner    *recipes.Owner  `json:"owner,omitempty"`
	Meta     json.RawMessage `json:"meta,omitempty"`
	Deadline time.Time       `json:"deadline,omitzero"`
	Error    string          `json:"error,omitempty"`
}

func (a *app) groupLsCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "ls NAME",
		Short:   "List the members of a group",
		Long:    `List the members of a group in the order in which they joined.`,
		Example: `  lockctl group ls web -o json | jq -r .meta.address`,
		Args:    arguments(1, 1),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			ctx, c, err := a.connect(cmd.Context(), whileAnswering)
			if err != nil {
				return err
			}
			defer c.close(&err)
			group, err := c.client.Group(args[0])
			if err != nil {
				return err
			}
			members, err := group.Members(ctx)
			if err != nil {
				return err
			}
			return a.writeMembers(newNamed(c.backend, c.client, args[0]), members)
		},
	}
}

func (a *app) writeMembers(named namedJSON, members []recipes.Member) error {
	if a.json() {
		for _, m := range members {
			if err := a.writeJSON(listedMemberJSON{named, newMemberJSON(m)}); err != nil {
				return err
			}
		}
		return nil
	}
	if len(members) == 0 {
		if isTerminal(a.Stdout) {
			a.say("group %q has no members", named.Name)
		}
		return nil
	}
	table := termtext.Table{Header: []string{"MEMBER", "USER", "SINCE", "METADATA"}, Right: make([]bool, 4)}
	for _, m := range members {
		table.Rows = append(table.Rows, []string{
			termtext.Escape(m.Owner.String()), termtext.Escape(m.Owner.User), moment(m.Since), cell(briefValue(m.Meta)),
		})
	}
	return table.Write(a.Stdout)
}

// memberJSON is a member of a group.
type memberJSON struct {
	ID      string          `json:"id"`
	Session string          `json:"session"`
	Owner   *recipes.Owner  `json:"owner"`
	Since   time.Time       `json:"since,omitzero"`
	Meta    json.RawMessage `json:"meta,omitempty"`
}

// listedMemberJSON is what group ls writes.
type listedMemberJSON struct {
	namedJSON
	memberJSON
}

func newMemberJSON(m recipes.Member) memberJSON {
	owner := m.Owner
	return memberJSON{ID: m.ID, Session: m.Session, Owner: &owner, Since: statejson.Time(m.Since), Meta: m.Meta}
}

func (a *app) groupWatchCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "watch NAME",
		Short: "Watch a group for membership changes",
		Long: `List the members of a group, then report joins, departures and metadata changes until interrupted. With
-o json, each change is printed as an object that contains the full member list.

While the backend is unreachable, nothing is printed. Changes are reported after it reconnects.`,
		Example: `  lockctl group watch web -o json | jq -c '[.members[].meta.address]'`,
		Args:    arguments(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return untilInterrupted(a.watchGroup(cmd.Context(), args[0]))
		},
	}
}

func (a *app) watchGroup(ctx context.Context, name string) (err error) {
	ctx, c, err := a.connect(ctx, untilSignal)
	if err != nil {
		return err
	}
	defer c.close(&err)
	group, err := c.client.Group(name)
	if err != nil {
		return err
	}
	var last []recipes.Member
	first := true
	for members, err := range group.Watch(ctx) {
		switch {
		case err != nil:
		case a.json():
			event := membersJSON{Event: "members", Time: time.Now().UTC(), namedJSON: newNamed(c.backend, c.client, name), Members: []memberJSON{}}
			for _, m := range members {
				event.Members = append(event.Members, newMemberJSON(m))
			}
			err = a.writeJSON(event)
		default:
			err = a.writeMoves(last, members, first)
		}
		if err != nil {
			return err
		}
		last, first = members, false
	}
	return nil
}

// membersJSON is a line of group watch.
type membersJSON struct {
	Event string    `json:"event"` // "members"
	Time  time.Time `json:"time"`
	namedJSON
	Members []memberJSON `json:"members"`
}

// writeMoves writes a line for each member that is not as it was.
func (a *app) writeMoves(last, now []recipes.Member, first bool) error {
	line := func(verb string, m recipes.Member) error {
		text := time.Now().UTC().Format(lineTime) + "  " + verb + " " + termtext.Escape(m.Owner.String())
		if m.Meta != nil {
			text += "  " + termtext.Escape(briefValue(m.Meta))
		}
		_, err := fmt.Fprintln(a.Stdout, text)
		return err
	}
	find := func(all []recipes.Member, id string) int {
		return slices.IndexFunc(all, func(m recipes.Member) bool { return m.ID == id })
	}
	var errs []error
	for _, m := range last {
		if find(now, m.ID) < 0 {
			errs = append(errs, line("left", m))
		}
	}
	for _, m := range now {
		switch i := find(last, m.ID); {
		case first:
			errs = append(errs, line("member", m))
		case i < 0:
			errs = append(errs, line("joined", m))
		case string(last[i].Meta) != string(m.Meta):
			errs = append(errs, line("changed", m))
		}
	}
	return errors.Join(errs...)
}
