package pgserver

import (
	"context"
	"fmt"
	"os/exec"
	"slices"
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
	data *DataDir
	port int

	process   *testserver.Server
	databases atomic.Int64 // a counter for unique database names
}

// noSyncArgs trade durability for speed.
var noSyncArgs = []string{"-c", "fsync=off", "-c", "full_page_writes=off", "-c", "synchronous_commit=off"}

// StartIn starts a server with additional arguments, and waits until it is ready. The server flushes to disk, as it does by
// default.
func StartIn(scope *testserver.Scope, args ...string) (*Server, error) {
	data, err := initialize(scope)
	if err != nil {
		return nil, err
	}
	return serve(scope, data, args)
}

// Start starts a server with additional arguments, such as "-c", "default_transaction_read_only=on", and waits until
// it is ready. The server stops when the test ends.
func Start(t testing.TB, args ...string) *Server {
	t.Helper()
	return start(t, testserver.Must(t, initialize), slices.Concat(noSyncArgs, args))
}

// StartDurable is like Start, but the server flushes to disk, as it does by default.
func StartDurable(t testing.TB) *Server {
	t.Helper()
	return start(t, testserver.Must(t, initialize), nil)
}

// StartTLS is like Start, but the server also accepts TLS. If files.ClientCA is set, a TLS client must present a
// certificate from that CA.
func StartTLS(t testing.TB, files testserver.TLS, args ...string) *Server {
	t.Helper()
	data := testserver.Must(t, initialize)
	tls := []string{"-c", "ssl=on", "-c", "ssl_cert_file=" + data.home.Copy(t, "server.pem", files.Cert),
		"-c", "ssl_key_file=" + data.home.Copy(t, "server.key", files.Key)}
	if files.ClientCA != "" {
		tls = append(tls, "-c", "ssl_ca_file="+data.home.Copy(t, "ca.pem", files.ClientCA))
		testserver.Check(t, data.prependRule("hostssl all all 127.0.0.1/32 trust clientcert=verify-ca"))
	}
	return start(t, data, slices.Concat(noSyncArgs, tls, args))
}

// StartReplica starts a read-only standby that streams from s. It stops when the test ends. Its databases are those
// of s: to connect, replace the address in a URL from s.Database.
func (s *Server) StartReplica(t testing.TB) *Server {
	t.Helper()
	data := testserver.Must(t, NewDataDir)
	testserver.Check(t, data.CopyFrom(s.port))
	return start(t, data, noSyncArgs)
}

// The names of the roles whose members must log in with a password. Other users need none.
const (
	PasswordRole  = "with_password"
	ClearTextRole = "with_clear_text" // the server asks for the password itself
)

// initialize creates a server's data directory.
func initialize(scope *testserver.Scope) (*DataDir, error) {
	data, err := NewDataDir(scope)
	if err != nil {
		return nil, err
	}
	if err := data.Initialize(); err != nil {
		return nil, err
	}
	return data, data.prependRule("host all +" + PasswordRole + " 127.0.0.1/32 scram-sha-256\n" +
		"host all +" + ClearTextRole + " 127.0.0.1/32 password")
}

// serve starts a server on existing data.
func serve(scope *testserver.Scope, data *DataDir, args []string) (*Server, error) {
	port, err := freeport.Port()
	if err != nil {
		return nil, err
	}
	s := &Server{data: data, port: port}
	s.process, err = scope.Start(testserver.Spec{
		Name:    "PostgreSQL",
		Stop:    syscall.SIGINT,
		Command: func() *exec.Cmd { return data.Command(port, args...) },
		Ready:   func() error { return s.exec(admin, "SELECT 1") },
	})
	return s, err
}

func start(t testing.TB, data *DataDir, args []string) *Server {
	t.Helper()
	s, err := serve(testserver.NewScope(t), data, args)
	testserver.Check(t, err)
	testserver.ReportVersion(t, s.version)
	return s
}

func (s *Server) version() (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), execTimeout)
	defer cancel()
	conn, err := pgx.Connect(ctx, url(s.port, admin))
	if err != nil {
		return "", err
	}
	version, _, _ := strings.Cut(conn.PgConn().ParameterStatus("server_version"), " ") // the packager's name follows
	return "PostgreSQL " + version, conn.Close(ctx)
}

// Program returns the path of the postgres binary.
func (s *Server) Program() string { return s.data.program }

// Restart stops the server and starts it again with the same data.
func (s *Server) Restart(t testing.TB) { s.process.Restart(t) }

// Crash is like Restart, but uses the immediate shutdown mode, so the server starts with crash recovery.
func (s *Server) Crash(t testing.TB) {
	t.Helper()
	testserver.Check(t, s.data.Run("pg_ctl", "stop", "-m", "immediate"))
	s.process.Restart(t)
}

// SocketDir returns the directory of the server's Unix socket. The socket's name contains the port of Addr.
func (s *Server) SocketDir() string { return s.data.home.Dir }

// exec runs one statement in a database, on a new connection.
func (s *Server) exec(database, statement string) error {
	ctx, cancel := context.WithTimeout(context.Background(), execTimeout)
	defer cancel()
	conn, err := pgx.Connect(ctx, url(s.port, database))
	if err != nil {
		return err
	}
	_, err = conn.Exec(ctx, statement)
	if closeErr := conn.Close(ctx); err == nil {
		err = closeErr
	}
	return err
}

func url(port int, database string) string {
	return fmt.Sprintf("postgres://%s@127.0.0.1:%d/%s?sslmode=disable", admin, port, database)
}

// Addr returns the server's address as host:port.
func (s *Server) Addr() string { return fmt.Sprintf("127.0.0.1:%d", s.port) }

// CreateDatabase creates an empty database and returns its URL, which contains Addr. It is safe for concurrent use.
func (s *Server) CreateDatabase() (string, error) {
	name := fmt.Sprintf("test%d", s.databases.Add(1))
	if err := s.exec(admin, "CREATE DATABASE "+name); err != nil {
		return "", fmt.Errorf("create database: %w", err)
	}
	return url(s.port, name), nil
}

// Database is like CreateDatabase, but fails the test on an error.
func (s *Server) Database(t testing.TB) string {
	t.Helper()
	database, err := s.CreateDatabase()
	testserver.Check(t, err)
	return database
}
