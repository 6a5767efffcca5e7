package output

import (
	"iter"
	"time"

	"github.com/lockctl/lockctl/internal/cli/cmdutil"
	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/internal/termtext"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

// WriteHolds writes up to limit of the holds that q selected, or all of them if limit is 0. It reports whether there
// were any.
func WriteHolds(env *cmdutil.Env, holds iter.Seq2[record.Hold, error], q record.Query, limit int) (bool, error) {
	return writeRows(env, holds, limit, holdTable(q, time.Now()), statejson.NewHold, holdCSV)
}

// WriteAuditLog is like WriteHolds, for audit entries.
func WriteAuditLog(env *cmdutil.Env, entries iter.Seq2[record.Act, error], q record.Query, limit int) (bool, error) {
	return writeRows(env, entries, limit, auditTable(q), statejson.NewAct, auditCSV)
}

// writeRows writes up to limit rows in the selected output format, and reports whether there were any.
func writeRows[T, J any](env *cmdutil.Env, all iter.Seq2[T, error], limit int, t table[T], form func(T) J, layout csvLayout[J]) (bool, error) {
	var w csvWriter
	if env.Format == cmdutil.FormatCSV {
		w = newCSVWriter(env, layout.head...)
	}
	rows, more := 0, false
	for one, err := range all {
		if more = err == nil && limit > 0 && rows == limit; more {
			break
		}
		rows++
		switch {
		case err != nil:
		case env.Format == cmdutil.FormatJSON:
			err = WriteJSON(env, form(one))
		case env.Format == cmdutil.FormatCSV:
			err = w.write(layout.row(form(one)))
		default:
			t.rows = append(t.rows, one)
		}
		if err != nil {
			return false, err
		}
	}
	var err error
	switch env.Format {
	case cmdutil.FormatCSV:
		err = w.flush()
	case cmdutil.FormatText:
		if len(t.rows) > 0 {
			err = t.layOut().Write(env.Stdout)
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
		{head: "WHEN", cell: func(h record.Hold) string { return statejson.When(h.HoldRecord, Time) }},
		{head: "BACKEND", varies: true, cell: func(h record.Hold) string { return termtext.Escape(h.Backend) }},
		{head: "KIND", varies: true, cell: func(h record.Hold) string { return termtext.Escape(string(h.Kind)) }},
	}
	if q.Name == "" {
		all = append(all, columns{{head: "NAME", cell: func(h record.Hold) string { return termtext.Escape(h.Name) }}}...)
	}
	return table[record.Hold]{columns: append(all, columns{
		{head: "PART", sparse: true, cell: func(h record.Hold) string { return clipCell(h.Part) }},
		{head: "OWNER", cell: func(h record.Hold) string { return termtext.Escape(h.Owner.String()) }},
		{head: "USER", cell: func(h record.Hold) string { return termtext.Escape(h.Owner.User) }},
		{head: "WAITED", right: true, cell: func(h record.Hold) string { return spanText(statejson.Waited(statejson.AsOf(now, h.HoldRecord))) }},
		{head: "HELD", right: true, cell: func(h record.Hold) string { return spanText(statejson.Held(statejson.AsOf(now, h.HoldRecord))) }},
		{head: "TOKEN", right: true, cell: func(h record.Hold) string { return statejson.Token(h.Token) }},
		{head: "OUTCOME", cell: func(h record.Hold) string { return termtext.Escape(statejson.Ending(h.HoldRecord)) }},
	}...)}
}

func auditTable(q record.Query) table[record.Act] {
	type columns = []column[record.Act]
	all := columns{
		{head: "WHEN", cell: func(a record.Act) string { return Time(a.At) }},
		{head: "BACKEND", varies: true, cell: func(a record.Act) string { return termtext.Escape(a.Backend) }},
		{head: "ACTION", cell: func(a record.Act) string { return termtext.Escape(string(a.Do)) }},
		{head: "KIND", cell: func(a record.Act) string { return termtext.Escape(string(a.Kind)) }},
	}
	if q.Name == "" {
		all = append(all, columns{{head: "NAME", cell: func(a record.Act) string { return termtext.Escape(a.Name) }}}...)
	}
	return table[record.Act]{columns: append(all, columns{
		{head: "PART", sparse: true, cell: func(a record.Act) string { return partActedOn(a.Act) }},
		{head: "BY", cell: func(a record.Act) string { return termtext.Escape(a.By.String()) }},
		{head: "USER", cell: func(a record.Act) string { return termtext.Escape(a.By.User) }},
		{head: "CHANGE", sparse: true, cell: func(a record.Act) string { return clipCell(statejson.Change(a.Act)) }},
		{head: "REASON", cell: func(a record.Act) string { return termtext.Escape(a.Reason) }},
	}...)}
}

// partActedOn is the part that an act was about. Of a lock it is the ID of a hold, which tells people nothing.
func partActedOn(a recipes.Act) string {
	if a.Kind.Family() == recipes.KindLock {
		return ""
	}
	return clipCell(a.Part)
}
