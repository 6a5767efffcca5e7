// Package backendurl parses backend URLs, which specify a store, its servers, the client's root and
// the credentials:
//
//	etcd://host:port,host:port/root?ttl=15s&user=u&password-file=/run/secret
//	etcd://user:password@host:port/root
//
// The drivers share this package, so that all of their URLs accept the same parameters. [Canonical] and [Vocabulary]
// translate the URLs of other libraries.
package backendurl

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/lockctl/lockctl/internal/connect/reload"
	"github.com/lockctl/lockctl/internal/connect/tlsconfig"
	"github.com/lockctl/lockctl/internal/input/parse"
	"github.com/lockctl/lockctl/recipes"
)

// A URL is a parsed backend URL.
type URL struct {
	Scheme  string
	Servers []string  // host:port each, at least one; or the path of one Unix socket
	Root    string    // "" or a path with a leading slash and no trailing slash
	TTL     parse.TTL // zero if not given

	User         string
	PasswordFile string
	password     string // from the URL itself

	TLS tlsconfig.Settings

	DriverParams map[string]string // the driver-specific parameters that the URL sets
}

// maxURLLen is the maximum length of a URL in bytes. It allows for hundreds of servers.
const maxURLLen = 64 << 10

// A Syntax describes the URLs of one store.
type Syntax struct {
	Scheme      string
	TLSScheme   string // the scheme that also enables TLS, or ""
	DefaultPort func(Params) string
	// Params are the store's parameters, other than ttl, user, password-file and the TLS parameters. Parse handles socket
	// and password if they are listed, and stores the others in URL.DriverParams.
	Params  []string
	Foreign Table
}

// Parse is [Syntax.Parse] for a store that has one scheme, one default port and no foreign parameters.
func Parse(raw, scheme, defaultPort string, driverParams ...string) (URL, error) {
	return Syntax{Scheme: scheme, DefaultPort: func(Params) string { return defaultPort }, Params: driverParams}.Parse(raw)
}

// Parse parses a URL. Errors are of type *recipes.InvalidError and never contain a password.
func (s Syntax) Parse(raw string) (URL, error) {
	u := URL{Scheme: s.Scheme}
	if len(raw) > maxURLLen {
		return u, invalid("is longer than %d bytes", maxURLLen)
	}
	raw, user := CutUserinfo(Canonical(raw))
	scheme, rest, found := strings.Cut(raw, "://")
	if !found || scheme == "" || scheme != s.Scheme && scheme != s.TLSScheme {
		return u, invalid("must begin with %s://", s.Scheme)
	}
	rest, query, _ := strings.Cut(rest, "?")
	hosts, root, _ := strings.Cut(rest, "/")
	if strings.Contains(rest, "#") {
		return u, invalid("must not have a fragment")
	}
	native := slices.Concat([]string{"ttl", "user", "password-file"}, s.Params)
	params, queryErr := Vocabulary{Native: native, Foreign: s.Foreign}.Translate(query)
	if hosts == "" && queryErr == nil && !params.Has("socket") {
		if slices.Contains(s.Params, "socket") {
			return u, invalid("has an empty server address: add a host, or socket=PATH for a Unix socket")
		}
		return u, invalid("has an empty server address")
	}
	if hosts != "" {
		if err := u.parseServers(hosts, s.DefaultPort(params), strings.Contains(raw, "@")); err != nil {
			return u, err
		}
	}
	var err error
	u.Root, err = parseRoot(root)
	if err != nil {
		return u, err
	}
	if queryErr != nil {
		return u, invalid("%v", queryErr)
	}
	if scheme == s.TLSScheme {
		params = requireTLS(params, scheme)
	}
	if err := u.applyParams(params, query); err != nil {
		return u, invalid("%v", err)
	}
	return u, u.applyUserinfo(user)
}

