package crontab

import (
	"strings"

	"github.com/lockctl/lockctl/internal/text/lazyregexp"
)

var (
	// literal matches the parts of a command in which the shell finds no operators: escapes, quoted text and a comment.
	literal = lazyregexp.New(`\\.|'[^']*'|"(?:\\.|[^"\\])*"|[ \t]#.*`)
	// background matches the operator & and what follows it, but not &&, |& or a redirection such as 2>&1.
	background = lazyregexp.New(`[^&<>|]&(?:$|[^&>].*)`)
	waits      = lazyregexp.New(`\bwait\b`)
	detaches   = lazyregexp.New(`\bsetsid\b`)
)

// warnAboutDifferences warns if the current line's command does something else than under cron.
func (p *parser) warnAboutDifferences(command string) {
	if strings.Contains(command, `\\`) {
		p.Warnf(p.line, `the shell receives \\ unchanged, but Debian's and Ubuntu's cron reduce it to \; `+
			`if the line comes from there, write one backslash, and otherwise move the command to a script`)
	}
	operators := literal().ReplaceAllString(command, "_")
	if rest := background().FindString(operators); rest != "" && !waits().MatchString(rest) && !detaches().MatchString(operators) {
		p.Warnf(p.line, "unlike in cron, a command that & starts in the background is part of the run: it blocks later runs until it exits, "+
			"and stops with lockctl; remove the &, or start a daemon with setsid")
	}
}
