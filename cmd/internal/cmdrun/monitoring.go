package cmdrun

import (
	"errors"
	"fmt"
	"strings"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/explain"
	"github.com/lockctl/lockctl/internal/text/oneline"
	"github.com/lockctl/lockctl/internal/text/termtext"
)

// MonitoringResult returns the error that determines the exit code of problems and doctor. A critical result takes
// precedence over a failed check, which takes precedence over warnings.
func MonitoringResult(critical, warning bool, failure error) error {
	switch {
	case critical:
		return cmdutil.WithCode(cmdutil.ExitCritical, failure)
	case failure != nil:
		return failure
	case warning:
		return &cmdutil.ExitError{Code: cmdutil.ExitWarning}
	}
	return nil
}

// WriteNagios prints a summary, which includes any failure, and then the details. It converts the result of
// MonitoringResult to a Nagios plugin exit code.
func WriteNagios(env *cmdutil.Env, result error, summary string, failure error, details []string) error {
	state, code := "OK", cmdutil.ExitOK
	var e *cmdutil.ExitError
	switch {
	case result == nil:
	case errors.As(result, &e) && e.Code == cmdutil.ExitCritical:
		state, code = "CRITICAL", cmdutil.ExitCritical
	case errors.As(result, &e) && e.Code == cmdutil.ExitWarning:
		state, code = "WARNING", cmdutil.ExitWarning
	default:
		state, code = "UNKNOWN", cmdutil.ExitUnknown
	}
	if failure != nil {
		summary += "; " + explain.Message(failure)
	}
	for _, line := range append([]string{"LOCKCTL " + state + " - " + summary}, details...) {
		line = strings.ReplaceAll(termtext.Escape(oneline.Text(line)), "|", "/") // Nagios treats text after "|" as performance data
		if _, err := fmt.Fprintln(env.Stdout, line); err != nil {
			return err
		}
	}
	if code == cmdutil.ExitOK {
		return nil
	}
	return &cmdutil.ExitError{Code: code}
}
