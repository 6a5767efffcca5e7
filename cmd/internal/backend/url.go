package backend

import (
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/internal/connect/backendurl"
	"github.com/lockctl/lockctl/internal/input/parse"
)

// cutAlias splits ALIAS=URL. A "=" after a colon is part of the URL. The error does not quote an invalid alias, which
// may be a password.
func cutAlias(text string) (name, backendURL string, err error) {
	name, backendURL, ok := strings.Cut(text, "=")
	if !ok || strings.Contains(name, ":") {
		return "", text, nil
	}
	const plain = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_."
	if name == "" || len(name) > maxAliasLength || strings.Trim(name, plain) != "" {
		return "", "", cmdutil.UsageErrorf(`the backend name before "=" must be 1 to %d letters, digits, "-", "_" or "."`, maxAliasLength)
	}
	return name, backendURL, nil
}

// Scheme returns the scheme of a URL, which need not be valid otherwise. It translates the spellings of other libraries.
func Scheme(backendURL string) string {
	scheme, _, _ := strings.Cut(backendurl.Canonical(backendURL), ":")
	return scheme
}

// HasPassword reports whether a URL has a password in its user information or in a parameter.
func HasPassword(rawURL string) bool {
	_, user := backendurl.CutUserinfo(rawURL)
	_, has := user.Password()
	return has || hasPasswordParameter(rawURL)
}

// WithoutPassword returns a URL, which can have an alias, without its passwords. It keeps the user, so that the URL is not mistaken
// for an anonymous one.
func WithoutPassword(rawURL string) string {
	if !HasPassword(rawURL) {
		return rawURL
	}
	stripped, user := backendurl.CutUserinfo(rawURL)
	if name := user.Username(); name != "" {
		stripped = strings.Replace(stripped, "://", "://"+url.User(name).String()+"@", 1)
	}
	base, query, _ := strings.Cut(stripped, "?")
	params := slices.DeleteFunc(strings.Split(query, "&"), func(param string) bool { return hasPasswordParameter("?" + param) })
	return strings.TrimSuffix(base+"?"+strings.Join(params, "&"), "?")
}

// hasPasswordParameter reports whether a URL's query has a parameter in which database drivers accept a password.
func hasPasswordParameter(backendURL string) bool {
	_, query, _ := strings.Cut(backendURL, "?")
	values, _ := url.ParseQuery(query) // the driver reports errors
	return slices.ContainsFunc([]string{"password", "passwd", "sslpassword"}, func(name string) bool { return lookUp(values, name) != "" })
}

// lookUp returns the value of a parameter in any of the spellings that the drivers accept, or "".
func lookUp(values url.Values, name string) string {
	for _, written := range slices.Sorted(maps.Keys(values)) {
		if backendurl.Fold(written) == backendurl.Fold(name) {
			return strings.Join(values[written], ",")
		}
	}
	return ""
}

// locationQuery returns a query, including its "?", with the parameters that are part of [Backend.Address],
// or "". These are the Kubernetes cluster, the Unix socket and the Redis database.
func locationQuery(backendURL string) string {
	_, query, _ := strings.Cut(backendURL, "?")
	values, _ := url.ParseQuery(query) // the driver reports errors
	var params []string
	add := func(name string, spellings ...string) bool {
		for _, spelling := range append(spellings, name) {
			if value := lookUp(values, spelling); value != "" {
				params = append(params, name+"="+value)
				return true
			}
		}
		return false
	}
	switch Scheme(backendURL) {
	case "k8s":
		_ = add("context") || add("kubeconfig")
	case "etcd":
		add("socket")
	case "postgres", "postgresql":
		add("socket", "unix_sock")
	case "mysql":
		add("socket", "unix_socket", "socketPath", "localSocket", "host")
	case "redis", "rediss", "redlock", "redlocks":
		add("socket", "unix_socket_path", "path")
		add("db", "database", "virtual_host")
	}
	if len(params) == 0 {
		return ""
	}
	return "?" + strings.Join(params, "&")
}

// checkURL validates the ttl parameter, for which the drivers have different limits and report errors in terms of Go
// options.
func checkURL(backendURL string) error {
	_, query, _ := strings.Cut(backendURL, "?")
	values, err := url.ParseQuery(query)
	if err != nil {
		return nil // the driver reports it
	}
	ttl, err := ParseTTL(values.Get("ttl"))
	if err != nil {
		return nil // absent, or the driver reports it
	}
	return CheckTTL("the backend URL's ttl", ttl)
}

// The range of TTLs that lockctl accepts.
const (
	MinTTL = time.Second
	maxTTL = 24 * time.Hour
)

// ParseTTL parses a TTL or a range of TTLs. It leaves it to CheckTTL to reject a duration that is not positive.
func ParseTTL(text string) (parse.TTL, error) {
	if !parse.IsRange(text) {
		fixed, err := parse.Duration(text)
		return parse.TTL{Min: fixed}, err
	}
	return parse.TTLRange(text)
}

// CheckTTL returns a usage error if ttl is out of range. what names the flag or parameter that set it.
func CheckTTL(what string, ttl parse.TTL) error {
	for _, end := range []time.Duration{ttl.Min, max(ttl.Min, ttl.Max)} {
		if end < MinTTL || end > maxTTL {
			return cmdutil.UsageErrorf("%s must be between %v and 24h, not %v", what, MinTTL, end)
		}
	}
	return nil
}
