// Package mariaserver runs MariaDB or MySQL servers for tests, using Debian's mariadb-server package or the program that
// ProgramEnv selects. Each server listens on a free loopback port and stores its data in a temporary directory. It
// requires no password and, except with StartDurable, does not flush to disk.
//
// If MariaDB is not installed, the test is skipped, or fails if the CI environment variable is set.
package mariaserver

import (
	"database/sql"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	_ "github.com/go-sql-driver/mysql" // registers the "mysql" driver

	"github.com/lockctl/lockctl/internal/server/freeport"
	"github.com/lockctl/lockctl/internal/testing/testserver"
)

// account runs the server if the current user is root.
const account = "mysql"

// A Server is a running MariaDB or MySQL server.
type Server struct {
	process   *testserver.Server
	program   Program
	home      *testserver.Home
	port      int
	databases atomic.Int64 // a counter for unique database names
}

// noSyncArgs trade durability for speed.
var noSyncArgs = []string{"--innodb-flush-log-at-trx-commit=0", "--innodb-flush-method=nosync"}

// StartIn starts a server with additional arguments, and waits until it is ready. The server flushes to disk, as it does by
// default.
func StartIn(scope *testserver.Scope, args ...string) (*Server, error) {
	home, err := scope.NewHome(account)
	if err != nil {
		return nil, err
	}
	return serve(scope, home, args)
}

// Start starts a server with additional arguments and waits until it is ready. The server stops when the test ends.
func Start(t testing.TB, args ...string) *Server {
	t.Helper()
	return start(t, testserver.NewHome(t, account), slices.Concat(noSyncArgs, args))
}

// StartDurable is like Start, but the server flushes to disk, as it does by default.
func StartDurable(t testing.TB) *Server {
	t.Helper()
	return start(t, testserver.NewHome(t, account), nil)
}

// StartTLS is like Start, but the server also accepts TLS. If files.ClientCA is set, users that were created with
// REQUIRE X509 must present a certificate from that CA.
func StartTLS(t testing.TB, files testserver.TLS, args ...string) *Server {
	t.Helper()
	home := testserver.NewHome(t, account)
	tls := []string{"--ssl-cert=" + home.Copy(t, "server.pem", files.Cert), "--ssl-key=" + home.Copy(t, "server.key", files.Key)}
	if files.ClientCA != "" {
		tls = append(tls, "--ssl-ca="+home.Copy(t, "ca.pem", files.ClientCA))
	}
	return start(t, home, slices.Concat(noSyncArgs, tls, args))
}

// StartCluster starts a Galera cluster in which every server accepts writes. The servers stop when the test ends.
// On MySQL, which has no Galera, it skips the test.
func StartCluster(t testing.TB, n int) []*Server {
	t.Helper()
	if !IsMariaDB(t) {
		t.Skip("Galera requires MariaDB")
	}
	provider := testserver.RequireFile(t, "/usr/lib/galera/libgalera_smm.so")
	var servers []*Server
	var group []string // the members' replication addresses
	for range n {
		listen, err := freeport.Addr()
		if err != nil {
			t.Fatal(err)
		}
		transfers, err := freeport.Addr()
		if err != nil {
			t.Fatal(err)
		}
		group = append(group, listen)
		servers = append(servers, start(t, testserver.NewHome(t, account), slices.Concat(noSyncArgs, []string{
			"--wsrep-on=ON", "--wsrep-provider=" + provider, "--binlog-format=ROW", "--innodb-autoinc-lock-mode=2",
			"--wsrep-cluster-address=gcomm://" + strings.Join(group[:len(group)-1], ","), // empty for the first, which bootstraps
			"--wsrep-node-address=" + listen, "--wsrep-sst-method=rsync", "--wsrep-sst-receive-address=" + transfers,
			"--wsrep-provider-options=gmcast.listen_addr=tcp://" + listen,
		})))
	}
	return servers
}

