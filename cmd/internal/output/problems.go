package output

import (
	"cmp"
	"slices"
	"time"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/internal/text/oneline"
	"github.com/lockctl/lockctl/internal/text/termtext"
	"github.com/lockctl/lockctl/problems"
)

// WriteProblems lists problems in the selected format.
func WriteProblems(env *cmdutil.Env, found []problems.Problem) error {
	if env.JSON() {
		return WriteEachJSON(env, found, func(p problems.Problem) any { return p })
	}
	if len(found) == 0 {
		return nil
	}
	several := slices.ContainsFunc(found, func(p problems.Problem) bool { return p.Backend != found[0].Backend })
	table := termtext.Table{
		Header:     []string{"SEVERITY", "RULE", "NAME", "AGE", "PROBLEM"},
		AlignRight: []bool{false, false, false, true, false},
	}
	now := time.Now()
	for _, p := range found {
		name := cmp.Or(p.Name, p.Backend)
		if several && p.Name != "" {
			name += " on " + p.Backend
		}
		age := ""
		if !p.Since.IsZero() {
			age = Age(p.Since, now)
		}
		table.Rows = append(table.Rows, []string{
			string(p.Severity), p.Rule, termtext.Escape(name), age, termtext.Escape(oneline.Text(p.Text)),
		})
	}
	return table.Write(env.Stdout)
}
