package mysql

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strconv"
	"strings"

	driversql "github.com/go-sql-driver/mysql"

	"github.com/lockctl/lockctl/internal/connect/backendurl"
	"github.com/lockctl/lockctl/internal/connect/tlsconfig"
	"github.com/lockctl/lockctl/internal/input/parse"
	"github.com/lockctl/lockctl/internal/text/lazyregexp"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb"
)

// vocabulary defines the parameters of a MySQL URL. Foreign must not capture the name of a session variable.
var vocabulary = backendurl.Vocabulary{
	Variables: true,
	Native: strings.Fields(`ttl poll table leases user password password-file socket
		allowAllFiles allowCleartextPasswords allowFallbackToPlaintext allowNativePasswords allowOldPasswords charset
		checkConnLiveness clientFoundRows collation columnsWithAlias compress connectionAttributes interpolateParams loc
		maxAllowedPacket multiStatements parseTime readTimeout rejectReadOnly serverPubKey timeTruncate timeout writeTimeout`),
	Reserved: []string{"time_zone", "character_set_results", "tcp_nodelay"},
	Foreign: backendurl.Table{
		"unix_socket socketPath localSocket": backendurl.Rename("socket"),
		"username":                           backendurl.Rename("user"),
		"passwd password":                    backendurl.Rename("password"),
		"enable_cleartext_plugin":            backendurl.Rename("allowCleartextPasswords"),
		"host":                               socketHost,

		"read_default_file read_default_group default_file default_group option_files": backendurl.Refuse(
			"lockctl does not read option files; put their settings in the URL"),
		"socketFactory cloudSqlInstance": backendurl.Refuse("Java socket factories are not supported; connect through a proxy, or set socket=PATH"),
		"serverRSAPublicKeyFile server_public_key server-public-key-path": backendurl.Refuse(
			"RSA key files are not supported; use TLS, with cacert=FILE or fingerprint=SHA256"),
		"allowPublicKeyRetrieval": publicKeyRetrieval,

		// JDBC
		"serverTimezone connectionTimeZone forceConnectionTimeZoneToSession useTimezone useLegacyDatetimeCode": backendurl.Ignore,
		"useJDBCCompliantTimezoneShift zeroDateTimeBehavior tinyInt1isBit useUnicode characterEncoding":        backendurl.Ignore,
		"characterSetResults connectionCollation autoReconnect autoReconnectForPools failOverReadOnly":         backendurl.Ignore,
		"maxReconnects connectTimeout socketTimeout tcpKeepAlive tcpNoDelay useCompression sessionVariables":   backendurl.Ignore,
		"cachePrepStmts prepStmtCacheSize prepStmtCacheSqlLimit useServerPrepStmts rewriteBatchedStatements":   backendurl.Ignore,
		"allowMultiQueries allowLoadLocalInfile useCursorFetch defaultFetchSize useAffectedRows":               backendurl.Ignore,
		"useLocalSessionState cacheResultSetMetadata cacheServerConfiguration elideSetAutoCommits":             backendurl.Ignore,
		"maintainTimeStats nullCatalogMeansCurrent createDatabaseIfNotExist permitMysqlScheme":                 backendurl.Ignore,
		// Prisma and Node.js; Prisma uses schema only with PostgreSQL
		"connection_limit pool_timeout max_idle_connection_lifetime max_connection_lifetime statement_cache_size schema":  backendurl.Ignore,
		"waitForConnections queueLimit multipleStatements dateStrings supportBigNumbers bigNumberStrings enableKeepAlive": backendurl.Ignore,
		"timezone": backendurl.Ignore,
		// Rails
		"pool reconnect encoding checkout_timeout idle_timeout reaping_frequency prepared_statements advisory_locks": backendurl.Ignore,
		// Symfony
		"serverVersion": backendurl.Ignore,
		// SQLAlchemy and Django
		"read_timeout write_timeout binary_prefix local_infile use_pure auth_plugin program_name init_command": backendurl.Ignore,
		"conn_max_age conn_health_checks atomic_requests isolation_level pool_size pool_recycle pool_pre_ping": backendurl.Ignore,
	},
}

// socketHost is the rule for host, with which Django's URLs name a Unix socket.
func socketHost(value string) (backendurl.Param, error) {
	if backendurl.Network(value) != "unix" {
		return backendurl.Param{}, errors.New("put the host before the path, as in mysql://user@host:3306/database")
	}
	return backendurl.Param{Name: "socket", Value: value}, nil
}

// publicKeyRetrieval is the rule for allowPublicKeyRetrieval. Without TLS, the MySQL driver always requests the server's
// public key, so only TLS can honor false.
var publicKeyRetrieval = backendurl.Flag(backendurl.TLSMode, "", backendurl.ModeRequired)

// A target is a parsed MySQL URL.
type target struct {
	source        *sqldb.Source
	paramPassword string // from the password parameter
	config        *driversql.Config
	tls           tlsconfig.Settings // zero if the MySQL driver handles the tls parameter
	certificates  *tlsconfig.Loader  // nil unless tls is enabled
}

// parseTarget parses a URL from which ReadURL has removed its parameters.
func parseTarget(source *sqldb.Source) (*target, error) {
	t := &target{source: source}
	if err := t.parse(source.URL()); err != nil {
		return nil, invalidURL(err)
	}
	return t, nil
}

