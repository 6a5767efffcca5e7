package sqldb

import (
	"cmp"
	"net/url"
	"os"
	"strings"

	"github.com/lockctl/lockctl/internal/connect/backendurl"
	"github.com/lockctl/lockctl/internal/connect/reload"
	"github.com/lockctl/lockctl/recipes"
)

// A Source is a parsed database URL. If its password comes from a file, the file is reread for new connections.
type Source struct {
	url      url.URL
	password *reload.Password
	explicit bool // the URL contains the password or names a password file
}

// Password returns the password for a new connection. The found argument is the password that the database/sql
// driver found by itself, or "". It takes precedence over LOCKCTL_PASSWORD, but not over a password or
// password-file in the URL.
func (s *Source) Password(found string) string {
	if password := s.password.Current(); password != "" && (s.explicit || found == "") {
		return password
	}
	return found
}

// PasswordHint returns advice for an error about a missing password: how to supply one, or that its file is empty.
func (s *Source) PasswordHint() string { return backendurl.PasswordHintFor(s.password) }

// Take removes the named parameter from the URL and returns its value, or "" if it is not set.
func (s *Source) Take(name string) string {
	values := s.url.Query()
	text := values.Get(name)
	values.Del(name)
	s.url.RawQuery = backendurl.EncodeQuery(values)
	return text
}

// URL returns the URL for a new connection, including the current password.
func (s *Source) URL() *url.URL {
	u := s.url
	if password := s.password.Current(); u.User != nil && password != "" {
		u.User = url.UserPassword(u.User.Username(), password)
	}
	return &u
}

// ParseURL is like [ReadURL], but reads the password only once and returns a plain URL.
func ParseURL(raw string, opts *Options, schemes ...string) (*url.URL, *Options, error) {
	source, o, err := ReadURL(raw, opts, schemes...)
	if err != nil {
		return nil, nil, err
	}
	return source.URL(), o, nil
}

// maxURLLength is far larger than a URL with several servers and every parameter.
const maxURLLength = 64 << 10

// ReadURL parses a database URL such as "postgres://user@host:5432/db?ttl=15s", whose scheme must be one of
// schemes or another library's spelling of it, such as jdbc:postgresql. It returns a copy of opts in which the
// parameters ttl, poll and table fill in any unset fields. It validates and removes the leases parameter.
//
// The user comes from the user parameter or the URL's userinfo. The password comes from the userinfo, the file
// named by the password-file parameter, or the LOCKCTL_PASSWORD environment variable. [Source.URL] returns both in
// the userinfo.
//
// If the URL is invalid, ReadURL returns [recipes.ErrInvalid]. The error never includes a password. A parameter that
// follows the wrong separator is an error if it concerns security, and is otherwise reported to Options.Warn.
func ReadURL(raw string, opts *Options, schemes ...string) (*Source, *Options, error) {
	var o Options
	if opts != nil {
		o = *opts
	}
	if err := checkText(raw); err != nil {
		return nil, nil, err
	}
	raw, user := backendurl.CutUserinfo(backendurl.Canonical(raw))
	u, err := url.Parse(raw)
	switch {
	case strings.Contains(raw, "#"): // url.Parse would drop the rest as a fragment
		return nil, nil, invalidURL("must not contain a #: encode it as %23 in a name or password")
	case err != nil:
		return nil, nil, invalidURL("cannot be parsed: " + backendurl.EscapeHint)
	}
	known := false
	for _, s := range schemes {
		known = known || u.Scheme == s
	}
	if !known {
		return nil, nil, invalidURL("must begin with " + strings.Join(schemes, ": or ") + ":")
	}
	values, err := url.ParseQuery(u.RawQuery)
	if err != nil {
		return nil, nil, invalidURL("has invalid parameters: separate them with &, not with ; or &amp;")
	}
	for name := range values {
		if strings.Contains(name, "@") { // probably the tail of an unescaped password
			return nil, nil, invalidURL("has invalid parameters: " + backendurl.EscapeHint)
		}
	}
	take := func(name string) string {
		v := values.Get(name)
		values.Del(name)
		return v
	}
	if problem := backendurl.ApplyLeaseParams(take("ttl"), take("poll"), &o.Lease); problem != "" {
		return nil, nil, invalidURL(problem)
	}
	if _, err := backendurl.SelectsLeases(raw); err != nil {
		return nil, nil, err
	}
	take(backendurl.LeasesParam)
	if table := take("table"); table != "" && o.Table == "" {
		o.Table = table
	}
	file, inURL := take("password-file"), ""
	if inURL, _ = user.Password(); inURL != "" && file != "" {
		return nil, nil, invalidURL("has both a password and a password-file: specify only one")
	}
	password, err := reload.NewPassword(file, cmp.Or(inURL, os.Getenv("LOCKCTL_PASSWORD")))
	if err != nil {
		return nil, nil, invalidURL("has an invalid password-file: " + err.Error())
	}
	if name := cmp.Or(take("user"), user.Username()); name != "" {
		u.User = url.User(name)
	}
	u.RawQuery = backendurl.EncodeQuery(values)
	return &Source{url: *u, password: password, explicit: file != "" || inURL != ""}, &o, nil
}

// checkText checks a URL before it is parsed.
func checkText(raw string) error {
	if len(raw) > maxURLLength {
		return invalidURL("is longer than 64 KiB")
	}
	if last := strings.TrimRight(raw, "\r\n\t"); last != raw { // url.Parse rejects these
		return invalidURL("ends with " + backendurl.DescribeSpace(rune(raw[len(last)])) + ": remove it")
	}
	return backendurl.CheckTypos(raw)
}

func invalidURL(problem string) error { return &recipes.InvalidError{Field: "URL", Problem: problem} }
