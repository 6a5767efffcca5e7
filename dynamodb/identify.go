package dynamodb

import (
	"cmp"
	"net/url"
	"strings"

	"github.com/lockctl/lockctl/internal/connect/backendurl"
)

// Identify returns the identity of the data that a URL selects, without connecting. It is not intended for other programs.
func Identify(rawURL string) (id backendurl.Identity, err error) {
	var o Options
	region, endpoint, err := parseURL(rawURL, &o)
	if err != nil {
		return id, err
	}
	u, err := url.Parse(endpoint)
	if err != nil {
		return id, invalidURL("has an endpoint that cannot be parsed")
	}
	public := url.URL{Scheme: u.Scheme, Host: strings.ToLower(u.Host), Path: strings.TrimSuffix(u.Path, "/")}
	id.Servers, id.Path = []string{region}, "/"+cmp.Or(o.Table, defaultTable)
	return id.With("endpoint", public.String()), nil
}
