package pgserver

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/lockctl/lockctl/internal/server/freeport"
	"github.com/lockctl/lockctl/internal/testing/testserver"
)

const (
	execTimeout = 60 * time.Second // allows for a busy machine

	admin = "postgres" // the name of the initial user and database
)

// A Server is a running PostgreSQL server.
type Server struct {
	binDir string
	home   *testserver.Home
	port   int

	process   *testserver.Server
	databases atomic.Int64 // a counter for unique database names
}

// noSyncArgs trade durability for speed.
var noSyncArgs = []string{"-c", "fsync=off", "-c", "full_page_writes=off", "-c", "synchronous_commit=off"}

// Start starts a server with additional arguments, such as "-c", "default_transaction_read_only=on", and waits until
// it is ready. The server stops when the test ends.
func Start(t testing.TB, args ...string) *Server {
	t.Helper()
	s := initialize(t)
	s.start(t, slices.Concat(noSyncArgs, args))
	return s
}

// StartDurable is like Start, but the server flushes to disk, as it does by default.
func StartDurable(t testing.TB) *Server {
	t.Helper()
	s := initialize(t)
	s.start(t, nil)
	return s
}

// StartTLS is like Start, but the server also accepts TLS. If files.ClientCA is set, a TLS client must present a
// certificate from that CA.
func StartTLS(t testing.TB, files testserver.TLS, args ...string) *Server {
	t.Helper()
	s := initialize(t)
	tls := []string{"-c", "ssl=on", "-c", "ssl_cert_file=" + s.home.Copy(t, "server.pem", files.Cert),
		"-c", "ssl_key_file=" + s.home.Copy(t, "server.key", files.Key)}
	if files.ClientCA != "" {
		tls = append(tls, "-c", "ssl_ca_file="+s.home.Copy(t, "ca.pem", files.ClientCA))
		s.prependRule(t, "hostssl all all 127.0.0.1/32 trust clientcert=verify-ca")
	}
	s.start(t, slices.Concat(noSyncArgs, tls, args))
	return s
}

// StartReplica starts a read-only standby that streams from s. It stops when the test ends. Its databases are those
// of s: to connect, replace the address in a URL from s.Database.
func (s *Server) StartReplica(t testing.TB) *Server {
	t.Helper()
	replica := newServer(t)
	replica.run(t, "pg_basebackup", "-D", replica.data(), "-d", s.url(admin), "--write-recovery-conf", "--checkpoint=fast", "--no-sync")
	replica.start(t, noSyncArgs)
	return replica
}

func newServer(t testing.TB) *Server {
	t.Helper()
	port, err := freeport.Port()
	if err != nil {
		t.Fatal(err)
	}
	return &Server{binDir: findBinDir(t), home: testserver.NewHome(t, "postgres"), port: port}
}

// PasswordRole is the name of a role whose members must log in with a password. Other users need none.
const PasswordRole = "with_password"

// initialize creates a server's data directory.
func initialize(t testing.TB) *Server {
	t.Helper()
	s := newServer(t)
	s.run(t, "initdb", "-D", s.data(), "-U", admin, "-A", "trust", "-E", "UTF8", "--locale=C", "--no-sync")
	s.prependRule(t, "host all +"+PasswordRole+" 127.0.0.1/32 scram-sha-256")
	return s
}

// prependRule adds an authentication rule that takes precedence over the existing ones.
func (s *Server) prependRule(t testing.TB, rule string) {
	t.Helper()
	const file = "data/pg_hba.conf"
	others, err := os.ReadFile(s.home.Path(file))
	if err != nil {
		t.Fatal(err)
	}
	s.home.Write(t, file, rule+"\n"+string(others))
}

func (s *Server) start(t testing.TB, args []string) {
	t.Helper()
	s.process = testserver.Start(t, testserver.Spec{
		Name: "PostgreSQL",
		Stop: syscall.SIGINT,
		Command: func() *exec.Cmd {
			return s.home.Command(s.Program(), append([]string{"-D", s.data(), "-p", strconv.Itoa(s.port),
				"-c", "max_connections=300", // a suite keeps the pools of all its tests open until it ends
				"-c", "password_encryption=scram-sha-256", // the default is md5 before version 14
				"-c", "listen_addresses=127.0.0.1", "-c", "unix_socket_directories=" + s.SocketDir()}, args...)...)
		},
		Ready: func() error { return s.exec(admin, "SELECT 1") },
	})
	testserver.ReportVersion(t, s.version)
}

func (s *Server) version() (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), execTimeout)
	defer cancel()
	conn, err := pgx.Connect(ctx, s.url(admin))
	if err != nil {
		return "", err
	}
	version, _, _ := strings.Cut(conn.PgConn().ParameterStatus("server_version"), " ") // the packager's name follows
	return "PostgreSQL " + version, conn.Close(ctx)
}

// Program returns the path of the postgres binary.
func (s *Server) Program() string { return filepath.Join(s.binDir, "postgres") }

// Restart stops the server and starts it again with the same data.
func (s *Server) Restart(t testing.TB) { s.process.Restart(t) }

// Crash is like Restart, but uses the immediate shutdown mode, so the server starts with crash recovery.
func (s *Server) Crash(t testing.TB) {
	t.Helper()
	s.run(t, "pg_ctl", "stop", "-D", s.data(), "-m", "immediate")
	s.process.Restart(t)
}

// SocketDir returns the directory of the server's Unix socket. The socket's name contains the port of Addr.
func (s *Server) SocketDir() string { return s.home.Dir }

func (s *Server) data() string { return s.home.Path("data") }

// run runs one of PostgreSQL's programs as the server's user.
func (s *Server) run(t testing.TB, program string, args ...string) {
	t.Helper()
	if out, err := s.home.Command(filepath.Join(s.binDir, program), args...).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", program, err, out)
	}
}

// exec runs one statement in a database, on a new connection.
func (s *Server) exec(database, statement string) error {
	ctx, cancel := context.WithTimeout(context.Background(), execTimeout)
	defer cancel()
	conn, err := pgx.Connect(ctx, s.url(database))
	if err != nil {
		return err
	}
	_, err = conn.Exec(ctx, statement)
	if closeErr := conn.Close(ctx); err == nil {
		err = closeErr
	}
	return err
}

func (s *Server) url(database string) string {
	return fmt.Sprintf("postgres://%s@%s/%s?sslmode=disable", admin, s.Addr(), database)
}

// Addr returns the server's address as host:port.
func (s *Server) Addr() string { return fmt.Sprintf("127.0.0.1:%d", s.port) }

// Database creates an empty database and returns its URL, which contains Addr. It is safe for concurrent use.
func (s *Server) Database(t testing.TB) string {
	t.Helper()
	name := fmt.Sprintf("test%d", s.databases.Add(1))
	if err := s.exec(admin, "CREATE DATABASE "+name); err != nil {
		t.Fatalf("create database: %v", err)
	}
	return s.url(name)
}
