package mysql

import (
	"cmp"
	"net"
	"strings"

	"github.com/lockctl/lockctl/internal/connect/backendurl"
	"github.com/lockctl/lockctl/sqldb"
)

// Identify returns the identity of the data that a URL selects, without connecting. It is not intended for other programs.
func Identify(rawURL string) (id backendurl.Identity, err error) {
	u, o, err := sqldb.ParseURL(backendurl.WithoutPasswordFile(rawURL), nil, "mysql")
	if err != nil {
		return id, err
	}
	params, err := vocabulary.Translate(u.RawQuery)
	if err != nil {
		return id, invalidURL(err)
	}
	socket, err := params.TakeSocket(u.Hostname())
	if err != nil {
		return id, invalidURL(err)
	}
	if socket == "" {
		id.Servers = []string{net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "3306"))}
	}
	table, err := o.TableName()
	if err != nil {
		return id, err
	}
	id.Path = u.Path
	if database, name, qualified := strings.Cut(table, "."); qualified {
		id.Path, table = "/"+database, name
	}
	if standard, _ := new(sqldb.Options).TableName(); table != standard {
		id = id.With("table", table)
	}
	return id.With("socket", socket), nil
}
