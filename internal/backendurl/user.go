package backendurl

import (
	"net/url"
	"strings"
)

// Encode says how a password stands in a URL.
const Encode = "percent-encode special characters in the password (%2F for /, %3F for ?, %23 for #, %25 for %)"

// CutUser takes the user and the password, which stand in front of the servers, out of a URL. The
// user is nil if there is none. Characters that have no meaning there need not be encoded.
func CutUser(raw string) (without string, user *url.Userinfo) {
	scheme, rest, found := strings.Cut(raw, "://")
	end := strings.IndexAny(rest, "/?#")
	if end < 0 {
		end = len(rest)
	}
	at := strings.LastIndex(rest[:end], "@")
	if !found || at < 0 {
		return raw, nil
	}
	name, password, has := strings.Cut(rest[:at], ":")
	if user = url.User(decode(name)); has {
		user = url.UserPassword(decode(name), decode(password))
	}
	return scheme + "://" + rest[at+1:], user
}

// decode takes a text as it is if it can't be an encoded one.
func decode(text string) string {
	if decoded, err := url.PathUnescape(text); err == nil {
		return decoded
	}
	return text
}
