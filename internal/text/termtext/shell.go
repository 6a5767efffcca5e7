package termtext

import (
	"strings"
	"unicode"
)

// ShellQuote quotes text as one shell word. For non-printable characters, it uses the $'…' syntax of bash and zsh.
func ShellQuote(text string) string {
	switch {
	case IsShellSafe(text):
		return text
	case Escape(text) != text:
		return "$'" + Escape(strings.NewReplacer(`\`, `\\`, "'", `\'`).Replace(text)) + "'"
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}

// IsShellSafe reports whether text is safe to use unquoted in any shell.
func IsShellSafe(text string) bool {
	// zsh expands "=ls" to a path, and fish expands "%self" to a process ID.
	return text != "" && !strings.ContainsAny(text[:1], "=%") && Escape(text) == text && !strings.ContainsFunc(text, needsQuoting)
}

func needsQuoting(r rune) bool {
	return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("/._-:@%+=,", r)
}
