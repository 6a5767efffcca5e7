package action

import (
	"regexp"
	"strings"

	"github.com/lockctl/lockctl/internal/text/errorclass"
)

// ErrorClass replaces the variable parts of an error message with "…". See [errorclass.Of].
func ErrorClass(message string) string { return errorclass.Of(message) }

// ErrorMatches reports whether wanted is the message or its [ErrorClass]. An empty string matches all messages.
func ErrorMatches(message, wanted string) bool {
	return wanted == "" || message == wanted || strings.Contains(wanted, "…") && ErrorClass(message) == wanted
}

// classPattern returns a regular expression, for jq, that matches the errors of a class.
func classPattern(class string) string {
	parts := strings.Split(class, "…")
	for i := range parts {
		parts[i] = regexp.QuoteMeta(parts[i])
	}
	return "^" + strings.Join(parts, "[0-9A-Za-z_.-]*[0-9][0-9A-Za-z_.-]*") + "$"
}
