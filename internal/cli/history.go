package cli

import (
	"context"
	"iter"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/internal/when"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

// recordOptions are the flags of commands that read a record.
type recordOptions struct {
	record       recordFlag
	kinds        kindsFlag
	user         string
	since, until string
}

func (o *recordOptions) add(cmd *cobra.Command) {
	o.record.add(cmd, "history source: the `URL` of a console (http://host:8700) or of a history database (sqlite:FILE or postgres://host/db)\n"+
		"(default: $"+recordVariable+", or the backend itself)")
	flags := cmd.Flags()
	flags.StringVar(&o.since, "since", "", "start `TIME` of the period, such as 7d, 90m, yesterday, 2026-12-01 or \"2026-12-01 03:00\"")
	flags.StringVar(&o.until, "until", "", "end `TIME` of the period, in the same formats as --since")
	flags.StringVar(&o.user, "by", "", "filter by `USER` (a login name)")
	o.kinds.add(cmd)
	inCSV(cmd)
}

// query is what the flags select. An empty one, as of a variable that is not set, would select everything.
func (o *recordOptions) query(cmd *cobra.Command) (q record.Query, err error) {
	for _, name := range []string{"record", "since", "until", "by"} {
		if flag := cmd.Flags().Lookup(name); flag.Changed && flag.Value.String() == "" {
			return q, usageError("--%s is empty", name)
		}
	}
	now := time.Now()
	q.Kinds, q.User = o.kinds, o.user
	for _, flag := range []struct {
		name, text string
		time       *time.Time
	}{{"--since", o.since, &q.Since}, {"--until", o.until, &q.Until}} {
		if flag.text == "" {
			continue
		}
		if *flag.time, err = when.Parse(flag.text, now); err != nil {
			return q, usageError("%s %w", flag.name, err)
		}
	}
	switch {
	case q.Since.After(now):
		return q, usageError("--since %s is in the future", o.since)
	case !q.Until.IsZero() && !q.Since.Before(q.Until):
		return q, usageError("--until %s must be later than --since %s", o.until, o.since)
	}
	return q, nil
}

func (a *app) historyCommand() *cobra.Command {
	var o recordOptions
	var prefix string
	var acts bool
	limit := record.DefaultLimit
	cmd := &cobra.Command{
		Use:   "history [NAME]",
		Short: "Show past lock holders, or the audit log",
		Long: `Show the holds of a lock, newest first: the owner, the wait time, the hold time and the outcome.
Elections, jobs, shards and queue items have a history too. Without NAME, show the history of all
objects. With --audit, show the audit log of operator actions instead.

` + historySourceHelp + `

Output times are in UTC. --since and --until use local time unless they include a time zone.`,
		Example: `  lockctl history deploy/production --since 7d
  lockctl history --by "$USER" --audit
  lockctl history --prefix jobs/ --since yesterday --until today -o csv >jobs.csv`,
		Args: arguments(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			q, err := o.query(cmd)
			q.Name, q.Prefix = argument(args), prefix
			switch {
			case err != nil:
				return err
			case len(args) > 0 && q.Name == "": // which would be no name in particular
				return &recipes.InvalidError{Field: "name", Problem: "is empty"}
			case len(args) > 0 && cmd.Flags().Changed("prefix"):
				return usageError("specify either NAME or --prefix, not both")
			case limit < 0:
				return usageError("-n must not be negative")
			}
			return a.history(cmd.Context(), o.record, q, limit, acts)
		},
	}
	o.add(cmd)
	flags := cmd.Flags()
	flags.StringVar(&prefix, "prefix", "", "filter by name `PREFIX`")
	flags.BoolVar(&acts, "audit", false, "show the audit log of operator actions, such as breaking a lock")
	flags.BoolVar(&acts, "acts", false, "alias for --audit")
	flags.IntVarP(&limit, "number", "n", limit, "`N`: number of entries to show, counted from the newest; 0 shows all")
	rare(flags, "acts")
	return cmd
}

func (a *app) history(ctx context.Context, from recordFlag, q record.Query, limit int, acts bool) (err error) {
	ctx, r, err := a.openRecord(ctx, from)
	if err != nil {
		return err
	}
	defer r.close(&err)
	q.Backend = r.backend
	if q.Limit = limit + 1; limit == 0 { // one more than is shown, to know whether there are more
		q.Limit = -1
	}
	if acts {
		found, err := writeRows(a, r.source.Acts(ctx, q), limit, actTable(q), statejson.NewAct, actSheet)
		if err == nil {
			a.explainHistory(ctx, r, q, auditEntries, found)
		}
		return err
	}
	found, err := writeRows(a, r.source.Holds(ctx, q), limit, holdTable(q, time.Now()), statejson.NewHold, holdSheet)
	if err == nil {
		a.explainHistory(ctx, r, q, holdEntries, found)
	}
	return err
}

// writeRows writes up to limit rows in the selected output format, and reports whether there were any.
func writeRows[T, J any](a *app, all iter.Seq2[T, error], limit int, t table[T], form func(T) J, layout sheetOf[J]) (bool, error) {
	var w sheet
	if a.output == formatCSV {
		w = a.newSheet(layout.head...)
	}
	rows, more := 0, false
	for one, err := range all {
		if more = err == nil && limit > 0 && rows == limit; more {
			break
		}
		rows++
		switch {
		case err != nil:
		case a.output == formatJSON:
			err = a.writeJSON(form(one))
		case a.output == formatCSV:
			err = w.write(layout.row(form(one)))
		default:
			t.rows = append(t.rows, one)
		}
		if err != nil {
			return false, err
		}
	}
	var err error
	switch a.output {
	case formatCSV:
		err = w.flush()
	case formatText:
		err = t.write(a)
	}
	if err == nil && more {
		a.say("more entries are available; use -n 0 to show all")
	}
	return rows > 0, err
}
