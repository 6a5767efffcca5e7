package driver

import (
	"fmt"
	"strings"
)

// MaxName is the maximum length of a name in bytes, including the name of a part.
const MaxName = 512

var errTooLong = fmt.Errorf("path element decodes to a name longer than %d bytes", MaxName)

const upperhex = "0123456789ABCDEF"

// Escape encodes a name as a single path element that is valid in every store. Letters, digits and "-_.~:@+,="
// are unchanged, and every other byte becomes %XX. If a name consists only of dots, the first dot is escaped.
// Escape preserves prefixes: if p is a prefix of name and is not all dots, Escape(p) is a prefix of Escape(name).
func Escape(name string) string {
	var b strings.Builder
	b.Grow(len(name))
	dots := strings.Trim(name, ".") == ""
	for i := range len(name) {
		c := name[i]
		if !isUnreserved(c) || dots && i == 0 {
			b.Write([]byte{'%', upperhex[c>>4], upperhex[c&15]})
			continue
		}
		b.WriteByte(c)
	}
	return b.String()
}

// Unescape is the inverse of [Escape]. It rejects any element that Escape would not produce, so that each name
// has exactly one encoding. It also rejects names longer than [MaxName].
func Unescape(element string) (string, error) {
	if len(element) > 3*MaxName {
		return "", errTooLong
	}
	var b strings.Builder
	b.Grow(len(element))
	for i := 0; i < len(element); i++ {
		c := element[i]
		if c != '%' {
			b.WriteByte(c)
			continue
		}
		if i+2 >= len(element) {
			return "", fmt.Errorf("path element %q ends with an incomplete escape sequence", element)
		}
		hi, lo := strings.IndexByte(upperhex, element[i+1]), strings.IndexByte(upperhex, element[i+2])
		if hi < 0 || lo < 0 {
			return "", fmt.Errorf("path element %q has an invalid escape sequence", element)
		}
		b.WriteByte(byte(hi<<4 | lo))
		i += 2
	}
	name := b.String()
	if len(name) > MaxName {
		return "", errTooLong
	}
	if name == "" || Escape(name) != element {
		return "", fmt.Errorf("path element %q is not an escaped name", element)
	}
	return name, nil
}

func isUnreserved(c byte) bool {
	switch {
	case 'a' <= c && c <= 'z', 'A' <= c && c <= 'Z', '0' <= c && c <= '9':
		return true
	}
	return strings.IndexByte("-_.~:@+,=", c) >= 0
}
