// Package backendurl reads the URLs that name a service, its servers, the root
// below which a client works, and how to prove who one is:
//
//	etcd://host:port,host:port/root?ttl=15s&user=u&password-file=/run/secret
//	etcd://user:password@host:port/root
//
// It is shared by the engines, so that every URL takes the same parameters.
package backendurl

import (
	"cmp"
	"fmt"
	"net"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/lockctl/lockctl/internal/reload"
	"github.com/lockctl/lockctl/recipes"
)

// A URL is what a backend's URL says.
type URL struct {
	Scheme  string
	Servers []string      // host:port each, at least one
	Root    string        // "" or a path that begins with "/" and does not end with it
	TTL     time.Duration // 0 if not given

	User         string
	PasswordFile string
	password     string // that the URL has itself

	TLS      bool // wanted, by itself or because a file was given
	CACert   string
	Cert     string
	Key      string
	ServerID string // the name the server's certificate must have, "" for the host's

	More map[string]string // the engine's own parameters, those that are given
}

// maxURL is the greatest length of a URL, in bytes: that of hundreds of servers.
const maxURL = 64 << 10

// parameters are what may stand behind the "?".
var parameters = []string{"ttl", "user", "password-file", "tls", "cacert", "cert", "key", "server-name"}

// Parse reads a URL whose scheme must be the given one. Servers without a port
// get the default port. An engine can have parameters of its own besides those that all
// have. It returns a *recipes.InvalidError, which does not repeat passwords.
func Parse(raw, scheme, defaultPort string, more ...string) (URL, error) {
	u := URL{Scheme: scheme}
	if len(raw) > maxURL {
		return u, invalid("is longer than %d bytes", maxURL)
	}
	raw, user := CutUser(raw)
	rest, ok := strings.CutPrefix(raw, scheme+"://")
	if !ok {
		return u, invalid("must begin with %s://", scheme)
	}
	rest, query, _ := strings.Cut(rest, "?")
	hosts, root, hasRoot := strings.Cut(rest, "/")
	if strings.Contains(rest, "#") {
		return u, invalid("must not have a fragment")
	}
	for host := range strings.SplitSeq(hosts, ",") {
		server, err := withPort(host, defaultPort)
		if err != nil && strings.Contains(raw, "@") {
			return u, invalid("has an invalid server: %s", Encode)
		}
		if err != nil {
			return u, err
		}
		u.Servers = append(u.Servers, server)
	}
	if hasRoot {
		root, err := readRoot(root)
		if err != nil {
			return u, err
		}
		u.Root = root
	}
	if err := u.readQuery(query, more); err != nil {
		return u, err
	}
	return u, u.readUser(user)
}

// readUser reads what stands in front of the servers, beside what the parameters say.
func (u *URL) readUser(user *url.Userinfo) error {
	if user == nil {
		return nil
	}
	if u.User != "" && user.Username() != "" {
		return invalid("specifies the user twice")
	}
	u.User = cmp.Or(u.User, user.Username())
	u.password, _ = user.Password()
	if u.password != "" && u.PasswordFile != "" {
		return invalid("has both a password and a password-file: specify only one")
	}
	return nil
}

// withPort returns the server with its port. What it refuses may be the begin of a user and
// a password with a "/" or "?" in it, so errors don't repeat it.
func withPort(host, defaultPort string) (string, error) {
	if host == "" {
		return "", invalid("has an empty server address")
	}
	if !strings.Contains(host, ":") || strings.HasPrefix(host, "[") && strings.HasSuffix(host, "]") {
		host += ":" + defaultPort
	}
	name, port, err := net.SplitHostPort(host)
	blank := strings.ContainsFunc(host, func(r rune) bool { return unicode.IsSpace(r) || unicode.IsControl(r) })
	if err != nil || name == "" || blank {
		return "", invalid("has an invalid server: expected host or host:port")
	}
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
		return "", invalid("has an invalid server: the port must be between 1 and 65535")
	}
	return host, nil
}

func readRoot(path string) (string, error) {
	if path == "" {
		return "", nil
	}
	path = strings.TrimSuffix(path, "/")
	root, err := url.PathUnescape(path)
	if err != nil {
		return "", invalid("has an invalid root: %% must be followed by two hexadecimal digits")
	}
	root = "/" + root
	if problem := RootProblem(root); problem != "" {
		return "", invalid("has a root that %s", problem)
	}
	return root, nil
}

