package output

import (
	"iter"
	"time"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/internal/format/statecsv"
	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/internal/text/termtext"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

// WriteHolds writes up to limit of the holds that q selected, or all of them if limit is 0. It reports whether there
// were any.
func WriteHolds(env *cmdutil.Env, holds iter.Seq2[record.Hold, error], q record.Query, limit int) (bool, error) {
	return writeRows(env, holds, limit, holdTable(q, time.Now()), statejson.NewHold, statecsv.Holds)
}

// WriteAuditLog is like WriteHolds, for audit entries.
func WriteAuditLog(env *cmdutil.Env, entries iter.Seq2[record.Act, error], q record.Query, limit int) (bool, error) {
	return writeRows(env, entries, limit, auditTable(q), statejson.NewAct, statecsv.Acts)
}

// writeRows writes up to limit rows in the selected output format, and reports whether there were any.
func writeRows[T, J any](env *cmdutil.Env, all iter.Seq2[T, error], limit int, t table[T], toJSON func(T) J, layout statecsv.Layout[J]) (bool, error) {
	var w statecsv.Writer
	if env.Format == cmdutil.FormatCSV {
		w = statecsv.NewWriter(env.Stdout, layout.Header...)
	}
	rows, more := 0, false
	for row, err := range all {
		if more = err == nil && limit > 0 && rows == limit; more {
			break
		}
		rows++
		switch {
		case err != nil:
		case env.Format == cmdutil.FormatJSON:
			err = WriteJSON(env, toJSON(row))
		case env.Format == cmdutil.FormatCSV:
			err = w.Write(layout.Row(toJSON(row)))
		default:
			t.rows = append(t.rows, row)
		}
		if err != nil {
			return false, err
		}
	}
	var err error
	switch env.Format {
	case cmdutil.FormatCSV:
		err = w.Flush()
	case cmdutil.FormatText:
		if len(t.rows) > 0 {
			err = t.render().Write(env.Stdout)
		}
	}
	if err == nil && more {
		env.Logf("more entries are available; use -n 0 to show all")
	}
	return rows > 0, err
}

func holdTable(q record.Query, now time.Time) table[record.Hold] {
	type columns = []column[record.Hold]
	all := columns{
		{header: "WHEN", cell: func(h record.Hold) string { return human.HoldStart(h.HoldRecord, Time) }},
		{header: "BACKEND", hideIfUniform: true, cell: func(h record.Hold) string { return termtext.Escape(h.Backend) }},
		{header: "KIND", hideIfUniform: true, cell: func(h record.Hold) string { return termtext.Escape(string(h.Kind)) }},
	}
	if q.Name == "" {
		all = append(all, columns{{header: "NAME", cell: func(h record.Hold) string { return termtext.Escape(h.Name) }}}...)
	}
	return table[record.Hold]{columns: append(all, columns{
		{header: "PART", hideIfEmpty: true, cell: func(h record.Hold) string { return clipCell(h.Part) }},
		{header: "OWNER", cell: func(h record.Hold) string { return termtext.Escape(h.Owner.String()) }},
		{header: "USER", cell: func(h record.Hold) string { return termtext.Escape(h.Owner.User) }},
		{header: "WAITED", right: true, cell: func(h record.Hold) string { return spanText(statejson.Waited(statejson.AsOf(now, h.HoldRecord))) }},
		{header: "HELD", right: true, cell: func(h record.Hold) string { return spanText(statejson.Held(statejson.AsOf(now, h.HoldRecord))) }},
		{header: "TOKEN", right: true, cell: func(h record.Hold) string { return statejson.Token(h.Token) }},
		{header: "OUTCOME", cell: func(h record.Hold) string { return termtext.Escape(human.HoldOutcome(h.HoldRecord)) }},
	}...)}
}

func auditTable(q record.Query) table[record.Act] {
	type columns = []column[record.Act]
	all := columns{
		{header: "WHEN", cell: func(a record.Act) string { return Time(a.At) }},
		{header: "BACKEND", hideIfUniform: true, cell: func(a record.Act) string { return termtext.Escape(a.Backend) }},
		{header: "ACTION", cell: func(a record.Act) string { return termtext.Escape(string(a.Do)) }},
		{header: "KIND", cell: func(a record.Act) string { return termtext.Escape(string(a.Kind)) }},
	}
	if q.Name == "" {
		all = append(all, columns{{header: "NAME", cell: func(a record.Act) string { return termtext.Escape(a.Name) }}}...)
	}
	return table[record.Act]{columns: append(all, columns{
		{header: "PART", hideIfEmpty: true, cell: func(a record.Act) string { return auditPart(a.Act) }},
		{header: "BY", cell: func(a record.Act) string { return termtext.Escape(a.By.String()) }},
		{header: "USER", cell: func(a record.Act) string { return termtext.Escape(a.By.User) }},
		{header: "CHANGE", hideIfEmpty: true, cell: func(a record.Act) string { return clipCell(human.Change(a.Act)) }},
		{header: "REASON", cell: func(a record.Act) string { return termtext.Escape(a.Reason) }},
	}...)}
}

// auditPart returns the PART cell of an audit entry. It omits a lock's part, a hold ID that means nothing to a reader.
func auditPart(a recipes.Act) string {
	if a.Kind.Family() == recipes.KindLock {
		return ""
	}
	return clipCell(a.Part)
}