func invalidURL(problem error) error {
	return &recipes.InvalidError{Field: "URL", Problem: problem.Error()}
}

func (t *target) parse(u *url.URL) error {
	params, err := vocabulary.Translate(u.RawQuery)
	if err != nil {
		return err
	}
	user := params.Take("user")
	if user != "" && u.User != nil && user != u.User.Username() {
		return errors.New("specifies the user twice")
	}
	t.paramPassword = params.Take("password")
	socket, err := params.TakeSocket(u.Hostname())
	if err != nil {
		return err
	}
	// The MySQL driver handles a lone tls parameter if it can, because the value may name a registered configuration.
	if _, err := driversql.ParseDSN("/?tls=" + url.QueryEscape(params.Get("tls"))); err != nil || params.HasTLS("tls") {
		t.tls, err = params.TakeTLS()
		if err != nil {
			return err
		}
	}
	t.config, err = parseConfig(net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "3306")), params)
	if err != nil {
		return err
	}
	t.config.User, t.config.DBName = cmp.Or(user, u.User.Username()), strings.TrimPrefix(u.Path, "/")
	if socket != "" {
		t.config.Net, t.config.Addr = "unix", socket
	}
	t.certificates, err = tlsconfig.Load(t.tls)
	if t.certificates == nil {
		return err
	}
	if t.config.AllowFallbackToPlaintext && t.tls.Level > tlsconfig.Preferred {
		return errors.New("requires TLS but also has allowFallbackToPlaintext: remove allowFallbackToPlaintext")
	}
	t.config.TLS, t.config.AllowFallbackToPlaintext = t.certificates.ConfigFor(t.config.Addr), t.tls.Level == tlsconfig.Preferred
	return nil
}

// parseConfig returns the MySQL driver's configuration for its parameters and session variables.
func parseConfig(addr string, params backendurl.Params) (*driversql.Config, error) {
	for _, name := range []string{"timeout", "readTimeout", "writeTimeout", "timeTruncate"} {
		if !params.Has(name) {
			continue
		}
		d, err := parse.Duration(params.Get(name))
		if err != nil {
			return nil, fmt.Errorf("has an invalid %s: %w", name, err)
		}
		params.Set(name, d.String())
	}
	quoteVariables(params)
	query := params.Encode()
	for parameter := range strings.SplitSeq(query, "&") {
		if problem := parameterProblem(parameter); problem != "" {
			return nil, errors.New(problem)
		}
	}
	// Include the address, because the driver derives the TLS server name from it.
	config, err := driversql.ParseDSN("tcp(" + addr + ")/?" + query)
	if err != nil {
		return nil, fmt.Errorf("has a server address that the MySQL driver rejects: %w", err)
	}
	if !params.Has("charset") { // always set it, because the server may have a different default
		charset, _, _ := strings.Cut(cmp.Or(config.Collation, "utf8mb4"), "_")
		if err := config.Apply(driversql.Charset(charset, config.Collation)); err != nil {
			return nil, err
		}
	}
	if config.Params == nil {
		config.Params = map[string]string{}
	}
	config.Params["autocommit"] = "1"
	config.InterpolateParams = true // one round trip for each statement
	config.Logger = &driversql.NopLogger{}
	return config, nil
}

// needsQuotes matches the values of session variables that are valid SQL only as strings. A query's "+" means a space.
var needsQuotes = map[string]lazyregexp.Regexp{
	"time_zone": lazyregexp.New(`^([+ -]\d\d?:\d\d|[A-Za-z]+(/[\w+ -]+)+)$`),
	"sql_mode":  lazyregexp.New(`^\w+(,\w+)+$`),
}

// quoteVariables adds the missing quotes to values, because the MySQL driver copies them into a SET statement.
func quoteVariables(params backendurl.Params) {
	for i, p := range params {
		if pattern := needsQuotes[strings.ToLower(p.Name)]; pattern != nil && pattern().MatchString(p.Value) {
			params[i].Value = "'" + strings.ReplaceAll(p.Value, " ", "+") + "'"
		}
	}
}

// unsafeCharsets matches the encodings in which a quote can be part of a multibyte character. They are unsafe because
// the driver interpolates lock names into statements. The driver already rejects their collations.
var unsafeCharsets = lazyregexp.New(`(?i)\b(big5|cp932|gb2312|gbk|gb18030|sjis)\b`)

// parameterProblem describes what is wrong with a driver parameter, or returns "" if it is valid.
func parameterProblem(parameter string) string {
	name, value, _ := strings.Cut(parameter, "=")
	switch strings.ToLower(name) {
	case "strict": // the driver panics
		return "sets strict, which the MySQL driver does not support: use sql_mode"
	case "sql_select_limit":
		if limit, err := strconv.Atoi(value); err == nil && limit <= 0 {
			return "sets sql_select_limit to 0, which hides every lock: remove it"
		}
	case "charset", "character_set_client", "character_set_connection", "names":
		if unsafeCharsets().MatchString(value) {
			return fmt.Sprintf("sets %s to %q, in which lock names cannot be escaped safely: omit it or use utf8mb4", name, value)
		}
	}
	config, err := driversql.ParseDSN("/?" + parameter)
	if err == nil {
		config.InterpolateParams = true // makes the driver reject unsafe collations
		_, err = driversql.NewConnector(config)
	}
	if err == nil {
		return ""
	}
	return fmt.Sprintf("has an invalid %s: %v", name, err)
}
