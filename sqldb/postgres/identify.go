package postgres

import (
	"cmp"
	"context"
	"errors"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/lockctl/lockctl/internal/connect/backendurl"
	"github.com/lockctl/lockctl/internal/input/limitfile"
	"github.com/lockctl/lockctl/internal/text/lazyregexp"
	"github.com/lockctl/lockctl/internal/text/oneline"
	"github.com/lockctl/lockctl/sqldb"
)

// Identify returns the identity of the data that a URL selects, without connecting. It is not intended for other programs.
func Identify(rawURL string) (id backendurl.Identity, err error) {
	t, table, err := readTarget(backendurl.WithoutPasswordFile(rawURL))
	if err != nil {
		return id, err
	}
	config, err := t.configWithoutSecrets()
	if err != nil {
		return id, err
	}
	id = serversOf(config)
	id.Path = "/" + cmp.Or(config.Database, config.User)
	schemas := searchPath(config.RuntimeParams)
	if schema, name, qualified := strings.Cut(table, "."); qualified {
		schemas, table = []string{schema}, name
	}
	if standard, _ := new(sqldb.Options).TableName(); table != standard {
		id = id.With("table", table)
	}
	if len(schemas) == 1 && schemas[0] != "$user" {
		return id.With("schema", schemas[0]), nil
	}
	for i, schema := range schemas {
		if !unquoted().MatchString(schema) {
			schemas[i] = `"` + strings.ReplaceAll(schema, `"`, `""`) + `"`
		}
	}
	id.Login = backendurl.Param{Name: "user", Value: config.User}
	id.LoginSelects = []string{"user", "schema", "search_path"}
	return id.With("search_path", strings.Join(schemas, ",")), nil
}

// Locate returns the qualified lock table that a URL selects. It asks the server if the table depends on the search_path.
// It is not intended for other programs.
func Locate(ctx context.Context, rawURL string) (string, error) {
	t, table, err := readTarget(rawURL)
	if err != nil || strings.Contains(table, ".") {
		return table, err
	}
	db, err := Connect(ctx, t.source, nil)
	if err != nil {
		return "", err
	}
	defer func() { _ = db.Close() }() // it has only read
	l, err := readLayout(ctx, db, table)
	if err != nil {
		return "", Fault(oneline.Error(err))
	}
	return l.own, nil
}

// readTarget parses a URL, and returns its lock table in lowercase, as the server reads it.
func readTarget(rawURL string) (t target, table string, err error) {
	source, o, err := sqldb.ReadURL(rawURL, nil, "postgres", "postgresql")
	if err != nil {
		return t, "", err
	}
	if t, err = parseTarget(source, o); err != nil {
		return t, "", invalidURL(err)
	}
	table, err = o.TableName()
	return t, strings.ToLower(table), err
}

// configWithoutSecrets applies pgx's environment variables and service file. It reads no password or certificate, because
// those files may be missing, or be pipes that can be read only once.
func (t *target) configWithoutSecrets() (*pgconn.Config, error) {
	params := slices.Clone(t.params)
	for name, value := range map[string]string{
		"sslmode": "disable", "sslnegotiation": "postgres", "sslrootcert": "", "sslcert": "", "sslkey": "", "passfile": os.DevNull,
	} {
		params.Set(name, value)
	}
	config, err := parseWithLimits(t.source.URL(), params)
	if errors.Is(err, limitfile.ErrTooLarge) {
		return nil, invalidURL(err)
	}
	if err != nil {
		return nil, invalidURL(errors.New("was rejected by pgx")) // pgx's error repeats the URL
	}
	return &config.Config, nil
}

// serversOf returns an identity that has only the servers of config.
func serversOf(config *pgconn.Config) (id backendurl.Identity) {
	var hosts, ports []string
	hasSocket := false
	for _, server := range append([]*pgconn.FallbackConfig{{Host: config.Host, Port: config.Port}}, config.Fallbacks...) {
		port := strconv.Itoa(int(server.Port))
		hosts, ports = append(hosts, server.Host), append(ports, port)
		hasSocket = hasSocket || backendurl.Network(server.Host) == "unix"
		id.Servers = append(id.Servers, net.JoinHostPort(server.Host, port))
	}
	if hasSocket {
		return backendurl.Identity{}.With("host", strings.Join(hosts, ",")).With("port", strings.Join(ports, ","))
	}
	return id
}

var (
	searchPathOption = lazyregexp.New(`(?:^|\s)(?:-c\s*|--)(?i:search[_-]path)=((?:\\.|\S)*)`)
	optionEscape     = lazyregexp.New(`\\(.)`)
	searchPathItem   = lazyregexp.New(`"((?:[^"]|"")+)"|[^\s,]+`)
)

// searchPath returns the unquoted schemas of the search_path that a connection's run-time parameters set, if any.
func searchPath(params map[string]string) (schemas []string) {
	var list string
	for _, m := range searchPathOption().FindAllStringSubmatch(params["options"], -1) {
		list = optionEscape().ReplaceAllString(m[1], "$1")
	}
	for name, value := range params { // the server applies these after options
		if strings.EqualFold(name, "search_path") {
			list = value
		}
	}
	for _, m := range searchPathItem().FindAllStringSubmatch(list, -1) {
		schemas = append(schemas, cmp.Or(strings.ReplaceAll(m[1], `""`, `"`), strings.ToLower(m[0])))
	}
	return schemas
}
