// Package storedtext defines how reasons, labels and other display text are stored, so that the CLI and the console can
// warn before text is lost.
package storedtext

import (
	"fmt"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// MaxBytes is the maximum length of stored text.
const MaxBytes = 256

// Fit escapes control characters and invalid UTF-8, and truncates the result to [MaxBytes] with an ellipsis.
func Fit(text string) (stored string, truncated bool) {
	const ellipsis = "…"
	var b []byte
	keep := 0 // the longest prefix of b that leaves room for the ellipsis
	for len(text) > 0 && len(b) <= MaxBytes {
		r, size := utf8.DecodeRuneInString(text)
		switch {
		case r == utf8.RuneError && size == 1:
			b = fmt.Appendf(b, `\x%02x`, text[0])
		case unicode.IsControl(r):
			b = append(b, strings.Trim(strconv.QuoteRune(r), "'")...)
		default:
			b = append(b, text[:size]...)
		}
		text = text[size:]
		if len(b) <= MaxBytes-len(ellipsis) {
			keep = len(b)
		}
	}
	if len(b) > MaxBytes {
		return string(b[:keep]) + ellipsis, true
	}
	return string(b), false
}
