package postgres_test

import (
	"context"
	"io"
	"net"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/pgbouncer"
	"github.com/lockctl/lockctl/internal/testing/pgserver"
	"github.com/lockctl/lockctl/internal/testing/testcert"
	"github.com/lockctl/lockctl/internal/testing/testserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tlstest"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb"
	"github.com/lockctl/lockctl/sqldb/postgres"
)

func TestSharedTLSParameters(t *testing.T) {
	t.Parallel()
	tlstest.Run(t, tlstest.Store{
		Start: func(t *testing.T, files testserver.TLS) string {
			database := pgserver.StartTLS(t, files).Database(t)
			require.NoError(t, dial(t, database).Close()) // creates the table
			database, _, _ = strings.Cut(database, "?")
			return database
		},
		Dial: func(ctx context.Context, url string, timeout time.Duration) (io.Closer, error) {
			lease := recipes.LeaseOptions{Client: recipes.ClientOptions{ConnectTimeout: timeout}}
			return postgres.DialLeases(ctx, url, &postgres.Options{Options: sqldb.Options{Lease: lease}})
		},
	})
}

// TestForeignURLs checks that each URL reaches the lock table in the expected schema.
func TestForeignURLs(t *testing.T) {
	t.Parallel()
	ca := testcert.NewAuthority(t, "ca")
	var files testserver.TLS
	files.Cert, files.Key = ca.Server(t)
	server := pgserver.StartTLS(t, files)
	direct := server.Database(t)
	u, err := url.Parse(direct)
	require.NoError(t, err)
	_, port, _ := net.SplitHostPort(server.Addr())
	expand := strings.NewReplacer("{at}", u.Host+u.Path, "{pooler}", pgbouncer.Start(t, server).Addr()+u.Path, "{db}", u.Path[1:], "{ca}", ca.File,
		"{other}", testcert.NewAuthority(t, "other").File, "{dir}", server.SocketDir(), "{escaped}", url.PathEscape(server.SocketDir()), "{port}", port).Replace
	db := openDB(t, direct)
	exec(t, db, "CREATE SCHEMA app", "CREATE SCHEMA fresh", `CREATE SCHEMA "App"`)
	schemaOf := map[string]string{
		"postgresql://postgres@{at}?sslmode=require&channel_binding=prefer&gssencmode=disable":                         "public",
		"postgresql://postgres@{at}?keepalives=1&keepalives_idle=30&sslcompression=0&ssl_min_protocol_version=TLSv1.3": "public",
		"postgres://postgres@{at}?sslmode=no-verify&pool=5&encoding=unicode&pool_max_conns=4":                          "public",
		"postgres://postgres@{at}?ssl=true":                                                                 "public",
		"postgres://postgres@{at}?sslmode=verify-full&sslrootcert={ca}":                                     "public",
		"postgres://postgres@{at}?sslmode=disable&sslrootcert={ca}":                                         "public",
		"postgresql+asyncpg://postgres@{at}?ssl=require&prepared_statement_cache_size=0":                    "public",
		"postgresql://postgres@{at}?schema=app&connection_limit=1&sslaccept=strict&sslcert={ca}":            "app",
		"postgresql://postgres@{at}?schema=App&sslmode=require&sslcert={ca}":                                "App",
		"jdbc:postgresql://{at}?user=postgres&currentSchema=app&ApplicationName=x&targetServerType=primary": "app",
		"jdbc:postgresql://{at}?user=postgres&ssl=true&sslfactory=org.postgresql.ssl.NonValidatingFactory":  "public",
		"postgres://postgres@{pooler}?pgbouncer=true&connection_limit=1":                                    "public",
		"postgres://postgres@{pooler}?pgbouncer=true&schema=public":                                         "public",
		"postgres://postgres@{pooler}?pgbouncer=true&schema=app":                                            "app",
		"postgres://postgres@{pooler}?supa=base-pooler.x":                                                   "public",
		"jdbc:postgresql://{pooler}?user=postgres&prepareThreshold=0":                                       "public",
		"postgres://postgres@/{db}?host={dir}&port={port}&sslmode=require":                                  "public",
		"postgres://postgres@localhost:{port}/{db}?socket={dir}":                                            "public",
		"postgresql+pg8000://postgres@/{db}?unix_sock={dir}/.s.PGSQL.{port}":                                "public",
		"postgres://postgres@{escaped}:{port}/{db}":                                                         "public",
	}
	for _, quoted := range []string{"public", "app", `"App"`} { // a second table makes the default name ambiguous
		schema := strings.Trim(quoted, `"`)
		locktest.Lock(t, mutex(t, dial(t, direct+"&search_path="+quoted), schema).TryLock)
		for raw := range schemaOf {
			if schemaOf[raw] == schema {
				t.Run(raw, func(t *testing.T) {
					_, err := mutex(t, dial(t, expand(raw)), schema).TryLock(testwait.Context(t))
					require.ErrorIs(t, err, recipes.ErrHeld)
				})
			}
		}
	}
	for raw, want := range map[string]string{
		"jdbc:postgresql://{at}?user=postgres&ssl=true":                    "add cacert=FILE",
		"postgres://postgres@{at}?sslmode=verify-full":                     "add cacert=FILE",
		"postgres://postgres@{at}?sslmode=require&sslcert={other}":         "set cacert=FILE",
		"postgres://postgres@{at}?sslmode=disable&cacert={ca}":             "contradict",
		"postgres://postgres@{at}?sslmode=verify-full&tls=skip-verify":     "contradict",
		"postgres://postgres@{at}?cacert=missing":                          "cacert file that cannot be read",
		"postgres://postgres@{at}?sslmode=require&channel_binding=require": "channel", // the server asks for no password
		"postgres://postgres@{at}?gssencmode=require":                      "GSSAPI encryption is not supported",
		"postgres://postgres@{at}?sslcrl=root.crl":                         "revoked",
		"postgres://postgres@{at}?sslmod=require":                          `"sslmod"; did you mean sslmode?`,
		"postgres://postgres@{at}?chanel_binding=require":                  "did you mean channel_binding?",
		"postgres://postgres@{at}?pgbounser=true":                          `"pgbounser"; did you mean pgbouncer?`,
		"postgres://postgres@{pooler}?pgbounser=true":                      "did you mean pgbouncer?",
		"postgres://postgres@{pooler}?pgbouncer=true&schema=fresh":         "to share locks, set table=public.distributed_locks",
		"postgres://postgres@{pooler}?schema=app":                          "pgbouncer=true&schema=NAME",
		"postgres://postgres@/{db}?socket={dir}&port={port}&tls=true":      "Unix socket",
	} {
		t.Run(raw, func(t *testing.T) {
			_, err := postgres.DialLeases(testwait.Context(t), expand(raw), nil)
			require.ErrorContains(t, err, want)
		})
	}
	t.Run("channel binding", func(t *testing.T) {
		err := dialAndLock(t, expand("postgresql://ann@{at}?sslmode=require&channel_binding=require&search_path=public&password-file=")+createPasswordUser(t, db))
		if postgres.PgxSupports("channel_binding") {
			require.NoError(t, err)
		} else {
			require.ErrorContains(t, err, "upgrade github.com/jackc/pgx")
		}
	})
	t.Run("run-time parameters are not translated", func(t *testing.T) {
		var names string
		require.NoError(t, db.QueryRow("SELECT string_agg(name, ' ') FROM pg_settings WHERE context IN ('user', 'superuser', 'backend', 'superuser-backend')").Scan(&names))
		require.Contains(t, names, "statement_timeout")
		for name := range strings.FieldsSeq(names + " role app.tenant") {
			require.True(t, postgres.KeepsParameter(name), name)
		}
	})
}

