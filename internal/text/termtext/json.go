package termtext

import (
	"encoding/json"
	"strings"
	"unicode/utf8"
)

// IndentJSON indents JSON like json.Indent with two spaces, but returns at most limit bytes and reads only as much
// input as it needs. The limit matters because the indentation of a deeply nested value grows quadratically.
func IndentJSON(data json.RawMessage, limit int) []byte {
	var out []byte
	depth := 0
	newline := func() {
		out = append(out, '\n')
		for range min(2*depth, limit-len(out)) {
			out = append(out, ' ')
		}
	}
	var quoted, escaped, opened bool // inside a string; after a backslash in a string; after an opening bracket
	for _, c := range data {
		if len(out) >= limit {
			break
		}
		if quoted {
			out = append(out, c)
			quoted = escaped || c != '"'
			escaped = !escaped && c == '\\'
			continue
		}
		closes := c == ']' || c == '}'
		switch {
		case c == ' ' || c == '\t' || c == '\r' || c == '\n':
			continue
		case opened && !closes:
			depth++
			newline()
		case closes && !opened:
			depth = max(depth-1, 0)
			newline()
		}
		out = append(out, c)
		opened = c == '[' || c == '{'
		switch c {
		case '"':
			quoted = true
		case ',':
			newline()
		case ':':
			out = append(out, ' ')
		}
	}
	return out[:min(len(out), limit)]
}

// DisplayJSON formats compact JSON for display. It unquotes a string, returns "" for null, and leaves other values as they
// are. It truncates a long value without reading all of it, but keeps more than limit characters, so that the caller
// can detect the truncation.
func DisplayJSON(data json.RawMessage, limit int) string {
	switch {
	case string(data) == "null":
		return ""
	case len(data) == 0 || data[0] != '"':
		return string(data[:min(len(data), utf8.UTFMax*(limit+1))])
	}
	prefix := stringPrefix(data, limit+1)
	var s string
	if json.Unmarshal(prefix, &s) != nil { // invalid JSON
		return string(prefix)
	}
	return s
}

// stringPrefix truncates a JSON string after limit characters and restores its closing quote.
func stringPrefix(data []byte, limit int) []byte {
	const escapeLen = len(`\u0000`)
	end := 1
	for n := 0; n < limit && end < len(data) && end < 2*escapeLen*limit && data[end] != '"'; {
		escape := data[end:min(len(data), end+escapeLen)]
		switch {
		case escape[0] != '\\':
			_, size := utf8.DecodeRune(data[end:])
			end += size
			n++
		case len(escape) == escapeLen && escape[1] == 'u':
			end += escapeLen
			// Count a surrogate pair as one character.
			if high := escape[2]|0x20 == 'd' && strings.IndexByte("89abAB", escape[3]) >= 0; !high {
				n++
			}
		default:
			end += len(`\n`)
			n++
		}
	}
	end = min(end, len(data))
	return append(data[:end:end], '"')
}