// RootProblem says what is wrong with a root, or "". A root begins with "/" and
// has elements of printable ASCII that are not empty, "." or "..".
func RootProblem(root string) string {
	if !strings.HasPrefix(root, "/") || len(root) < 2 {
		return `does not begin with "/" followed by a name`
	}
	for element := range strings.SplitSeq(root[1:], "/") {
		if element == "" || element == "." || element == ".." {
			return fmt.Sprintf("has an invalid path element %q", element)
		}
		if strings.IndexFunc(element, func(r rune) bool { return r < '!' || r > '~' }) >= 0 {
			return "contains a character that is not printable ASCII"
		}
	}
	return ""
}

func (u *URL) readQuery(query string, more []string) error {
	values, err := url.ParseQuery(query)
	if err != nil {
		return invalid("has a malformed query string")
	}
	known := slices.Concat(parameters, more)
	for name, v := range values {
		if strings.Contains(query, "@") && !slices.Contains(known, name) { // it may be of a password
			return invalid("has an unknown parameter: %s", Encode)
		}
		if !slices.Contains(known, name) {
			return invalid("has an unknown parameter %q; valid parameters are %s", name, strings.Join(known, ", "))
		}
		if len(v) > 1 || v[0] == "" {
			return invalid("must specify %s only once, with a value", name)
		}
	}
	for _, name := range more {
		if !values.Has(name) {
			continue
		}
		if u.More == nil {
			u.More = map[string]string{}
		}
		u.More[name] = values.Get(name)
	}
	if text := values.Get("ttl"); text != "" {
		if u.TTL, err = time.ParseDuration(text); err != nil || u.TTL <= 0 {
			text = shown(text, query)
			return invalid("has an invalid ttl %.60q: %s", text, DurationProblem(text))
		}
	}
	switch text := values.Get("tls"); text {
	case "", "false":
	case "true":
		u.TLS = true
	default:
		return invalid("has an invalid tls value %q: expected true or false", shown(text, query))
	}
	u.User, u.PasswordFile = values.Get("user"), values.Get("password-file")
	u.CACert, u.Cert, u.Key = values.Get("cacert"), values.Get("cert"), values.Get("key")
	u.ServerID = values.Get("server-name")
	if (u.Cert == "") != (u.Key == "") {
		return invalid("must specify cert and key together")
	}
	if u.CACert != "" || u.Cert != "" || u.ServerID != "" {
		if values.Get("tls") == "false" {
			return invalid("combines tls=false with certificate parameters")
		}
		u.TLS = true
	}
	return nil
}

// shown is a value for an error. It is "" if the parameters may be a part of a password that has a "?"
// in it.
func shown(value, query string) string {
	if strings.Contains(query, "@") {
		return ""
	}
	return value
}

// HasPassword reports whether the URL has a password, or names its file.
func (u URL) HasPassword() bool { return u.password != "" || u.PasswordFile != "" }

// Password returns the URL's password, or what the password file has or, if there is neither, the
// environment's LOCKCTL_PASSWORD. It is empty without a user.
func (u URL) Password() (*reload.Password, error) {
	if u.User == "" || u.password != "" {
		return reload.FixedPassword(u.password), nil
	}
	return ReadPassword(u.PasswordFile, "LOCKCTL_PASSWORD")
}

// Credentials completes what options say of the user and the password, which goes before
// what the URL says.
func (u URL) Credentials(user, password string) (string, *reload.Password, error) {
	if user != "" {
		u.User = user
	}
	if u.User == "" && u.HasPassword() {
		return "", nil, invalid("has a password or password-file but no user")
	}
	if password != "" {
		return u.User, reload.FixedPassword(password), nil
	}
	read, err := u.Password()
	if err == nil && read.Now() == "" && u.User != "" {
		err = invalid("specifies user %q without a password: %s", u.User, GivePassword)
	}
	return u.User, read, err
}

// GivePassword says how.
const GivePassword = "set LOCKCTL_PASSWORD or add password-file=PATH to the URL"

// ReadPassword returns what a password file has or, if none is named, what the environment
// has under that name.
func ReadPassword(file, env string) (*reload.Password, error) {
	p, err := reload.NewPassword(file, os.Getenv(env))
	if err != nil {
		return nil, invalid("specifies a password file that cannot be read: %v", err)
	}
	return p, nil
}

// Secure reads the certificates that the URL names. It is nil without TLS.
func (u URL) Secure() (*reload.TLS, error) {
	if !u.TLS {
		return nil, nil
	}
	t, err := reload.NewTLS(u.ServerID, u.CACert, u.Cert, u.Key)
	if err != nil {
		return nil, invalid("%v", err)
	}
	return t, nil
}

func invalid(format string, args ...any) error {
	return &recipes.InvalidError{Field: "backend URL", Problem: fmt.Sprintf(format, args...)}
}
