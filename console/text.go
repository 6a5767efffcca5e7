package console

import (
	"fmt"
	"math"
	"net/url"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/lockctl/lockctl/internal/termtext"
)

// escape makes a text that another process wrote fit to be shown, in up to limit characters. It looks
// at no more of the text than it needs.
func escape[T ~string | ~[]byte](raw T, limit int) string {
	most := utf8.UTFMax * (limit + 1) // each character has up to so many bytes, and becomes one at the least
	return clip(termtext.Escape(string(raw[:min(len(raw), most)])), limit)
}

// clip cuts a text to limit characters, the last one being an ellipsis.
func clip(text string, limit int) string {
	if utf8.RuneCountInString(text) <= limit {
		return text
	}
	n := 0
	for i := range text {
		if n++; n == limit {
			return text[:i] + "…"
		}
	}
	return text
}

// shortNames are what tells backends apart: the first word of the name, and if others
// begin with the same one, the rest from where it differs from theirs.
func shortNames(backends []Backend) []string {
	var short []string
	for i, b := range backends {
		first, rest, _ := strings.Cut(b.Name, " ")
		common, alone := rest, true
		for j, other := range backends {
			word, theirs, _ := strings.Cut(other.Name, " ")
			if i == j || word != first {
				continue
			}
			alone = false
			for !strings.HasPrefix(theirs, common) {
				common = common[:len(common)-1]
			}
		}
		switch cut := strings.LastIndexAny(common, ".:/ ") + 1; {
		case alone:
			short = append(short, first)
		case cut > 0:
			short = append(short, first+" …"+rest[cut:])
		default:
			short = append(short, b.Name)
		}
	}
	return short
}

// stamp is a moment in UTC for people, to the second. Pages replace it by an age.
func stamp(t time.Time) string {
	if t.IsZero() {
		return "unknown"
	}
	return t.UTC().Format("2 Jan 15:04:05")
}

// span is a duration for people, with three digits or two units.
func span(d time.Duration) string {
	d = max(d, 0)
	switch {
	case d < time.Second:
		return digits(float64(d)/float64(time.Millisecond)) + " ms"
	case d < time.Minute:
		return digits(d.Seconds()) + " s"
	case d < time.Hour:
		return fmt.Sprintf("%dm %02ds", d/time.Minute, d%time.Minute/time.Second)
	case d < 24*time.Hour:
		return fmt.Sprintf("%dh %02dm", d/time.Hour, d%time.Hour/time.Minute)
	}
	return fmt.Sprintf("%dd %02dh", d/(24*time.Hour), d%(24*time.Hour)/time.Hour)
}

func digits(x float64) string {
	decimals := 0
	switch {
	case x < 10:
		decimals = 2
	case x < 100:
		decimals = 1
	}
	scale := math.Pow(10, float64(decimals))
	return fmt.Sprintf("%.*f", decimals, math.Floor(x*scale)/scale)
}

// hostOf is the host that a link leads to.
func hostOf(link string) string {
	u, err := url.Parse(link)
	if err != nil {
		return "link"
	}
	return escape(u.Hostname(), maxShown)
}

// objects is how many objects, "1 object" or "2 objects".
func objects(n int) string { return plural(n, "object", "objects") }

// plural returns n followed by the singular or the plural form.
func plural(n int, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return fmt.Sprintf("%d %s", n, many)
}

// decimal is a number with up to two decimals.
func decimal(x float64) string { return strconv.FormatFloat(math.Round(100*x)/100, 'f', -1, 64) }

// capital is a word with its first letter, an ASCII one, in upper case.
func capital(word string) string { return strings.ToUpper(word[:1]) + word[1:] }
