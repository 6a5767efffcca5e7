// Package strictjson has what encoding/json lets pass and other readers of JSON don't: bytes that are not
// UTF-8, many levels, and numbers of any size. A list with one such value can't be read at all by them.
package strictjson

import (
	"bytes"
	"encoding/json"
	"fmt"
	"iter"
	"strconv"
	"unicode/utf8"
)

// MaxDepth is how many levels of arrays and objects a value may have. Some readers stop at 256, and lists
// put a few around.
const MaxDepth = 200

// maxExcerpt is how much is shown of what is nested too deeply, in bytes.
const maxExcerpt = 256

// Problem says why others may not read a value, which is JSON, or "". Numbers are none: most readers round
// them.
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

// Repair returns a value, which is JSON, in a form that every reader takes. Bytes that are not UTF-8 become
// U+FFFD; what is nested more than MaxDepth levels deep becomes a string with the beginning of its text; and a
// number that no float64 can hold one with its digits. A value without such things is returned as it is.
func Repair(value json.RawMessage) json.RawMessage {
	var repaired []byte // value[:done], once something was replaced
	done, depth, deep := 0, 0, 0
	replace := func(from, to int, text string) {
		repaired = append(append(repaired, value[done:from]...), quote(text)...)
		done = to
	}
	for i, token := range tokens(value) {
		end := i + len(token)
		switch c := token[0]; {
		case c == '[' || c == '{':
			if depth++; depth == MaxDepth+1 {
				deep = i
			}
		case c == ']' || c == '}':
			if depth--; depth == MaxDepth {
				replace(deep, end, excerpt(value[deep:end]))
			}
		case depth > MaxDepth:
		case c == '"':
			// An escape of half a character is read by encoding/json as U+FFFD too.
			if !utf8.Valid(token) || bytes.Contains(bytes.ToLower(token), []byte(`\ud`)) {
				var text string
				_ = json.Unmarshal(token, &text) // which is a string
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
	return append(repaired, value[done:]...)
}

// excerpt is the beginning of a text.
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
	_ = encoder.Encode(text) // a text always encodes
	return bytes.TrimSuffix(b.Bytes(), []byte("\n"))
}

// tokens yields where each bracket, string, number and word begins, and its text.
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
