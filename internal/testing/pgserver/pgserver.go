package pgserver

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/lockctl/lockctl/internal/freeport"
	"github.com/lockctl/lockctl/internal/testing/testserver"
)

const (
	execTimeout = 60 * time.Second // allows for a busy machine

	admin = "postgres" // the name of the initial user and database
)

// A Server is a running PostgreSQL server.
type Server struct {
	binDir string
	user   *syscall.Credential
	dir    string
	port   int

	process   *testserver.Server
	databases atomic.Int64 // a counter for unique database names
}

// noSyncArgs trade durability for speed.
var noSyncArgs = []string{"-c", "fsync=off", "-c", "full_page_writes=off", "-c", "synchronous_commit=off"}

// Start starts a server and waits until it is ready. The server stops when the test ends.
func Start(t testing.TB) *Server {
	t.Helper()
	return start(t, noSyncArgs)
}

// StartDurable is like Start, but the server flushes to disk, as it does by default.
func StartDurable(t testing.TB) *Server {
	t.Helper()
	return start(t, nil)
}

func start(t testing.TB, args []string) *Server {
	t.Helper()
	s := &Server{binDir: findBinDir(t)}
	var err error
	if s.user, err = serverCredential(); err != nil {
		t.Fatal(err)
	}
	if s.port, err = freeport.Port(); err != nil {
		t.Fatal(err)
	}
	s.makeDir(t)
	if out, err := s.command("initdb", "-D", s.data(), "-U", admin, "-A", "trust", "-E", "UTF8",
		"--locale=C", "--no-sync").CombinedOutput(); err != nil {
		t.Fatalf("initdb: %v\n%s", err, out)
	}
	s.requirePasswords(t)
	s.process = testserver.Start(t, testserver.Spec{
		Name: "PostgreSQL",
		Stop: syscall.SIGINT,
		Command: func() *exec.Cmd {
			return s.command("postgres", append([]string{"-D", s.data(), "-p", strconv.Itoa(s.port),
				"-c", "max_connections=300", // a suite keeps the pools of all its tests open until it ends
				"-c", "listen_addresses=127.0.0.1", "-c", "unix_socket_directories="}, args...)...)
		},
		Ready: func() error { return s.exec(admin, "SELECT 1") },
	})
	return s
}

// PasswordRole is the name of a role whose members must log in with a password. Other users need none.
const PasswordRole = "with_password"

func (s *Server) requirePasswords(t testing.TB) {
	t.Helper()
	rules := filepath.Join(s.data(), "pg_hba.conf")
	others, err := os.ReadFile(rules)
	if err != nil {
		t.Fatal(err)
	}
	first := "host all +" + PasswordRole + " 127.0.0.1/32 scram-sha-256\n"
	if err := os.WriteFile(rules, append([]byte(first), others...), 0o600); err != nil {
		t.Fatal(err)
	}
}

// Program returns the path of the postgres binary.
func (s *Server) Program() string { return filepath.Join(s.binDir, "postgres") }

// Restart stops the server and starts it again with the same data.
func (s *Server) Restart(t testing.TB) { s.process.Restart(t) }

// makeDir creates a temporary directory that the server's user owns. Other users cannot access t.TempDir.
func (s *Server) makeDir(t testing.TB) {
	t.Helper()
	dir, err := os.MkdirTemp("", "pgserver")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	if s.user != nil {
		if err := os.Chown(dir, int(s.user.Uid), int(s.user.Gid)); err != nil {
			t.Fatal(err)
		}
	}
	s.dir = dir
}

func (s *Server) data() string { return filepath.Join(s.dir, "data") }

// command returns a command that runs a PostgreSQL program as the server's user.
func (s *Server) command(program string, args ...string) *exec.Cmd {
	cmd := exec.Command(filepath.Join(s.binDir, program), args...)
	cmd.Dir = s.dir // that user may not have access to the current directory
	cmd.SysProcAttr = procAttr(s.user)
	return cmd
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
