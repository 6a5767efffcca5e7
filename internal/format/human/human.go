// Package human formats durations, times, counts, object summaries and untrusted text for the CLI and the console.
package human

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/lockctl/lockctl/internal/text/termtext"
)

// Common limits for [Escape] and [Clip], in characters.
const (
	Short = 80   // for a table cell
	Long  = 1000 // for a tooltip, or for text that stands alone
)

// Escape makes untrusted text safe to display and clips it to limit characters. Its cost depends on the limit, not on
// the length of the text.
func Escape[T ~string | ~[]byte](raw T, limit int) string {
	needed := utf8.UTFMax * (limit + 1) // escaping never reduces the number of characters
	return Clip(termtext.Escape(string(raw[:min(len(raw), needed)])), limit)
}

// Clip shortens text to limit characters, the last of which is an ellipsis.
func Clip(text string, limit int) string {
	if utf8.RuneCountInString(text) <= limit {
		return text
	}
	n := 0
	for i := range text {
		n++
		if n == limit {
			return text[:i] + "…"
		}
	}
	return text
}

// Capitalize converts the first letter of text, which must be ASCII, to upper case.
func Capitalize(text string) string { return strings.ToUpper(text[:1]) + text[1:] }

// Plural returns n followed by the singular or the plural form, such as "1 item" or "2 items".
func Plural(n int, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return fmt.Sprintf("%d %s", n, many)
}

// Count is like [Plural] for a noun whose plural ends in "s".
func Count(n int, noun string) string { return Plural(n, noun, noun+"s") }

// JoinWords joins one or more words as in "a, b and c".
func JoinWords(words []string, conjunction string) string {
	last := len(words) - 1
	if last == 0 {
		return words[0]
	}
	return strings.Join(words[:last], ", ") + " " + conjunction + " " + words[last]
}

// Number formats a non-negative number compactly, such as "0.3", "42" or "12.3 k".
func Number(n float64) string {
	switch {
	case n == 0:
		return "0"
	case n < 9.995:
		return strconv.FormatFloat(n, 'f', 1, 64)
	case n < 9_999.5:
		return strconv.FormatFloat(n, 'f', 0, 64)
	case n < 9_999_500:
		return strconv.FormatFloat(n/1e3, 'f', 1, 64) + " k"
	}
	return strconv.FormatFloat(n/1e6, 'f', 1, 64) + " M"
}

// MinSamplesP50 and MinSamplesP99 are the sample sizes from which these percentiles are displayed. With fewer samples,
// they would mostly reflect chance.
const (
	MinSamplesP50 = 5
	MinSamplesP99 = 100
)

// Quantile returns the q-quantile of samples by the nearest-rank method, or 0 if there are none.
func Quantile(samples []time.Duration, q float64) time.Duration {
	if len(samples) == 0 {
		return 0
	}
	sorted := slices.Sorted(slices.Values(samples))
	rank := int(math.Ceil(q * float64(len(sorted))))
	return sorted[min(max(rank, 1), len(sorted))-1]
}
