// Package strictjson detects and repairs JSON that encoding/json accepts but other parsers reject: invalid UTF-8, deep
// nesting and out-of-range numbers. For those parsers, one such value makes a whole listing unreadable.
package strictjson

import (
	"bytes"
	"encoding/json"
	"fmt"
	"iter"
	"strconv"
	"unicode/utf8"
)

// MaxDepth is the maximum nesting depth of arrays and objects in a value. Some parsers stop at 256 levels, and
// listings add a few levels around each value.
const MaxDepth = 200

// maxExcerpt is the number of bytes that Repair keeps of a value that is nested too deeply.
const maxExcerpt = 256

// Problem describes why other parsers might reject a JSON value, or returns "". It does not check numbers, because
// most parsers round them.
func Problem(value []byte) string {
	if !utf8.Valid(value) {
		valid, _, _ := bytes.Cut(bytes.ToValidUTF8(value, []byte{0xff}), []byte{0xff})
		return fmt.Sprintf("is not valid UTF-8 at byte %d of its JSON encoding", len(valid))
	}
	depth, deepest := 0, 0
	for _, token := range tokens(value) {
		switch token[0] {
		case '[', '{':
			depth++
			deepest = max(deepest, depth)
		case ']', '}':
			depth--
		}
	}
	if deepest > MaxDepth {
		return fmt.Sprintf("is nested %d levels deep; the maximum is %d", deepest, MaxDepth)
	}
	return ""
}

// Repair returns a JSON value in a form that any parser accepts. It replaces invalid UTF-8 with U+FFFD, anything nested
// deeper than MaxDepth with a string that contains an excerpt, and a number that overflows float64 with a string of
// its digits. A value that needs no repair is returned unchanged.
func Repair(value json.RawMessage) json.RawMessage {
	var repaired []byte // the repaired form of value[:copied]; nil until the first replacement
	copied, depth, deepStart := 0, 0, 0
	replace := func(from, to int, text string) {
		repaired = append(append(repaired, value[copied:from]...), quote(text)...)
		copied = to
	}
	for i, token := range tokens(value) {
		end := i + len(token)
		switch c := token[0]; {
		case c == '[' || c == '{':
			depth++
			if depth == MaxDepth+1 {
				deepStart = i
			}
		case c == ']' || c == '}':
			depth--
			if depth == MaxDepth {
				replace(deepStart, end, excerpt(value[deepStart:end]))
			}
		case depth > MaxDepth:
		case c == '"':
			// encoding/json also decodes an unpaired surrogate as U+FFFD.
			if !utf8.Valid(token) || bytes.Contains(bytes.ToLower(token), []byte(`\ud`)) {
				var text string
				_ = json.Unmarshal(token, &text) // cannot fail for a string token
				replace(i, end, text)
			}
		case c == '-' || '0' <= c && c <= '9':
			if _, err := strconv.ParseFloat(string(token), 64); err != nil {
				replace(i, end, string(token))
			}
		}
	}
	if repaired == nil {
		return value
	}
	return append(repaired, value[copied:]...)
}

// excerpt truncates text to at most maxExcerpt bytes at a rune boundary, and marks the cut with an ellipsis.
func excerpt(text []byte) string {
	if len(text) <= maxExcerpt {
		return string(text)
	}
	end := maxExcerpt
	for end > maxExcerpt-utf8.UTFMax && !utf8.RuneStart(text[end]) {
		end--
	}
	return string(text[:end]) + "…"
}

func quote(text string) []byte {
	var b bytes.Buffer
	encoder := json.NewEncoder(&b)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(text) // cannot fail for a string
	return bytes.TrimSuffix(b.Bytes(), []byte("\n"))
}

// tokens yields the offset and text of each bracket, string, number and literal in value.
func tokens(value []byte) iter.Seq2[int, []byte] {
	return func(yield func(int, []byte) bool) {
		for i := 0; i < len(value); {
			end := i + 1
			switch value[i] {
			case ' ', '\t', '\r', '\n', ',', ':':
				i = end
				continue
			case '[', ']', '{', '}':
			case '"':
				for end < len(value) && value[end] != '"' {
					if value[end] == '\\' {
						end++
					}
					end++
				}
				end = min(end+1, len(value))
			default:
				if n := bytes.IndexAny(value[i:], ",]} \t\r\n"); n > 0 {
					end = i + n
				} else {
					end = len(value)
				}
			}
			if !yield(i, value[i:end]) {
				return
			}
			i = end
		}
	}
}
