package contexts

import (
	"net/url"
	"path/filepath"
	"slices"
	"strings"

	"github.com/lockctl/lockctl/internal/connect/backendurl"
	"github.com/lockctl/lockctl/internal/database/sqlitefile"
)

// fileParameters are the URL parameters that name a file, in the form that backendurl.Fold returns.
var fileParameters = strings.Fields(`passwordfile sentinelpasswordfile passfile servicefile kubeconfig
	cacert sslca sslrootcert sslcacerts serversslcert tlsca cert sslcert sslcertfile tlscert key sslkey sslkeyfile tlskey`)

// ResolvePaths makes every path in the context absolute, including those in its URL, so that the context means the same
// in every working directory. It resolves relative paths against dir, and "~/" against home unless home is "".
func (c *Context) ResolvePaths(dir, home string) {
	resolve := func(path string) string {
		if rest, ok := strings.CutPrefix(path, "~/"); ok && home != "" {
			return filepath.Join(home, rest)
		}
		if path == "" || filepath.IsAbs(path) {
			return path
		}
		return filepath.Join(dir, path)
	}
	for _, s := range c.Settings() {
		if s.IsFile {
			*s.Value = resolve(*s.Value)
		}
	}
	location, query, hasQuery := strings.Cut(c.Backend, "?")
	if u, err := url.Parse(location); err == nil && u.Scheme == "sqlite" && backendurl.CheckTypos(c.Backend) == nil { // escaping would hide a typo
		if file, err := sqlitefile.Name(u); err == nil && file != sqlitefile.Memory && resolve(file) != file {
			location = "sqlite:" + escapePath(resolve(file))
		}
	}
	parameters := strings.Split(query, "&")
	for i, parameter := range parameters {
		name, value, _ := strings.Cut(parameter, "=")
		file, err := url.QueryUnescape(value)
		isFile := slices.Contains(fileParameters, backendurl.Fold(name)) && file != "system" // as in sslrootcert=system
		if err == nil && isFile && resolve(file) != file {
			parameters[i] = name + "=" + escapePath(resolve(file))
		}
	}
	c.Backend = location
	if hasQuery {
		c.Backend += "?" + strings.Join(parameters, "&")
	}
}

// escapePath escapes a file's path for use anywhere in a URL.
func escapePath(path string) string {
	return strings.NewReplacer("%2F", "/", "+", "%20").Replace(url.QueryEscape(path))
}
