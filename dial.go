package lockctl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"

	"github.com/lockctl/lockctl/internal/connect/backendurl"
	"github.com/lockctl/lockctl/internal/connect/registry"
	"github.com/lockctl/lockctl/recipes"
)

const modulePath = "github.com/lockctl/lockctl"

// A store describes what a URL scheme selects.
type store struct {
	name      string
	pkg       string // the driver's path in this module
	leaseDial string // the function to call instead of Dial, if the store has only leases
}

// stores is indexed by the schemes that backendurl.Canonical returns.
var stores = map[string]store{
	"etcd":       {name: "etcd", pkg: "etcd"},
	"zk":         {name: "ZooKeeper", pkg: "zk"},
	"postgres":   {name: "PostgreSQL", pkg: "sqldb/postgres"},
	"postgresql": {name: "PostgreSQL", pkg: "sqldb/postgres"},
	"mysql":      {name: "MySQL", pkg: "sqldb/mysql"},
	"sqlite":     {name: "SQLite", pkg: "sqldb/sqlite"},
	"redis":      {name: "Redis", pkg: "redis"},
	"rediss":     {name: "Redis", pkg: "redis"},
	"redlock":    {name: "Redlock", pkg: "redis", leaseDial: "DialRedlock"},
	"redlocks":   {name: "Redlock", pkg: "redis", leaseDial: "DialRedlock"},
	"k8s":        {name: "Kubernetes", pkg: "k8s", leaseDial: "Dial"},
	"dynamodb":   {name: "DynamoDB", pkg: "dynamodb", leaseDial: "Dial"},
}

// Dial connects to the backend at url, and returns a client that runs every recipe. It accepts the same URLs as the
// lockctl command for etcd, ZooKeeper, PostgreSQL, MySQL, MariaDB, SQLite and Redis, and creates any missing tables.
// As with database/sql, the program must import the driver of each store that it supports:
//
//	import _ "github.com/lockctl/lockctl/sqldb/postgres"
//
// A nil opts selects the defaults. Set AllowUnavailable to get a client even if the backend is down. Other settings,
// such as the TTL, are URL parameters. The driver's warnings go to Trace.Warned, or else to the default logger of
// log/slog. ctx limits only the call, not the lifetime of the client. Dial is safe for concurrent use.
//
// Dial returns [recipes.ErrInvalid] if the URL or options are invalid, the driver is not imported, or the URL selects only
// leases. It returns [recipes.ErrDenied] if access is denied, and [recipes.ErrUnavailable] if the backend is
// unreachable. Errors never contain the URL's password.
func Dial(ctx context.Context, url string, opts *recipes.ClientOptions) (*recipes.Client, error) {
	dial, problem := findDriver(url, registry.Lookup)
	if dial == nil {
		return nil, &recipes.InvalidError{Field: "URL", Problem: problem}
	}
	o := *cmp.Or(opts, &recipes.ClientOptions{})
	return dial(ctx, url, o, func(problem string) {
		w := &recipes.Warning{Level: slog.LevelWarn, Message: "backend is misconfigured", Err: errors.New(problem)}
		if ctx := context.WithoutCancel(ctx); o.Trace != nil && o.Trace.Warned != nil {
			o.Trace.Warned(ctx, w)
		} else {
			slog.Log(ctx, w.Level, "lockctl: "+w.Message, "error", problem)
		}
	})
}

// findDriver returns the driver for a URL, or else the reason why there is none. The reason does not quote an unknown
// scheme, which could be a password.
func findDriver(url string, lookup func(pkg string) registry.DialFunc) (dial registry.DialFunc, problem string) {
	const mustBegin = "must begin with etcd://, zk://, postgres://, mysql://, redis://, rediss:// or sqlite:"
	scheme, _, _ := strings.Cut(backendurl.Canonical(url), ":")
	s, known := stores[scheme]
	switch {
	case url == "":
		return nil, "is empty; it " + mustBegin
	case !known:
		return nil, cmp.Or(backendurl.StartProblem(url), mustBegin)
	case s.leaseDial != "":
		return nil, fmt.Sprintf("selects %s, which has only leases and cannot run every recipe: call %s in package %s/%s instead",
			s.name, s.leaseDial, modulePath, s.pkg)
	}
	if dial = lookup(s.pkg); dial == nil {
		problem = fmt.Sprintf(`selects %s, whose driver is not linked into this program: add import _ "%s/%s"`, s.name, modulePath, s.pkg)
	}
	return dial, problem
}
