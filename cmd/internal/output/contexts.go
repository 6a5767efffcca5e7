package output

import (
	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/contexts"
)

// contextJSON is a line of "lockctl context ls -o json".
type contextJSON struct {
	contexts.Context
	Display string `json:"backend"` // the backend's URL, as other commands print it
	Current bool   `json:"current"` // true if "context use" selected this context
	Active  bool   `json:"active"`  // true if commands use this context in this environment
}

// WriteContexts lists contexts. current is the name that the files set, and active is the name that commands use.
func WriteContexts(env *cmdutil.Env, all []contexts.Context, current, active string) error {
	var rows []contextJSON
	for _, c := range all {
		rows = append(rows, contextJSON{c, backend.Address(c.Backend), c.Name == current, c.Name == active})
	}
	if env.JSON() || len(rows) == 0 {
		return WriteEachJSON(env, rows, func(row contextJSON) any { return row })
	}
	return table[contextJSON]{rows: rows, columns: []column[contextJSON]{
		{header: "ACTIVE", cell: func(c contextJSON) string { return map[bool]string{true: "*"}[c.Active] }},
		{header: "NAME", cell: func(c contextJSON) string { return c.Name }},
		{header: "BACKEND", cell: func(c contextJSON) string { return c.Backend }},
		{header: "CONSOLE", cell: func(c contextJSON) string { return c.Console }, hideIfEmpty: true},
		{header: "FILE", cell: func(c contextJSON) string { return c.File }},
	}}.render().Write(env.Stdout)
}