// requireTLS adds the requirement of a scheme that enables TLS. The scheme overrides tls=false.
func requireTLS(params Params, scheme string) Params {
	if params.Get("tls") == "false" {
		params.Take("tls")
	}
	return append(params, Param{Name: TLSMode, Value: ModeOn, Written: scheme + "://"})
}

// parseServers parses a comma-separated list of servers. mayBePassword specifies that the list could be the start of a
// userinfo.
func (u *URL) parseServers(hosts, defaultPort string, mayBePassword bool) error {
	for host := range strings.SplitSeq(hosts, ",") {
		server, err := withPort(host, defaultPort)
		if err != nil && mayBePassword {
			return invalid("has an invalid server: %s", EscapeHint)
		}
		if err != nil {
			return err
		}
		u.Servers = append(u.Servers, server)
	}
	return nil
}

// applyUserinfo merges the URL's userinfo with the credentials from its query parameters.
func (u *URL) applyUserinfo(user *url.Userinfo) error {
	if u.User != "" && user.Username() != "" {
		return invalid("specifies the user twice")
	}
	u.User = cmp.Or(u.User, user.Username())
	password, _ := user.Password()
	if u.password != "" && password != "" {
		return invalid("specifies the password twice")
	}
	u.password = cmp.Or(u.password, password)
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

// applyParams stores the translated parameters of query in u.
func (u *URL) applyParams(params Params, query string) (err error) {
	if text := params.Take("ttl"); text != "" {
		u.TTL, err = parse.TTLRange(text)
		if err != nil {
			text = redactValue(text, query)
			_, err = parse.TTLRange(text) // the first error may quote the value
			return fmt.Errorf("has an invalid ttl %.60q: %w", text, err)
		}
	}
	host := strings.Join(u.Servers, ",")
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	socket, err := params.TakeSocket(host)
	if err != nil {
		return err
	}
	if socket != "" {
		u.Servers = []string{socket}
	}
	u.TLS, err = params.TakeTLS()
	if err != nil {
		return err
	}
	if u.TLS.Level == tlsconfig.Preferred {
		return errors.New("makes TLS optional, which only SQL databases support: use tls=true or tls=false")
	}
	u.User, u.password, u.PasswordFile = params.Take("user"), params.Take("password"), params.Take("password-file")
	for _, p := range params {
		if u.DriverParams == nil {
			u.DriverParams = map[string]string{}
		}
		u.DriverParams[p.Name] = p.Value
	}
	return nil
}

// Network returns the network of one of a URL's servers, for net.Dial.
func Network(server string) string {
	if strings.HasPrefix(server, "/") {
		return "unix"
	}
	return "tcp"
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
		err = invalid("specifies user %q without a password: %s", u.User, PasswordHintFor(source))
	}
	return u.User, source, err
}

// PasswordHint is a hint for errors that explains how to supply a password.
const PasswordHint = "set LOCKCTL_PASSWORD or add password-file=PATH to the URL"

// PasswordHintFor is like PasswordHint, but names the cause if p comes from an empty file. Such a file is not an error by
// itself, because the server may need no password.
func PasswordHintFor(p *reload.Password) string {
	if file := p.EmptyFile(); file != "" {
		return fmt.Sprintf("the password file %q is empty", file)
	}
	return PasswordHint
}

// ReadPassword returns the password in file, or in the environment variable env if file is "".
func ReadPassword(file, env string) (*reload.Password, error) {
	p, err := reload.NewPassword(file, os.Getenv(env))
	if err != nil {
		return nil, invalid("specifies a password file that cannot be read: %v", err)
	}
	return p, nil
}

// LoadTLS loads the certificates that the URL specifies. It returns nil if TLS is disabled.
func (u URL) LoadTLS() (*tlsconfig.Loader, error) {
	t, err := tlsconfig.Load(u.TLS)
	if err != nil {
		return nil, invalid("%v", err)
	}
	return t, nil
}

func invalid(format string, args ...any) error {
	return &recipes.InvalidError{Field: "backend URL", Problem: fmt.Sprintf(format, args...)}
}
