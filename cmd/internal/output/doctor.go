package output

import (
	"fmt"
	"slices"
	"strings"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/internal/checkup"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/internal/text/termtext"
)

// A Finding is the result of one of doctor's checks, as JSON.
type Finding struct {
	Backend string `json:"backend"` // the backend's name or URL
	Engine  string `json:"engine"`  // the store, such as "etcd"
	checkup.Finding
	Ignored bool `json:"ignored,omitempty"` // true if "--ignore" lists the check
}

// WriteFindings prints the findings of each backend. As text, it omits ignored findings and, unless all is set, passed checks.
func WriteFindings(env *cmdutil.Env, backends [][]Finding, all bool) error {
	if env.JSON() {
		return WriteEachJSON(env, slices.Concat(backends...), func(f Finding) any { return f })
	}
	var blocks []string
	for _, findings := range backends {
		if len(findings) == 0 {
			continue
		}
		blocks = append(blocks, termtext.Escape(findings[0].Backend)+": "+SummarizeFindings(findings)+"\n")
		for _, f := range findings {
			if !f.Ignored && (all || f.Severity != checkup.OK) {
				blocks = append(blocks, findingText(f))
			}
		}
	}
	_, err := fmt.Fprint(env.Stdout, strings.Join(blocks, "\n"))
	return err
}

func findingText(f Finding) string {
	text := fmt.Sprintf("%s %s", strings.ToUpper(string(f.Severity)), f.ID)
	if f.Member != "" {
		text += " on " + termtext.Escape(f.Member)
	}
	text += "\n  " + termtext.Escape(f.Text) + "\n"
	if f.Remedy != "" {
		text += "  Remedy: " + termtext.Escape(f.Remedy) + "\n"
	}
	return text
}

// SummarizeFindings counts the findings by severity, as in "1 critical, 2 warnings, 9 ok".
func SummarizeFindings(findings []Finding) string {
	const ignored = "ignored"
	counts := map[checkup.Severity]int{}
	for _, f := range findings {
		if f.Ignored {
			f.Severity = ignored
		}
		counts[f.Severity]++
	}
	var parts []string
	for _, severity := range append(checkup.Severities(), ignored) {
		switch n := counts[severity]; {
		case n == 0:
		case severity == checkup.Warning:
			parts = append(parts, human.Count(n, "warning"))
		default:
			parts = append(parts, fmt.Sprintf("%d %s", n, severity))
		}
	}
	if len(parts) == 0 {
		return "no checks ran"
	}
	return strings.Join(parts, ", ")
}
