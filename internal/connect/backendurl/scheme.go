package backendurl

import (
	"net/url"
	"slices"
	"strings"

	"github.com/lockctl/lockctl/internal/input/parse"
	"github.com/lockctl/lockctl/internal/text/lazyregexp"
)

// schemeAliases maps the schemes of other libraries to lockctl's. It lists each "+driver" suffix, because an unknown
// one could ask for TLS.
var schemeAliases = map[string]string{
	"postgres": "postgis pgsql psql pg pgx pgx5",
	"postgresql": "jdbc:postgresql postgresql+psycopg postgresql+psycopg2 postgresql+psycopg2cffi postgresql+psycopg_async " +
		"postgresql+asyncpg postgresql+pg8000",
	"mysql": "jdbc:mysql jdbc:mariadb mariadb mysql2 trilogy mysqlgis mysql-connector " +
		"mysql+pymysql mysql+mysqldb mysql+mysqlconnector mysql+aiomysql mysql+asyncmy mysql+cymysql mysql+mariadbconnector " +
		"mariadb+pymysql mariadb+mysqldb mariadb+aiomysql mariadb+asyncmy mariadb+mariadbconnector",
	"redis":  "valkey",
	"rediss": "valkeys",
}

// redisSocketSchemes are the schemes whose path is a Redis socket.
const redisSocketSchemes = "unix redis+unix redis+socket redis-socket valkey+unix"

// Canonical rewrites the scheme and the address of another library's URL in lockctl's form, as in mysql:// for
// jdbc:mariadb://, or socket=PATH for a Unix socket. It returns any other text unchanged.
func Canonical(raw string) string {
	original, rest, found := strings.Cut(raw, "://")
	if !found {
		return raw
	}
	userinfo := rest[:userinfoLength(rest)]
	location, query, _ := strings.Cut(rest[len(userinfo):], "?")
	scheme := original
	for name, aliases := range schemeAliases {
		if hasWord(aliases, original) {
			scheme = name
		}
	}
	var added []string
	switch {
	case hasWord(redisSocketSchemes, scheme) && strings.HasPrefix(location, "/"):
		scheme, location, added = "redis", "/", []string{socketParam(location)}
	case hasWord("postgres postgresql mysql", scheme):
		location, added = sqlLocation(location)
	}
	added = append(added, jdbcDefaults(original, query)...)
	if query != "" {
		added = append(added, query)
	}
	if len(added) > 0 {
		location += "?" + strings.Join(added, "&")
	}
	return scheme + "://" + userinfo + location
}

var (
	tcpAddress    = lazyregexp.New(`^tcp\(([^()/@]+)\)(/.*)?$`)          // the Go MySQL driver
	socketAddress = lazyregexp.New(`^(?:unix)?\((/[^()]+)\)(/.*)?$`)     // the Go MySQL driver and MySQL Shell
	escapedSocket = lazyregexp.New(`^(%2[Ff][^/:,]*)(?::(\d+))?(/.*)?$`) // libpq, Django and MySQL Shell
)

// sqlLocation rewrites the address and path of a database URL, and returns the parameters that replace the address.
func sqlLocation(location string) (string, []string) {
	if m := tcpAddress().FindStringSubmatch(location); m != nil {
		return m[1] + m[2], nil
	}
	if m := socketAddress().FindStringSubmatch(location); m != nil {
		return "/" + strings.TrimPrefix(m[2], "/"), []string{socketParam(m[1])}
	}
	m := escapedSocket().FindStringSubmatch(location)
	if m == nil {
		return location, nil
	}
	params := []string{socketParam(m[1])}
	if m[2] != "" { // part of the name of a PostgreSQL socket
		params = append(params, "port="+m[2])
	}
	return "/" + strings.TrimPrefix(m[3], "/"), params
}

// socketParam returns the socket parameter for a percent-encoded path.
func socketParam(path string) string {
	return "socket=" + strings.ReplaceAll(url.QueryEscape(unescapeOrKeep(path)), "%2F", "/")
}

// jdbcDefaults returns the parameters that give a JDBC URL the protection that its own driver would apply.
func jdbcDefaults(scheme, query string) []string {
	if !strings.HasPrefix(scheme, "jdbc:") {
		return nil
	}
	if scheme == "jdbc:mysql" && !setsTLS(query) {
		return []string{"tls=preferred"}
	}
	// With these flags, the drivers verify the server. Other clients take them to mean only encryption.
	flag := map[string]string{"jdbc:postgresql": "ssl", "jdbc:mariadb": "usessl"}[scheme]
	values, _ := url.ParseQuery(strings.ToLower(query))
	enabled, _ := parse.Bool(values.Get(flag))
	if flag != "" && values.Has(flag) && (enabled || values.Get(flag) == "") && !values.Has("sslmode") && !values.Has("tls") {
		return []string{"tls=true"}
	}
	return nil
}

// setsTLS reports whether a query has a TLS parameter in any spelling. It skips the parameters that it cannot translate,
// because the driver either knows them or reports them.
func setsTLS(query string) bool {
	return slices.ContainsFunc(strings.Split(query, "&"), func(parameter string) bool {
		params, _ := Vocabulary{}.Translate(parameter)
		return params.HasTLS()
	})
}
