package backendurl

import (
	"net/url"
	"strings"
)

// EscapeHint is a hint for errors that explains how to escape a password in a URL.
const EscapeHint = "percent-encode special characters in the password (%2F for /, %3F for ?, %23 for #, %25 for %)"

// CutUserinfo removes the userinfo from a URL and returns both. user is nil if the URL has no userinfo. Unlike url.Parse,
// CutUserinfo accepts any unescaped character that is not a delimiter.
func CutUserinfo(raw string) (stripped string, user *url.Userinfo) {
	scheme, rest, found := strings.Cut(raw, "://")
	at := userinfoLength(rest) - 1
	if !found || at < 0 {
		return raw, nil
	}
	name, password, hasPassword := strings.Cut(rest[:at], ":")
	user = url.User(unescapeOrKeep(name))
	if hasPassword {
		user = url.UserPassword(unescapeOrKeep(name), unescapeOrKeep(password))
	}
	return scheme + "://" + rest[at+1:], user
}

// userinfoLength returns the length of the userinfo, including its "@", in the text that follows a URL's "://".
func userinfoLength(rest string) int {
	if end := strings.IndexAny(rest, "/?#"); end >= 0 {
		rest = rest[:end]
	}
	return strings.LastIndex(rest, "@") + 1
}

// unescapeOrKeep percent-decodes text, or returns it unchanged if it is not a valid encoding.
func unescapeOrKeep(text string) string {
	if decoded, err := url.PathUnescape(text); err == nil {
		return decoded
	}
	return text
}
