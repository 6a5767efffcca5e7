// Package weblink validates the URLs that programs publish as links, both before storing and before displaying them.
package weblink

import (
	"net/url"
	"strings"
	"unicode"
	"unicode/utf8"
)

// MaxLen is the maximum length of a link in bytes.
const MaxLen = 1024

// Problem describes why text is not safe to use as a link to a web page, or returns "".
func Problem(text string) string {
	if len(text) > MaxLen {
		return "is longer than 1024 bytes"
	}
	if !utf8.ValidString(text) || strings.ContainsFunc(text, func(r rune) bool { return !unicode.IsGraphic(r) || unicode.IsSpace(r) }) {
		return "contains spaces or non-printable characters"
	}
	u, err := url.Parse(text)
	switch {
	case err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https":
		return "is not an http:// or https:// URL"
	case u.User != nil: // userinfo can leak a password or disguise the host
		return "must not contain a username"
	}
	return ""
}
