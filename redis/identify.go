package redis

import (
	"strconv"
	"strings"

	"github.com/lockctl/lockctl/internal/connect/backendurl"
	"github.com/lockctl/lockctl/internal/input/parse"
)

// Identify returns the identity of the data that a URL selects, without connecting. It is not intended for other programs.
func Identify(rawURL string) (id backendurl.Identity, err error) {
	syntax := syntaxOf("redis", deploymentParams)
	if strings.HasPrefix(rawURL, "redlock") {
		syntax = syntaxOf("redlock", nil)
	}
	u, err := syntax.Parse(rawURL)
	if err != nil {
		return id, err
	}
	db, err := parseDatabase(strings.TrimPrefix(u.Root, "/"), u.DriverParams["db"])
	if err != nil {
		return id, err
	}
	id = u.Identity("/" + strconv.Itoa(db))
	if cluster, _ := parse.Bool(u.DriverParams["cluster"]); cluster {
		id = id.With("cluster", "true")
	}
	return id.With("master", u.DriverParams["master"]).With("prefix", u.DriverParams["prefix"]), nil
}
