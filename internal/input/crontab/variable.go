package crontab

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/lockctl/lockctl/internal/text/lazyregexp"
)

var (
	assignment = lazyregexp.New(`^([A-Za-z_][\w.-]*|"[^"'=]+"|'[^"'=]+')[ \t]*=[ \t]*(.*?)[ \t]*$`)
	expansion  = lazyregexp.New(`\$[{(A-Z]|(^|:)~/`)
	inlineJob  = lazyregexp.New(`^[^\d*\s]\S*\s+([\d*]\S*\s+){5}\S`)
)

// setVariable sets a variable for the lines that follow. Messages omit values that may be secret.
func (p *parser) setVariable(name, value string) error {
	switch {
	case strings.IndexAny(value, `"'`) == 0:
		inner, rest, closed := strings.Cut(value[1:], value[:1])
		if !closed || rest != "" {
			return fmt.Errorf("the quoted value of %s must end with the closing quote, without escapes or a comment", name)
		}
		value = inner
	case inlineJob().MatchString(value):
		return fmt.Errorf("put %s on its own line above the job, or quote its value", name)
	case strings.Contains(value, " #"):
		p.Warnf(p.line, "as in cron, the comment is part of the value of %s; move it to its own line", name)
	}
	switch {
	case name == "LOGNAME":
		p.Warnf(p.line, "LOGNAME is ignored, as in cron")
		return nil
	case value == "":
	case name == "CRON_TZ":
		if _, err := time.LoadLocation(value); err != nil || value == "Local" {
			return fmt.Errorf("CRON_TZ must be a time zone such as Europe/Berlin, not %q", value)
		}
		p.unusedZone = p.line
	case name == "MAILTO":
		return errors.New(`MAILTO is not supported, because lockctl sends no mail; remove it, and alert on "lockctl problems" instead`)
	case name == "RANDOM_DELAY" && value != "0":
		p.Warnf(p.line, "RANDOM_DELAY is ignored; to spread jobs, use a range such as 0~30 as the minute")
	case name == "CRON_WITHIN":
		return errors.New(`CRON_WITHIN is not supported; replace it with a comment such as "# lockctl: grace=5m" above each job`)
	case name == "LOCKCTL_BACKEND", name == "LOCKCTL_CONTEXT":
		p.Warnf(p.line, "%s applies only to the commands; it does not select the backend that stores the jobs", name)
	case expansion().MatchString(value):
		p.Warnf(p.line, "as in cron, $ and ~ are not expanded in the value of %s", name)
	}
	p.env.set(p.line, name, value)
	return nil
}
