package monitoring

import (
	"context"
	"iter"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/history"
	"github.com/lockctl/lockctl/cmd/internal/output"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/internal/history/recordlist"
	"github.com/lockctl/lockctl/internal/text/termtext"
	"github.com/lockctl/lockctl/record"
)

// historySourceHelp is the paragraph that the help texts of history and stats share.
const historySourceHelp = `History is recorded by a console that runs with --record. To read it, set --record or LOCKCTL_RECORD to
the URL of that console or of its history database, or use a context that has the console. Without a
history source, this command uses only what the backend itself retains: recent holds on etcd, current
holds on other stores, and 30 days of audit entries on the stores that run every recipe.`

// howToRecord is appended to the notices about missing history.
const howToRecord = `to record history, run "lockctl console --record sqlite:FILE"`

// An entryType is one of the two lists in a history: holds or audit entries.
type entryType struct {
	plural string
	exist  func(context.Context, record.Source, record.Query) (bool, error) // reports whether the query matches any entry
}

var (
	holdEntries = entryType{"holds", func(ctx context.Context, s record.Source, q record.Query) (bool, error) {
		return nonEmpty(s.Holds(ctx, q))
	}}
	auditEntries = entryType{"audit entries", func(ctx context.Context, s record.Source, q record.Query) (bool, error) {
		return nonEmpty(s.Acts(ctx, q))
	}}
)

func nonEmpty[T any](all iter.Seq2[T, error]) (bool, error) {
	for _, err := range all {
		return err == nil, err
	}
	return false, nil
}

// explainHistory reports on standard error why a query found nothing, so that a missing history is not mistaken for a
// period without activity. Text output that is based on the backend alone also gets a notice, because it is incomplete.
func explainHistory(ctx context.Context, env *cmdutil.Env, r *history.Source, q record.Query, entries entryType, found bool) {
	const howToRead = howToRecord + " and set " + history.EnvVar + " to the same URL"
	backendOnly := r.Conn != nil
	leaseStore := backendOnly && !r.Conn.Backend.Supports(backend.AuditLog)
	if r.Truncated {
		env.Logf("older holds can be missing, because the backend has compacted them, or replaying them would delay its writes")
	}
	switch {
	case leaseStore && !found:
		env.Logf("no history source is configured, so this covers current holders only, and none match; %s", howToRead)
	case leaseStore && env.Format == cmdutil.FormatText:
		env.Logf("no history source is configured, so this covers current holders only; %s", howToRead)
	case backendOnly && !found:
		env.Logf("no history source is configured, and the backend itself retains no matching %s; %s", entries.plural, howToRead)
	case backendOnly && env.Format == cmdutil.FormatText:
		env.Logf("no history source is configured, so this covers only the %s that the backend itself retains; %s", entries.plural, howToRead)
	case !found:
		env.Logf("%s", entries.whyEmpty(ctx, r, q))
	}
}

// reportGaps reports on standard error where the audit log has lost entries, which the query's filters or its limit would hide.
func reportGaps(ctx context.Context, env *cmdutil.Env, r *history.Source, q record.Query) {
	gaps, err := recordlist.Gaps(ctx, r.Acts, q)
	if err != nil {
		env.Logf("cannot check the audit log for gaps: %v", err)
	}
	for _, gap := range gaps {
		env.Logf("the audit log of %s has a gap before %s: %s",
			termtext.Escape(gap.Backend), output.Time(gap.At), termtext.Escape(human.Change(gap.Act)))
	}
}

// whyEmpty explains why a query of a history source matched nothing. It probes the source without the query's filters.
// If a probe fails, for example because the user's role covers only some names, it reports only that nothing matched.
func (e entryType) whyEmpty(ctx context.Context, source record.Source, q record.Query) string {
	ctx, cancel := context.WithTimeout(ctx, backend.RequestTimeout)
	defer cancel()
	noMatch := "the history contains no matching " + e.plural
	switch found, err := e.exist(ctx, source, record.Query{Limit: 1}); {
	case err != nil:
		return noMatch
	case !found:
		return "the history contains no " + e.plural + ` at all; they are recorded while "lockctl console --record" is running`
	case q.Until.IsZero():
		return noMatch
	}
	if found, err := e.exist(ctx, source, record.Query{Until: q.Until, Limit: 1}); err != nil || found {
		return noMatch
	}
	return "the history has no " + e.plural + " as old as " + output.Time(q.Until) +
		": the period ends before recording began, or its entries were deleted by the retention limits (keep and size)"
}
