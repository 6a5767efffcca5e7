package zk

import (
	"cmp"

	"github.com/lockctl/lockctl/internal/connect/backendurl"
)

// Identify returns the identity of the data that a URL selects, without connecting. It is not intended for other programs.
func Identify(rawURL string) (id backendurl.Identity, err error) {
	u, err := backendurl.Parse(rawURL, scheme, defaultPort, urlParameters...)
	if err != nil {
		return id, err
	}
	return u.Identity(cmp.Or(u.Root, DefaultRoot)), nil
}
