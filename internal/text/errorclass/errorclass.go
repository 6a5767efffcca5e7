// Package errorclass groups error messages that differ only in details such as an address.
package errorclass

import (
	"slices"
	"strings"
)

// Of replaces the variable parts of an error message with "…", so that similar errors are equal. The variable
// parts are the words that contain a digit, such as addresses and IDs, except for status and exit codes. Of is
// idempotent.
func Of(message string) string {
	var b strings.Builder
	previous := ""
	for rest := message; rest != ""; {
		end := strings.IndexFunc(rest, func(r rune) bool { return !inWord(r) })
		if end < 0 {
			end = len(rest)
		}
		word := rest[:end]
		switch {
		case !strings.ContainsAny(word, "0123456789"), slices.Contains(codeWords, strings.ToLower(previous)) && strings.Trim(word, "0123456789") == "":
			b.WriteString(word)
		default:
			b.WriteString("…")
		}
		if word != "" {
			previous = word
		}
		next := strings.IndexFunc(rest[end:], inWord)
		if next < 0 {
			next = len(rest) - end
		}
		b.WriteString(rest[end : end+next])
		rest = rest[end+next:]
	}
	return b.String()
}

// Matches reports whether wanted is the message or its class. An empty string matches all messages.
func Matches(message, wanted string) bool {
	return wanted == "" || message == wanted || strings.Contains(wanted, "…") && Of(message) == wanted
}

// codeWords are the words that precede a significant number.
var codeWords = []string{"code", "status", "signal", "errno", "http"}

func inWord(r rune) bool {
	return '0' <= r && r <= '9' || 'a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || r == '_' || r == '.' || r == '-'
}
