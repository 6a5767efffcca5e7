package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/internal/termtext"
	"github.com/lockctl/lockctl/recipes"
)

func (a *app) lsCommand() *cobra.Command {
	var kinds kindsFlag
	cmd := &cobra.Command{
		Use:   "ls [PREFIX]",
		Short: "List locks and other objects",
		Long: `List the locks that are held or have waiters, and all other objects, such as groups, queues and
registers, sorted by name. With PREFIX, list only the objects whose names start with PREFIX.

Lease stores (Kubernetes, SQL databases, Redis and DynamoDB) have no wait queue, so the number of
waiters is shown as unknown.`,
		Example: `  lockctl ls
  lockctl ls jobs/ -o json
  lockctl ls --kind lock,queue`,
		Args: arguments(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.ls(cmd.Context(), recipes.Filter{Kinds: kinds, Prefix: argument(args)})
		},
	}
	kinds.add(cmd)
	return cmd
}

func (a *app) showCommand() *cobra.Command {
	var kinds kindsFlag
	cmd := &cobra.Command{
		Use:   "show NAME",
		Short: "Show a lock or another object in detail",
		Long: `Show the holders of a lock and its waiters, in queue order. For any other object with that name,
such as a group, queue or register, show its participants and stored state.

Lease stores (Kubernetes, SQL databases, Redis and DynamoDB) have no wait queue, so their waiters
cannot be shown.`,
		Example: `  lockctl show jobs/daily
  lockctl show emails --kind queue`,
		Args: arguments(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.show(cmd.Context(), args[0], kinds)
		},
	}
	kinds.add(cmd)
	return cmd
}

// kindsFlag is the flag --kind of commands that show objects. It implements the flag
// library's Value.
type kindsFlag []recipes.Kind

func (k *kindsFlag) add(cmd *cobra.Command) {
	cmd.Flags().Var(k, "kind", "filter by `KIND` (comma-separated): "+kindNames()+"; \"lock\" matches every kind of lock, including elections and jobs")
}

func kindNames() string {
	var names []string
	for _, kind := range recipes.Kinds() {
		names = append(names, string(kind))
	}
	return strings.Join(names, ", ")
}

// String is the default, as the flag library shows it.
func (k *kindsFlag) String() string { return "" }

// Type is the kind of value, as the flag library shows it.
func (k *kindsFlag) Type() string { return "KIND" }

// Set reads a value of the flag.
func (k *kindsFlag) Set(text string) error {
	for word := range strings.SplitSeq(text, ",") {
		kind := recipes.Kind(strings.TrimSpace(word))
		if !slices.Contains(recipes.Kinds(), kind) {
			return fmt.Errorf("unknown kind %q; valid kinds are %s", word, kindNames())
		}
		*k = append(*k, kind)
	}
	return nil
}

// argument is the only argument of a command, or "".
func argument(args []string) string {
	if len(args) == 0 {
		return ""
	}
	return args[0]
}

func (a *app) ls(ctx context.Context, filter recipes.Filter) (err error) {
	ctx, c, err := a.look(ctx, whileAnswering)
	if err != nil {
		return err
	}
	defer c.close(&err)
	objects, err := c.service.Objects(ctx, filter)
	if err != nil {
		return err
	}
	hinted := len(objects) == 0 && a.hintAtPrefix(filter.Prefix)
	if a.json() {
		return a.writeObjects(c.backend, c.service.Engine(), objects)
	}
	if len(objects) == 0 {
		if !hinted && isTerminal(a.Stdout) {
			a.say("no objects found")
		}
		return nil
	}
	return objectsTable(c.backend, objects, time.Now()).Write(a.Stdout)
}

func (a *app) show(ctx context.Context, name string, kinds []recipes.Kind) (err error) {
	ctx, c, err := a.look(ctx, whileAnswering)
	if err != nil {
		return err
	}
	defer c.close(&err)
	objects, err := c.service.Objects(ctx, recipes.Filter{Kinds: kinds, Name: name})
	if err != nil {
		return err
	}
	if len(objects) == 0 {
		kind := recipes.KindLock
		if len(kinds) > 0 {
			kind = kinds[0]
		}
		objects = []recipes.Object{{Kind: kind, Name: name}}
	}
	if a.json() {
		return a.writeObjects(c.backend, c.service.Engine(), objects)
	}
	now := time.Now()
	for i, o := range objects {
		if i > 0 {
			fmt.Fprintln(a.Stdout)
		}
		if err := writeObject(a.Stdout, c.backend, o, now); err != nil {
			return err
		}
	}
	return nil
}

// writeObjects writes objects in JSON, one a line.
func (a *app) writeObjects(b backend, engine string, objects []recipes.Object) error {
	for _, o := range objects {
		if err := a.writeJSON(newObjectJSON(b, engine, o)); err != nil {
			return err
		}
	}
	return nil
}

// waitersUnknown reports whether the backend is a lease store, whose waiters leave no trace that could be counted.
func (b backend) waitersUnknown() bool { return b.engine.locksOnly }

// objectsTable shows objects, one a row.
func objectsTable(b backend, objects []recipes.Object, now time.Time) termtext.Table {
	table := termtext.Table{
		Header: []string{"NAME", "KIND", "HELD FOR", "WAITING", "TOKEN", "STATE"},
		Right:  []bool{false, false, true, true, true, false},
	}
	for _, o := range objects {
		held, waiting, token := "", "", ""
		if isLock(o) && len(o.Entries) > 0 {
			held, token = age(o.HeldSince, now), statejson.Token(o.Entries[0].Token)
		}
		switch {
		case b.waitersUnknown():
			waiting = "unknown"
		case len(o.Entries) > 0 && o.Kind != recipes.KindGroup:
			waiting = fmt.Sprint(len(o.Waiters()))
		}
		table.Rows = append(table.Rows, []string{
			termtext.Escape(o.Name), termtext.Escape(string(o.Kind)), held, waiting, token, summary(o, now),
		})
	}
	return table
}

func isLock(o recipes.Object) bool { return o.Kind.Family() == recipes.KindLock }

// summary says how an object is, as it can be written on a terminal.
func summary(o recipes.Object, now time.Time) string {
	if isLock(o) && len(o.Entries) > 0 && o.Entries[0].Kind == "" {
		return "held by " + who(o.Entries[0])
	}
	return termtext.Escape(statejson.Summary(o, now))
}

// who is the owner of an entry, or what another program wrote there.
func who(e recipes.Entry) string {
	if e.Kind != "" {
		return termtext.Escape(e.Owner.String())
	}
	if len(e.Value) == 0 { // as etcdctl's
		return "another program"
	}
	return "another program: " + termtext.Clip(termtext.Escape(string(e.Value)), 40)
}

func moment(t time.Time) string {
	if t.IsZero() {
		return "unknown"
	}
	return t.UTC().Format(time.RFC3339)
}

// age is how long ago t was, in two units.
func age(t, now time.Time) string {
	if t.IsZero() {
		return "unknown"
	}
	return units(now.Sub(t))
}

// units is a duration in two units.
func units(d time.Duration) string {
	d = max(d, 0).Truncate(time.Second)
	switch {
	case d < time.Minute:
		return fmt.Sprintf("%ds", d/time.Second)
	case d < time.Hour:
		return fmt.Sprintf("%dm%02ds", d/time.Minute, d%time.Minute/time.Second)
	case d < 24*time.Hour:
		return fmt.Sprintf("%dh%02dm", d/time.Hour, d%time.Hour/time.Minute)
	}
	return fmt.Sprintf("%dd%02dh", d/(24*time.Hour), d%(24*time.Hour)/time.Hour)
}

func count(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}