// TestExplicitTLSOverridesEnvironment checks lockctl's parameters against libpq's environment variables.
func TestExplicitTLSOverridesEnvironment(t *testing.T) {
	ca := testcert.NewAuthority(t, "ca")
	var files testserver.TLS
	files.Cert, files.Key = ca.Server(t)
	database, _, _ := strings.Cut(pgserver.StartTLS(t, files).Database(t), "?")
	t.Setenv("PGSSLMODE", "disable")
	t.Setenv("PGSSLROOTCERT", testcert.NewAuthority(t, "other").File)
	require.ErrorContains(t, dialAndLock(t, database+"?tls=true"), "unknown authority")
	require.NoError(t, dialAndLock(t, database+"?cacert="+ca.File))
	require.NoError(t, dialAndLock(t, database+"?tls=skip-verify"))
}

// TestRequiredAuthenticationIsNeverIgnored connects to a server that asks for no password. Depending on its version, pgx
// either enforces each setting or lacks it.
func TestRequiredAuthenticationIsNeverIgnored(t *testing.T) {
	database := pgserver.Start(t).Database(t)
	require.Error(t, dialAndLock(t, database+"&require_auth=scram-sha-256"))
	for variable, value := range map[string]string{"PGCHANNELBINDING": "require", "PGREQUIREAUTH": "scram-sha-256"} {
		t.Setenv(variable, value)
		require.Error(t, dialAndLock(t, database), variable)
		t.Setenv(variable, "")
	}
	t.Setenv("PGCHANNELBINDING", "prefer")
	require.NoError(t, dialAndLock(t, database))
}