// serve creates the data in home, and starts a server on it.
func serve(scope *testserver.Scope, home *testserver.Home, args []string) (_ *Server, err error) {
	s := &Server{home: home}
	s.program, err = FindProgram()
	if err != nil {
		return nil, err
	}
	s.port, err = freeport.Port()
	if err != nil {
		return nil, err
	}
	if err := s.program.Initialize(home); err != nil {
		return nil, err
	}
	args = append([]string{"--socket=" + s.Socket(), "--innodb-buffer-pool-size=16M", "--default-time-zone=+05:30"}, args...)
	s.process, err = scope.Start(testserver.Spec{
		Name:    s.program.name(),
		Stop:    syscall.SIGTERM,
		Command: func() *exec.Cmd { return s.program.Command(home, s.port, args...) },
		Ready:   func() error { return s.exec("DO 1") },
	})
	return s, err
}

func start(t testing.TB, home *testserver.Home, args []string) *Server {
	t.Helper()
	s := testserver.Must(t, func(scope *testserver.Scope) (*Server, error) { return serve(scope, home, args) })
	testserver.ReportVersion(t, s.version)
	return s
}

func (s *Server) version() (string, error) {
	db, err := s.open()
	if err != nil {
		return "", err
	}
	defer db.Close()
	var version string
	err = db.QueryRow("SELECT VERSION()").Scan(&version)
	number, suffix, _ := strings.Cut(version, "-")
	return Program{mariaDB: strings.Contains(suffix, "MariaDB")}.name() + " " + number, err
}

// Socket returns the path of the server's Unix socket.
func (s *Server) Socket() string { return s.home.Path("mysql.sock") }

// Exec runs statements as root. It uses the Unix socket, so it also works with --require-secure-transport.
func (s *Server) Exec(t testing.TB, statements ...string) {
	t.Helper()
	for _, statement := range statements {
		if err := s.exec(statement); err != nil {
			t.Fatalf("%s: %v", statement, err)
		}
	}
}

// Shell runs a script as root in the server's command-line client, with the given database selected and additional
// arguments.
func (s *Server) Shell(t testing.TB, database, script string, args ...string) {
	t.Helper()
	if err := s.TryShell(t, database, script, args...); err != nil {
		t.Fatal(err)
	}
}

// TryShell is like Shell, but returns a failure, with the client's output.
func (s *Server) TryShell(t testing.TB, database, script string, args ...string) error {
	t.Helper()
	client := testserver.Find(t, filepath.Join(filepath.Dir(s.program.path), "mysql"), "mariadb")
	cmd := exec.CommandContext(t.Context(), client,
		slices.Concat([]string{"--no-defaults", "--user=root", "--socket=" + s.Socket()}, args, []string{database})...)
	cmd.Stdin = strings.NewReader(script)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", client, err, out)
	}
	return nil
}

// Addr returns the server's address as host:port.
func (s *Server) Addr() string { return fmt.Sprintf("127.0.0.1:%d", s.port) }

// Program returns the path of the server's binary.
func (s *Server) Program() string { return s.program.path }

// Process returns the server's process.
func (s *Server) Process() *os.Process { return s.process.Process() }

// Restart stops the server and starts it again with the same data.
func (s *Server) Restart(t testing.TB) { s.process.Restart(t) }

func (s *Server) open() (*sql.DB, error) { return sql.Open("mysql", "root@unix("+s.Socket()+")/") }

func (s *Server) exec(statement string) error {
	db, err := s.open()
	if err != nil {
		return err
	}
	defer db.Close()
	_, err = db.Exec(statement)
	return err
}

// CreateDatabase creates an empty database and returns its name. The user "root" can access it without a password.
func (s *Server) CreateDatabase() (string, error) {
	name := fmt.Sprintf("test%d", s.databases.Add(1))
	if err := s.exec("CREATE DATABASE " + name); err != nil {
		return "", fmt.Errorf("create database: %w", err)
	}
	return name, nil
}

// CreateUser creates a user without a password, who has every privilege on one database and none on the server.
func (s *Server) CreateUser(name, database string) error {
	if err := s.exec("CREATE USER " + name); err != nil {
		return fmt.Errorf("create user: %w", err)
	}
	return s.exec("GRANT ALL ON " + database + ".* TO " + name)
}

// Database is like CreateDatabase, but fails the test on an error.
func (s *Server) Database(t testing.TB) string {
	t.Helper()
	name, err := s.CreateDatabase()
	testserver.Check(t, err)
	return name
}
