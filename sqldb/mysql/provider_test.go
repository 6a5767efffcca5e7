package mysql_test

import (
	"context"
	"database/sql"
	"io"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/mariaserver"
	"github.com/lockctl/lockctl/internal/testing/testcert"
	"github.com/lockctl/lockctl/internal/testing/testserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tlstest"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb"
	"github.com/lockctl/lockctl/sqldb/mysql"
)

// createUser creates an account for both TCP and socket connections.
func createUser(t *testing.T, server *mariaserver.Server, name, clauses string) {
	for _, account := range []string{name + "@'127.0.0.1'", name + "@'localhost'"} {
		server.Exec(t, "CREATE USER "+account+" "+clauses)
		server.Exec(t, "GRANT ALL ON *.* TO "+account)
	}
}

func TestSharedTLSParameters(t *testing.T) {
	t.Parallel()
	tlstest.Run(t, tlstest.Store{
		Start: func(t *testing.T, files testserver.TLS) string {
			server := mariaserver.StartTLS(t, files)
			createUser(t, server, "ann", map[bool]string{false: "REQUIRE SSL", true: "REQUIRE X509"}[files.ClientCA != ""])
			return "mysql://ann@" + server.Addr() + "/" + server.Database(t)
		},
		Dial: func(ctx context.Context, url string, timeout time.Duration) (io.Closer, error) {
			return mysql.DialLeases(ctx, url, &sqldb.Options{Lease: recipes.LeaseOptions{Client: recipes.ClientOptions{ConnectTimeout: timeout}}})
		},
	})
}

// TestForeignURLs checks that each URL reaches the same lock. The user ann can log in only over TLS.
func TestForeignURLs(t *testing.T) {
	t.Parallel()
	ca := testcert.NewAuthority(t, "ca")
	var files testserver.TLS
	files.Cert, files.Key = ca.Server(t)
	server := mariaserver.StartTLS(t, files)
	createUser(t, server, "ann", "IDENTIFIED BY 'hunter2' REQUIRE SSL")
	createUser(t, server, "bob", "IDENTIFIED BY 'hunter2'")
	db := server.Database(t)
	expand := strings.NewReplacer("{at}", server.Addr()+"/"+db, "{addr}", server.Addr(), "{db}", db, "{ca}", ca.File,
		"{socket}", server.Socket(), "{escaped}", url.PathEscape(server.Socket())).Replace
	locktest.Lock(t, newMutex(t, dial(t, expand("mysql://root@{at}")), "job").TryLock)

	for _, raw := range []string{
		"mysql://ann:hunter2@{at}?ssl-mode=REQUIRED",
		"mysql://ann:hunter2@{at}?ssl-mode=PREFERRED",
		"mysql://bob:hunter2@{at}?ssl-mode=DISABLED",
		"mysql://ann:hunter2@{at}?sslmode=require",
		"mysql://ann:hunter2@{at}?sslaccept=strict&sslcert={ca}&connection_limit=5&pool_timeout=2&connect_timeout=5",
		"mysql://ann:hunter2@{at}?sslaccept=accept_invalid_certs",
		`mysql://ann:hunter2@{at}?ssl={"rejectUnauthorized":true}&cacert={ca}`,
		`mysql://ann:hunter2@{at}?ssl={"rejectUnauthorized":false}&timezone=Z`,
		"mysql2://ann:hunter2@{at}?ssl_mode=verify_identity&sslca={ca}&pool=5&reconnect=true&encoding=utf8mb4",
		"mysql+pymysql://ann:hunter2@{at}?charset=utf8mb4&ssl_ca={ca}&ssl_verify_cert=true&ssl_verify_identity=true",
		"jdbc:mysql://{at}?user=ann&password=hunter2",
		"jdbc:mysql://{at}?user=ann&Password=hunter2", // as a session variable, it would run SET PASSWORD
		"jdbc:mysql://{at}?user=ann&password=hunter2&useSSL=true&requireSSL=true&enabledTLSProtocols=TLSv1.2",
		"jdbc:mysql://{at}?user=bob&password=hunter2&useSSL=false&allowPublicKeyRetrieval=true&serverTimezone=Europe/Berlin&useUnicode=true",
		"jdbc:mariadb://{at}?user=ann&password=hunter2&useSsl=true&serverSslCert={ca}",
		"mysql://bob:hunter2@tcp({addr})/{db}?parseTime=true",
		"mysql://bob:hunter2@localhost/{db}?socket={socket}",
		"mysql+pymysql://bob:hunter2@/{db}?unix_socket={socket}",
		"mysql://bob:hunter2@unix({socket})/{db}",
		"mysql://bob:hunter2@{escaped}/{db}",
	} {
		t.Run(raw, func(t *testing.T) {
			_, err := newMutex(t, dial(t, expand(raw)), "job").TryLock(testwait.Context(t))
			require.ErrorIs(t, err, recipes.ErrHeld)
		})
	}
	for raw, want := range map[string]string{
		"mysql://ann:hunter2@{at}":                                          "add tls=true",
		"mysql://ann:hunter2@{at}?sslaccept=strict":                         "add cacert=FILE",
		"mysql://ann:hunter2@{at}?ssl=true":                                 "add cacert=FILE",
		"jdbc:mariadb://{at}?user=root&useSsl=true":                         "add cacert=FILE",
		"mysql://root@{at}?ssl-mod=REQUIRED":                                `"ssl-mod"; did you mean ssl-mode?`,
		"mysql://root@{at}?serverTimzone=Europe/Berlin":                     `"serverTimzone"; did you mean serverTimezone?`,
		"mysql://root@{at}?pasword=(hunter2":                                `"pasword"; did you mean password?`,
		"mysql://root@{at}?sql_mode=ANSI&TTL=5s":                            `"TTL"; did you mean ttl?`,
		"mysql://root@{at}?time_zone='nowhere'":                             "server variable time_zone",
		"mysql://root@{at}?sslidentity=client.p12":                          "cert=FILE and key=FILE",
		"mysql://root@{at}?socket={socket}":                                 "both a host and a Unix socket",
		"mysql://root@{at}?ssl-mode=REQUIRED&allowFallbackToPlaintext=true": "remove allowFallbackToPlaintext",
	} {
		t.Run(raw, func(t *testing.T) {
			_, err := mysql.DialLeases(testwait.Context(t), expand(raw), nil)
			require.ErrorContains(t, err, want)
			require.NotContains(t, err.Error(), "hunter2")
		})
	}
	t.Run("session variables are not translated", func(t *testing.T) {
		pool, err := sql.Open("mysql", "root@tcp("+server.Addr()+")/")
		require.NoError(t, err)
		defer pool.Close()
		pool.SetMaxIdleConns(0) // each statement gets a new session
		rows, err := pool.QueryContext(t.Context(), "SHOW SESSION VARIABLES")
		require.NoError(t, err)
		defer rows.Close()
		kept := 0
		for rows.Next() {
			var name, value string
			require.NoError(t, rows.Scan(&name, &value))
			if mysql.KeepsParameter(name) && mysql.KeepsParameter(strings.ToUpper(name)) {
				kept++
				continue
			}
			_, err := pool.ExecContext(t.Context(), "SET SESSION "+name+" = DEFAULT")
			assert.Error(t, err, "%s is a session variable", name)
		}
		require.NoError(t, rows.Err())
		require.Greater(t, kept, 100)
	})
}
