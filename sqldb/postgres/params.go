package postgres

import (
	"strings"

	"github.com/lockctl/lockctl/internal/connect/backendurl"
)

// execMode is pgx's parameter for how statements are sent. Its value exec needs no prepared statements.
const execMode = "default_query_exec_mode"

// vocabulary defines the parameters of a PostgreSQL URL. Foreign must not capture the name of a run-time parameter.
var vocabulary = backendurl.Vocabulary{
	Variables: true,
	Native: strings.Fields(`ttl poll table leases user password password-file listen pgbouncer schema socket
		host port dbname database passfile service servicefile connect_timeout target_session_attrs
		sslmode sslrootcert sslcert sslkey sslpassword sslsni sslnegotiation sslcertmode channel_binding require_auth
		krbsrvname krbspn min_protocol_version max_protocol_version
		default_query_exec_mode statement_cache_capacity description_cache_capacity application_name options search_path`),
	Reserved: []string{"server_version"},
	Foreign: backendurl.Table{
		"ssl": backendurl.SSLRule(backendurl.ModeRequired), // as in libpq

		"username":                         backendurl.Rename("user"),
		"unix_sock":                        backendurl.Rename("socket"),
		"currentSchema schema_search_path": backendurl.Rename("search_path"),
		"ApplicationName":                  backendurl.Rename("application_name"),
		"connectTimeout":                   backendurl.Rename("connect_timeout"),
		"channelBinding":                   backendurl.Rename("channel_binding"),
		"requireAuth":                      backendurl.Rename("require_auth"),
		"sslNegotiation":                   backendurl.Rename("sslnegotiation"),
		"targetServerType": backendurl.Choice("target_session_attrs", map[string]string{
			"primary master": "read-write", "any preferPrimary": "", "secondary slave": "standby", "preferSecondary preferSlave": "prefer-standby",
		}),
		"sslfactory": backendurl.Choice(backendurl.TLSMode, map[string]string{
			"org.postgresql.ssl.NonValidatingFactory":  backendurl.ModeNoVerify,
			"org.postgresql.ssl.DefaultJavaSSLFactory": backendurl.ModeVerifyFull,
			"org.postgresql.ssl.LibPQFactory":          "",
		}),

		// These reveal a transaction-mode pooler.
		"pool_mode":                   backendurl.Choice("pgbouncer", map[string]string{"transaction statement": "true", "session": ""}),
		"supa workaround":             func(string) (backendurl.Param, error) { return backendurl.Param{Name: "pgbouncer", Value: "true"}, nil },
		"prepared_statements prepare": backendurl.Flag(execMode, "", "exec"),
		"prepareThreshold statement_cache_size prepared_statement_cache_size": unpreparedIfZero,

		"gssencmode":  backendurl.IgnoreOnly("disable allow prefer", "GSSAPI encryption is not supported; use sslmode=verify-full"),
		"requirepeer": backendurl.Refuse("lockctl cannot check the server's user; protect the socket's directory instead"),
		"hostaddr":    backendurl.Refuse("use the address as the URL's host, and set server-name=NAME to verify the certificate"),
		"socketFactory cloudSqlInstance sslhostnameverifier": backendurl.Refuse("Java classes are not supported; remove the parameter"),

		// libpq
		"keepalives keepalives_idle keepalives_interval keepalives_count gsslib gssdelegation": backendurl.Ignore,
		"fallback_application_name load_balance_hosts":                                         backendurl.Ignore,
		// pgxpool
		"pool_max_conns pool_min_conns pool_min_idle_conns pool_max_conn_lifetime pool_max_conn_lifetime_jitter": backendurl.Ignore,
		"pool_max_conn_idle_time pool_health_check_period":                                                       backendurl.Ignore,
		// JDBC
		"loginTimeout socketTimeout tcpKeepAlive tcpNoDelay reWriteBatchedInserts stringtype preferQueryMode autosave": backendurl.Ignore,
		"loadBalanceHosts hostRecheckSeconds defaultRowFetchSize assumeMinServerVersion binaryTransfer loggerLevel":    backendurl.Ignore,
		"preparedStatementCacheQueries preparedStatementCacheSizeMiB useUnicode characterEncoding":                     backendurl.Ignore,
		// Prisma and Node.js
		"connection_limit pool_timeout max_idle_connection_lifetime max_connection_lifetime query_timeout": backendurl.Ignore,
		// Rails
		"pool encoding reconnect checkout_timeout idle_timeout reaping_frequency advisory_locks min_messages": backendurl.Ignore,
		"timeout": backendurl.Ignore,
		// Symfony
		"serverVersion": backendurl.Ignore,
		// SQLAlchemy and Django
		"pool_size pool_recycle pool_pre_ping max_overflow command_timeout async_fallback charset": backendurl.Ignore,
		"conn_max_age conn_health_checks atomic_requests disable_server_side_cursors":              backendurl.Ignore,
	},
}

// unpreparedIfZero is the rule for a number that disables prepared statements if it is 0.
func unpreparedIfZero(value string) (backendurl.Param, error) {
	if value != "0" {
		return backendurl.Param{}, nil
	}
	return backendurl.Param{Name: execMode, Value: "exec"}, nil
}
