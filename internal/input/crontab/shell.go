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

// refuseDifferences adds an error if the current line's command would do something else than under cron.
func (p *parser) refuseDifferences(command string) {
	if strings.Contains(command, `\\`) {
		p.Errorf(p.line, `Debian's and Ubuntu's cron reduce \\ to \, but others do not; `+
			`if the line comes from Debian or Ubuntu, write one backslash, and otherwise move the command to a script`)
	}
	operators := literal().ReplaceAllString(command, "_")
	if rest := background().FindString(operators); rest != "" && !waits().MatchString(rest) && !detaches().MatchString(operators) {
		p.Errorf(p.line, "unlike in cron, a command that & starts in the background would block later runs until it exits, "+
			"and stop with lockctl; remove the &, quote it if it is part of a URL, or start a daemon with setsid")
	}
}
