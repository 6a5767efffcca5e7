package monitoring

import (
	"context"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/cmd/internal/cmdline"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/help"
	"github.com/lockctl/lockctl/cmd/internal/history"
	"github.com/lockctl/lockctl/cmd/internal/output"
	"github.com/lockctl/lockctl/internal/input/parse"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

// historyOptions are the flags that history and stats share.
type historyOptions struct {
	record       string
	kinds        cmdline.KindsFlag
	user         string
	since, until string
}

func (o *historyOptions) addFlags(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringVar(&o.record, "record", "", "history source: the `URL` of a console (http://host:8700) or of a history database (sqlite:FILE or postgres://host/db)\n"+
		"(default: $"+history.EnvVar+", or the backend itself)")
	flags.StringVar(&o.since, "since", "", "start `TIME` of the period, such as 7d, 90m, yesterday, 2026-12-01 or \"2026-12-01 03:00\"")
	flags.StringVar(&o.until, "until", "", "end `TIME` of the period, in the same formats as --since; a date includes that whole day")
	flags.StringVar(&o.user, "by", "", "filter by `USER` (a login name)")
	o.kinds.AddTo(cmd)
	cmdline.AllowCSV(cmd)
}

// query builds a query from the flags. It rejects empty values, because an unset shell variable would otherwise select
// everything.
func (o *historyOptions) query(env *cmdutil.Env, cmd *cobra.Command) (q record.Query, err error) {
	for _, name := range []string{"record", "since", "until", "by"} {
		if flag := cmd.Flags().Lookup(name); flag.Changed && flag.Value.String() == "" {
			return q, cmdutil.UsageErrorf("--%s is empty", name)
		}
	}
	now := time.Now()
	q.Kinds, q.User = o.kinds, o.user
	for _, flag := range []struct {
		name, text string
		parse      cmdline.TimeParser
		time       *time.Time
	}{{"--since", o.since, parse.Time, &q.Since}, {"--until", o.until, parse.End, &q.Until}} {
		if flag.text == "" {
			continue
		}
		*flag.time, err = cmdline.ParseTimeFlag(env, flag.name, flag.text, flag.parse, now)
		if err != nil {
			return q, err
		}
	}
	if strings.EqualFold(strings.TrimSpace(o.until), "today") && (cmdutil.IsTerminal(env.Stderr) || !q.Since.Before(q.Until)) {
		env.Logf("--until today means 00:00 today; to include today, omit --until")
	}
	switch {
	case q.Since.After(now):
		return q, cmdutil.UsageErrorf("--since %s is in the future", o.since)
	case o.since != "" && parse.IsTimeOfDay(o.until) && q.Until.Sub(q.Since) > 24*time.Hour:
		return q, cmdutil.UsageErrorf("--until %s is ambiguous, because the period starts on an earlier day; add a date", o.until)
	case !q.Until.IsZero() && !q.Since.Before(q.Until):
		return q, cmdutil.UsageErrorf("--until %s must be later than --since %s", o.until, o.since)
	}
	return q, nil
}

// NewHistoryCommand returns "lockctl history".
func NewHistoryCommand(env *cmdutil.Env) *cobra.Command {
	var o historyOptions
	var prefix string
	var audit bool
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
  lockctl history --prefix jobs/ --since 2026-11-01 --until 2026-11-30 -o csv >jobs.csv`,
		Args: cmdline.NameArgs(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			q, err := o.query(env, cmd)
			q.Name, q.Prefix = cmdline.OptionalArg(args), prefix
			switch {
			case err != nil:
				return err
			case len(args) > 0 && q.Name == "": // an empty name would match every object
				return &recipes.InvalidError{Field: "name", Problem: "is empty"}
			case len(args) > 0 && cmd.Flags().Changed("prefix"):
				return cmdutil.UsageErrorf("specify either NAME or --prefix, not both")
			case limit < 0:
				return cmdutil.UsageErrorf("-n must not be negative")
			}
			return runHistory(cmd.Context(), env, o.record, q, limit, audit)
		},
	}
	o.addFlags(cmd)
	flags := cmd.Flags()
	flags.StringVar(&prefix, "prefix", "", "filter by name `PREFIX`")
	flags.BoolVar(&audit, "audit", false, "show the audit log of operator actions, such as breaking a lock")
	flags.BoolVar(&audit, "acts", false, "alias for --audit")
	flags.IntVarP(&limit, "number", "n", limit, "`N`: number of entries to show, counted from the newest; 0 shows all")
	help.MarkAdvanced(flags, "acts")
	return cmd
}

func runHistory(ctx context.Context, env *cmdutil.Env, sourceURL string, q record.Query, limit int, audit bool) (err error) {
	ctx, r, err := history.Open(ctx, env, sourceURL)
	if err != nil {
		return err
	}
	defer r.Close(&err)
	q.Backend = r.Backend
	q.Limit = limit + 1
	if limit == 0 { // the extra entry reveals whether there are more
		q.Limit = -1
	}
	entries, found := holdEntries, false
	if audit {
		entries = auditEntries
		found, err = output.WriteAuditLog(env, r.Acts(ctx, q), q, limit)
	} else {
		found, err = output.WriteHolds(env, r.Holds(ctx, q), q, limit)
	}
	if err == nil {
		explainHistory(ctx, env, r, q, entries, found)
	}
	if err == nil && audit {
		reportGaps(ctx, env, r, q)
	}
	return err
}
