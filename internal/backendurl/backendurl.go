// Package backendurl parses backend URLs, which specify a store, its servers, the client's root and
// the credentials:
//
//	etcd://host:port,host:port/root?ttl=15s&user=u&password-file=/run/secret
//	etcd://user:password@host:port/root
//
// The drivers share this package, so that all of their URLs accept the same parameters.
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

// A URL is a parsed backend URL.
type URL struct {
	Scheme  string
	Servers []string      // host:port each, at least one
	Root    string        // "" or a path with a leading slash and no trailing slash
	TTL     time.Duration // 0 if not given

	User         string
	PasswordFile string
	password     string // from the URL's userinfo

	TLS        bool // set by tls=true, and implied by any certificate parameter
	CACert     string
	Cert       string
	Key        string
	ServerName string // expected name in the server's certificate; "" means the host name

	DriverParams map[string]string // the driver-specific parameters that the URL sets
}

// maxURLLen is the maximum length of a URL in bytes. It allows for hundreds of servers.
const maxURLLen = 64 << 10

// commonParams are the query parameters that every driver accepts.
var commonParams = []string{"ttl", "user", "password-file", "tls", "cacert", "cert", "key", "server-name"}

// Parse parses a URL that must have the given scheme. Servers without a port get defaultPort. driverParams lists
// additional query parameters to accept. Errors are of type *recipes.InvalidError and never contain a password.
func Parse(raw, scheme, defaultPort string, driverParams ...string) (URL, error) {
	u := URL{Scheme: scheme}
	if len(raw) > maxURLLen {
		return u, invalid("is longer than %d bytes", maxURLLen)
	}
	raw, user := CutUserinfo(raw)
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
			return u, invalid("has an invalid server: %s", EscapeHint)
		}
		if err != nil {
			return u, err
		}
		u.Servers = append(u.Servers, server)
	}
	if hasRoot {
		root, err := parseRoot(root)
		if err != nil {
			return u, err
		}
		u.Root = root
	}
	if err := u.parseQuery(query, driverParams); err != nil {
		return u, err
	}
	return u, u.applyUserinfo(user)
}

// applyUserinfo merges the URL's userinfo with the credentials from its query parameters.
func (u *URL) applyUserinfo(user *url.Userinfo) error {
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

// withPort validates a server address and adds the default port if it has none. Errors omit the address,
// because an unescaped "/" or "?" in a password makes the start of the userinfo parse as a server.
func withPort(host, defaultPort string) (string, error) {
	if host == "" {
		return "", invalid("has an empty server address")
	}
	if !strings.Contains(host, ":") || strings.HasPrefix(host, "[") && strings.HasSuffix(host, "]") {
		host += ":" + defaultPort
	}
	name, port, err := net.SplitHostPort(host)
	hasSpace := strings.ContainsFunc(host, func(r rune) bool { return unicode.IsSpace(r) || unicode.IsControl(r) })
	if err != nil || name == "" || hasSpace {
		return "", invalid("has an invalid server: expected host or host:port")
	}
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
		return "", invalid("has an invalid server: the port must be between 1 and 65535")
	}
	return host, nil
}

func parseRoot(path string) (string, error) {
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

// RootProblem describes why root is invalid, or returns "" if it is valid. A root starts with "/", and
// its path elements are printable ASCII and not empty, "." or "..".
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

func (u *URL) parseQuery(query string, driverParams []string) error {
	values, err := url.ParseQuery(query)
	if err != nil {
		return invalid("has a malformed query string")
	}
	known := slices.Concat(commonParams, driverParams)
	for name, v := range values {
		if strings.Contains(query, "@") && !slices.Contains(known, name) { // name may be part of a password
			return invalid("has an unknown parameter: %s", EscapeHint)
		}
		if !slices.Contains(known, name) {
			return invalid("has an unknown parameter %q; valid parameters are %s", name, strings.Join(known, ", "))
		}
		if len(v) > 1 || v[0] == "" {
			return invalid("must specify %s only once, with a value", name)
		}
	}
	for _, name := range driverParams {
		if !values.Has(name) {
			continue
		}
		if u.DriverParams == nil {
			u.DriverParams = map[string]string{}
		}
		u.DriverParams[name] = values.Get(name)
	}
	if text := values.Get("ttl"); text != "" {
		if u.TTL, err = time.ParseDuration(text); err != nil || u.TTL <= 0 {
			text = redactValue(text, query)
			return invalid("has an invalid ttl %.60q: %s", text, DurationHint(text))
		}
	}
	switch text := values.Get("tls"); text {
	case "", "false":
	case "true":
		u.TLS = true
	default:
		return invalid("has an invalid tls value %q: expected true or false", redactValue(text, query))
	}
	u.User, u.PasswordFile = values.Get("user"), values.Get("password-file")
	u.CACert, u.Cert, u.Key = values.Get("cacert"), values.Get("cert"), values.Get("key")
	u.ServerName = values.Get("server-name")
	if (u.Cert == "") != (u.Key == "") {
		return invalid("must specify cert and key together")
	}
	if u.CACert != "" || u.Cert != "" || u.ServerName != "" {
		if values.Get("tls") == "false" {
			return invalid("combines tls=false with certificate parameters")
		}
		u.TLS = true
	}
	return nil
}

// redactValue returns a parameter's value for use in an error. It returns "" if the query could be the rest of a
// password that contains an unescaped "?".
func redactValue(value, query string) string {
	if strings.Contains(query, "@") {
		return ""
	}
	return value
}

// HasPassword reports whether the URL specifies a password or a password file.
func (u URL) HasPassword() bool { return u.password != "" || u.PasswordFile != "" }

// Password returns the password from the URL, the password file or LOCKCTL_PASSWORD, in that order of
// precedence. The password file and the variable are ignored if the URL has no user.
func (u URL) Password() (*reload.Password, error) {
	if u.User == "" || u.password != "" {
		return reload.FixedPassword(u.password), nil
	}
	return ReadPassword(u.PasswordFile, "LOCKCTL_PASSWORD")
}

// Credentials returns the user and password to connect with. Non-empty arguments, which come from a driver's
// options, take precedence over the URL.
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
	source, err := u.Password()
	if err == nil && source.Current() == "" && u.User != "" {
		err = invalid("specifies user %q without a password: %s", u.User, PasswordHint)
	}
	return u.User, source, err
}

// PasswordHint is a hint for errors that explains how to supply a password.
const PasswordHint = "set LOCKCTL_PASSWORD or add password-file=PATH to the URL"

// ReadPassword returns the password in file, or in the environment variable env if file is "".
func ReadPassword(file, env string) (*reload.Password, error) {
	p, err := reload.NewPassword(file, os.Getenv(env))
	if err != nil {
		return nil, invalid("specifies a password file that cannot be read: %v", err)
	}
	return p, nil
}

// LoadTLS loads the certificates that the URL specifies. It returns nil if TLS is disabled.
func (u URL) LoadTLS() (*reload.TLS, error) {
	if !u.TLS {
		return nil, nil
	}
	t, err := reload.NewTLS(u.ServerName, u.CACert, u.Cert, u.Key)
	if err != nil {
		return nil, invalid("%v", err)
	}
	return t, nil
}

func invalid(format string, args ...any) error {
	return &recipes.InvalidError{Field: "backend URL", Problem: fmt.Sprintf(format, args...)}
}
