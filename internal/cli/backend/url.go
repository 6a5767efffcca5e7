package backend

import (
	"net/url"
	"strings"
	"time"

	"github.com/lockctl/lockctl/internal/backendurl"
	"github.com/lockctl/lockctl/internal/cli/cmdutil"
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

// Scheme returns the scheme of a URL, which need not be valid otherwise.
func Scheme(backendURL string) string {
	scheme, _, _ := strings.Cut(backendURL, ":")
	return scheme
}

// HasPassword reports whether a URL has a password in its user information.
func HasPassword(rawURL string) bool {
	_, user := backendurl.CutUserinfo(rawURL)
	_, has := user.Password()
	return has
}

// PasswordParameter returns the name of a URL's query parameter that contains a password, or "". Database drivers
// accept such parameters.
func PasswordParameter(backendURL string) string {
	_, query, _ := strings.Cut(backendURL, "?")
	values, _ := url.ParseQuery(query) // the driver reports errors
	for _, name := range []string{"password", "sslpassword"} {
		if values.Has(name) {
			return name
		}
	}
	return ""
}

// checkURL validates the ttl parameter, for which the drivers have different limits and report errors in terms of Go
// options.
func checkURL(backendURL string) error {
	_, query, _ := strings.Cut(backendURL, "?")
	values, err := url.ParseQuery(query)
	if err != nil {
		return nil // the driver reports it
	}
	ttl, err := time.ParseDuration(values.Get("ttl"))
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

// CheckTTL returns a usage error if ttl is out of range. what names the flag or parameter that set it.
func CheckTTL(what string, ttl time.Duration) error {
	if ttl < MinTTL || ttl > maxTTL {
		return cmdutil.UsageErrorf("%s must be between %v and 24h, not %v", what, MinTTL, ttl)
	}
	return nil
}
