package action

import "github.com/lockctl/lockctl/internal/text/errorclass"

// ErrorClass replaces the variable parts of an error message with "…". See [errorclass.Of].
func ErrorClass(message string) string { return errorclass.Of(message) }

// ErrorMatches reports whether wanted is the message or its [ErrorClass]. See [errorclass.Matches].
func ErrorMatches(message, wanted string) bool { return errorclass.Matches(message, wanted) }
