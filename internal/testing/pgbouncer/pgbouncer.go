// Package pgbouncer runs PgBouncer in front of a test's PostgreSQL server, using Debian's pgbouncer package. It listens
// on a free loopback port, pools by transaction, and requires no password.
//
// If PgBouncer is not installed, the test is skipped, or fails if the CI environment variable is set.
package pgbouncer

import (
	"context"
	"fmt"
	"net"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/lockctl/lockctl/internal/server/freeport"
	"github.com/lockctl/lockctl/internal/testing/pgserver"
	"github.com/lockctl/lockctl/internal/testing/testserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
)

// config leaves the handling of startup parameters and prepared statements at PgBouncer's defaults. auth_user makes
// PgBouncer look up users in PostgreSQL. The short server_login_retry speeds up recovery after PostgreSQL restarts.
const config = `[databases]
* = host=%s port=%s auth_user=postgres

[pgbouncer]
listen_addr = 127.0.0.1
listen_port = %d
unix_socket_dir =
auth_type = trust
auth_file = %s
admin_users = postgres
pool_mode = transaction
max_client_conn = 1000
server_login_retry = 1
log_connections = 0
log_disconnections = 0
%s
`

// A Server is a running PgBouncer.
type Server struct {
	process        *testserver.Server
	addr, upstream string
}

// Start starts PgBouncer for all databases and users of upstream, and waits until it is ready. Each setting is a line
// of the [pgbouncer] section that overrides the default, such as "pool_mode = session" or "default_pool_size = 1".
// PgBouncer stops when the test ends.
func Start(t testing.TB, upstream *pgserver.Server, settings ...string) *Server {
	t.Helper()
	program := testserver.Find(t, "pgbouncer", "/usr/sbin/pgbouncer")
	port, err := freeport.Port()
	if err != nil {
		t.Fatal(err)
	}
	s := &Server{addr: fmt.Sprintf("127.0.0.1:%d", port), upstream: upstream.Addr()}
	upstreamHost, upstreamPort, err := net.SplitHostPort(s.upstream)
	if err != nil {
		t.Fatal(err)
	}
	home := testserver.NewHome(t, "postgres")
	users := home.Write(t, "users.txt", `"postgres" ""`+"\n")
	file := home.Write(t, "pgbouncer.ini", fmt.Sprintf(config, upstreamHost, upstreamPort, port, users, strings.Join(settings, "\n")))
	s.process = testserver.Start(t, testserver.Spec{
		Name:    "PgBouncer",
		Stop:    syscall.SIGKILL, // it has no data
		Command: func() *exec.Cmd { return home.Command(program, file) },
		Ready: func() error {
			_, err := s.admin("SHOW VERSION")
			return err
		},
	})
	testserver.ReportVersion(t, func() (string, error) { return s.admin("SHOW VERSION") })
	return s
}

// admin runs a command in the admin console, and returns the first value of its result.
func (s *Server) admin(command string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), testwait.Timeout)
	defer cancel()
	conn, err := pgconn.Connect(ctx, "postgres://postgres@"+s.addr+"/pgbouncer?sslmode=disable")
	if err != nil {
		return "", err
	}
	defer func() { _ = conn.Close(ctx) }()
	results, err := conn.Exec(ctx, command).ReadAll()
	if err != nil || len(results) == 0 || len(results[0].Rows) == 0 {
		return "", err
	}
	return string(results[0].Rows[0][0]), nil
}

// Addr returns PgBouncer's address as host:port.
func (s *Server) Addr() string { return s.addr }

// URL converts a URL from pgserver.Server.Database to one that connects through PgBouncer.
func (s *Server) URL(direct string) string { return strings.Replace(direct, s.upstream, s.addr, 1) }

// Restart kills PgBouncer and starts it again.
func (s *Server) Restart(t testing.TB) { s.process.Restart(t) }
