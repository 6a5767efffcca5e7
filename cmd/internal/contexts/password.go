package contexts

import (
	"errors"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/lockctl/lockctl/internal/connect/backendurl"
)

// checkNoPassword returns an error if the backend URL may contain a password. It is stricter than the drivers, because a
// password is just as exposed in a URL that no driver accepts.
func (c *Context) checkNoPassword() error {
	const remedy = "remove it, and use password-file or LOCKCTL_PASSWORD"
	_, user := backendurl.CutUserinfo(c.Backend)
	switch {
	case mayHavePassword(c.Backend):
		return errors.New("the backend URL contains a password, which a context never stores; " + remedy)
	case hasStrayAt(c.Backend):
		return errors.New(`the backend URL has an "@" that may end a password, which a context never stores; ` + remedy +
			`, or write any other "@" as %40`)
	case strings.HasPrefix(scheme(c.Backend), "red") && user.Username() != "" && c.PasswordFile == "" && !hasParameter(c.Backend, "password-file"):
		// redis-cli reads redis://TEXT@host as a password.
		return errors.New(`the text before "@" in a Redis URL may be a password, which a context never stores; ` + remedy +
			", or write a user name as ?user=NAME")
	}
	return nil
}

// mayHavePassword reports whether a URL has a password in its user information or in a parameter. It looks through
// percent-encoding and ignores the separators, so it also finds misplaced parameters and URLs within parameters.
func mayHavePassword(rawURL string) bool {
	if _, user := backendurl.CutUserinfo(rawURL); user != nil {
		if _, has := user.Password(); has || strings.Contains(user.Username(), ":") {
			return true
		}
	}
	var ( // local, so that they are not compiled at every startup
		escape     = regexp.MustCompile(`%[0-9A-Fa-f]{2}`)
		nestedURL  = regexp.MustCompile(`=\w+://[^/?&@]*:[^/?&@]*@`)
		assignment = regexp.MustCompile(`([\w.-]+)(?:\[\w*\])*(?:\s*=|"\s*:)`)
	)
	for previous := ""; rawURL != previous; {
		previous, rawURL = rawURL, escape.ReplaceAllStringFunc(rawURL, func(code string) string {
			decoded, _ := url.PathUnescape(code) // the pattern matches only valid codes
			return decoded
		})
	}
	return nestedURL.MatchString(rawURL) || slices.ContainsFunc(assignment.FindAllStringSubmatch(rawURL, -1), func(match []string) bool {
		return isSecretName(match[1])
	})
}

// isSecretName reports whether a parameter's value is likely to be a secret.
func isSecretName(name string) bool {
	name = backendurl.Fold(name)
	switch {
	case strings.HasSuffix(name, "file"): // password-file, passfile
		return false
	case strings.HasSuffix(name, "passwords"): // MySQL's switches, such as allowNativePasswords
		return false
	case name == "auth", name == "pw":
		return true
	}
	return slices.ContainsFunc([]string{"pass", "pwd", "secret", "token", "credential", "accesskey", "apikey"}, func(word string) bool {
		return strings.Contains(name, word)
	})
}

// hasStrayAt reports whether a URL has an "@" after a colon. Outside of the user information, that is what a password
// with an unescaped "/", "?" or "#" looks like.
func hasStrayAt(rawURL string) bool {
	if scheme(rawURL) == "sqlite" && !strings.HasPrefix(rawURL, "sqlite://") {
		return false
	}
	if _, rest, found := strings.Cut(rawURL, "://"); found {
		rawURL = rest
	}
	return strings.Contains(rawURL[:max(strings.LastIndex(rawURL, "@"), 0)], ":")
}
