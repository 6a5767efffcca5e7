// Package weblink knows which addresses programs give out as links, and which of those of others can be followed.
package weblink

import (
	"net/url"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Max is the greatest length of a link, in bytes.
const Max = 1024

// Problem says why a text is no link to a page that anybody may be led to, or "".
func Problem(text string) string {
	if len(text) > Max {
		return "is longer than 1024 bytes"
	}
	if !utf8.ValidString(text) || strings.ContainsFunc(text, func(r rune) bool { return !unicode.IsGraphic(r) || unicode.IsSpace(r) }) {
		return "contains spaces or non-printable characters"
	}
	u, err := url.Parse(text)
	switch {
	case err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https":
		return "is not an http:// or https:// URL"
	case u.User != nil: // a password, or what is made to look like another host
		return "must not contain a username"
	}
	return ""
}
