package itemsearch

import (
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/lockctl/lockctl/recipes"
)

// Terms are the words of a search. An item matches if it contains one form of each word, ignoring case.
type Terms [][]string

// delimiters are the characters that surround text that was pasted from a message or a log.
const delimiters = "\"'`<>“”„‘’‚"

// ParseTerms splits search text into words. A JSON field such as `"customer": 42` is one word.
func ParseTerms(text string) Terms {
	var terms Terms
	for word := range strings.FieldsSeq(joinFields(fold(text))) {
		terms = append(terms, wordForms(word))
	}
	return terms
}

// wordForms returns a word as typed, without its delimiters, and as a JSON field if it looks like name=value or name:value.
func wordForms(word string) []string {
	forms := []string{word}
	if bare := strings.Trim(word, delimiters); bare != "" && !strings.Contains(word, `":`) {
		forms = append(forms, bare)
	}
	if i := strings.IndexAny(word, ":="); i > 0 {
		field, value := `"`+strings.Trim(word[:i], delimiters)+`":`, strings.Trim(word[i+1:], delimiters)
		if len(word[i+1:]) == len(value)+len(`""`) { // a quoted value is complete
			value += `"`
		}
		forms = append(forms, field+value, field+`"`+value)
	}
	return slices.Compact(forms)
}

// joinFields removes the space that some JSON encoders, and an item's page, put after the name of a field.
func joinFields(text string) string { return strings.ReplaceAll(text, `": `, `":`) }

// fold removes differences in case and in the style of quotes. It preserves the number of characters, which Locate relies on.
func fold(text string) string {
	return strings.Map(func(r rune) rune {
		switch r {
		case '“', '”', '„':
			return '"'
		case '‘', '’', '‚':
			return '\''
		}
		return unicode.ToLower(unicode.ToUpper(r))
	}, text)
}

func (t Terms) match(item Item) bool {
	if len(t) == 0 {
		return true
	}
	texts := slices.Concat([]string{item.ID, item.Dead, item.LastError}, ValueTexts(item.Raw), FailureTexts(item.Failures))
	all := joinFields(fold(strings.Join(texts, "\n")))
	occurs := func(form string) bool { return strings.Contains(all, form) }
	return !slices.ContainsFunc(t, func(forms []string) bool { return !slices.ContainsFunc(forms, occurs) })
}

// Locate splits the first of the texts that contains a term around that term. If none does, match is "".
func (t Terms) Locate(texts ...string) (before, match, after string) {
	for _, text := range texts {
		text = joinFields(text)
		folded := fold(text)
		for _, word := range slices.Concat(t...) {
			if prefix, _, ok := strings.Cut(folded, word); ok {
				runes, start := []rune(text), utf8.RuneCountInString(prefix)
				end := start + utf8.RuneCountInString(word)
				return string(runes[:start]), string(runes[start:end]), string(runes[end:])
			}
		}
	}
	return "", "", ""
}

// FailureTexts returns the searched text of failed attempts.
func FailureTexts(failures []recipes.Failure) (texts []string) {
	for _, f := range failures {
		texts = append(texts, f.Error, f.Output)
	}
	return texts
}

// ValueTexts returns the searched forms of a value, the most readable first. Encoders escape characters such as "ü", "&" and
// "/", and do so twice if a string contains JSON.
func ValueTexts(value json.RawMessage) []string {
	stored := string(value)
	once := unescape(stored)
	return slices.Compact([]string{unescape(once), once, stored})
}

// unescape decodes the JSON escape sequences in text, and keeps all other backslashes.
func unescape(text string) string { return unescapeIf(text, func(rune) bool { return true }) }

// Readable decodes the escape sequences of printable characters in JSON. The result is equivalent JSON.
func Readable(text string) string {
	return unescapeIf(text, func(r rune) bool { return unicode.IsPrint(r) && r != '"' && r != '\\' && r != utf8.RuneError })
}

func unescapeIf(text string, wanted func(rune) bool) string {
	if !strings.Contains(text, `\`) {
		return text
	}
	out := make([]byte, 0, len(text))
	for {
		plain, rest, _ := strings.Cut(text, `\`)
		if rest == "" {
			return string(append(out, text...))
		}
		r, size := decodeEscape(rest)
		out, text = append(out, plain...), rest[size:]
		if wanted(r) {
			out = utf8.AppendRune(out, r)
		} else {
			out = append(append(out, '\\'), rest[:size]...)
		}
	}
}

// decodeEscape decodes the sequence at the start of text, which follows a backslash.
func decodeEscape(text string) (r rune, size int) {
	if i := strings.IndexByte(`"\/bfnrt`, text[0]); i >= 0 {
		return rune("\"\\/\b\f\n\r\t"[i]), 1
	}
	r, ok := codeUnit(text, "u")
	if !ok {
		return '\\', 0
	}
	if low, ok := codeUnit(text[len("u0000"):], `\u`); ok && utf16.IsSurrogate(r) {
		return utf16.DecodeRune(r, low), len(`u0000\u0000`)
	}
	return r, len("u0000")
}

// codeUnit parses the four hexadecimal digits that follow prefix.
func codeUnit(text, prefix string) (rune, bool) {
	digits, ok := strings.CutPrefix(text, prefix)
	if !ok || len(digits) < 4 {
		return 0, false
	}
	n, err := strconv.ParseUint(digits[:4], 16, 16)
	return rune(n), err == nil
}
