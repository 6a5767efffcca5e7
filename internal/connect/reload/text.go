package reload

import (
	"bytes"
	"encoding/binary"
	"strings"
	"unicode"
	"unicode/utf16"
)

// Decode returns the content of a text file as UTF-8 without a byte order mark. It converts UTF-16 that starts with a
// byte order mark, which Windows PowerShell writes by default.
func Decode(data []byte) []byte {
	var order binary.ByteOrder
	switch {
	case len(data)%2 == 0 && bytes.HasPrefix(data, []byte("\xFF\xFE")):
		order = binary.LittleEndian
	case len(data)%2 == 0 && bytes.HasPrefix(data, []byte("\xFE\xFF")):
		order = binary.BigEndian
	default:
		return bytes.TrimPrefix(data, []byte("\uFEFF"))
	}
	units := make([]uint16, 0, len(data)/2)
	for i := 2; i < len(data); i += 2 {
		units = append(units, order.Uint16(data[i:]))
	}
	return []byte(string(utf16.Decode(units)))
}

// Trim decodes a file's content, and removes the whitespace around it. Use it for tokens, keys and URLs.
func Trim(data []byte) string { return strings.TrimSpace(string(Decode(data))) }

// Line decodes a file's content, and removes the blank lines around it and the final line break. It keeps spaces on
// the line itself, because they can be part of a password.
func Line(data []byte) string {
	text := string(Decode(data))
	end := len(strings.TrimRightFunc(text, unicode.IsSpace))
	if i := strings.IndexAny(text[end:], "\r\n"); i >= 0 {
		text = text[:end+i]
	}
	start := len(text) - len(strings.TrimLeftFunc(text, unicode.IsSpace))
	return text[strings.LastIndexAny(text[:start], "\r\n")+1:]
}
