// Package mariaserver runs MariaDB servers for tests, using Debian's mariadb-server package. Each server listens on a
// free loopback port and stores its data in a temporary directory. It requires no password and, except with
// StartDurable, does not flush to disk.
//
// If MariaDB is not installed, the test is skipped, or fails if the CI environment variable is set.
package mariaserver

import (
	"database/sql"
	"fmt"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	_ "github.com/go-sql-driver/mysql" // registers the "mysql" driver

	"github.com/lockctl/lockctl/internal/freeport"
	"github.com/lockctl/lockctl/internal/testing/testserver"
)

// A Server is a running MariaDB server.
type Server struct {
	process   *testserver.Server
	home      *testserver.Home
	port      int
	databases atomic.Int64 // a counter for unique database names
}

// noSyncArgs trade durability for speed.
var noSyncArgs = []string{"--innodb-flush-log-at-trx-commit=0", "--innodb-flush-method=nosync"}

// Start starts a server with additional arguments and waits until it is ready. The server stops when the test ends.
func Start(t testing.TB, args ...string) *Server {
	t.Helper()
	return start(t, newHome(t), slices.Concat(noSyncArgs, args))
}

// StartDurable is like Start, but the server flushes to disk, as it does by default.
func StartDurable(t testing.TB) *Server {
	t.Helper()
	return start(t, newHome(t), nil)
}

// StartTLS is like Start, but the server also accepts TLS. If files.ClientCA is set, users that were created with
// REQUIRE X509 must present a certificate from that CA.
func StartTLS(t testing.TB, files testserver.TLS, args ...string) *Server {
	t.Helper()
	home := newHome(t)
	tls := []string{"--ssl-cert=" + home.Copy(t, "server.pem", files.Cert), "--ssl-key=" + home.Copy(t, "server.key", files.Key)}
	if files.ClientCA != "" {
		tls = append(tls, "--ssl-ca="+home.Copy(t, "ca.pem", files.ClientCA))
	}
	return start(t, home, slices.Concat(noSyncArgs, tls, args))
}

// StartCluster starts a Galera cluster in which every server accepts writes. The servers stop when the test ends.
func StartCluster(t testing.TB, n int) []*Server {
	t.Helper()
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
		servers = append(servers, start(t, newHome(t), slices.Concat(noSyncArgs, []string{
			"--wsrep-on=ON", "--wsrep-provider=" + provider, "--binlog-format=ROW", "--innodb-autoinc-lock-mode=2",
			"--wsrep-cluster-address=gcomm://" + strings.Join(group[:len(group)-1], ","), // empty for the first, which bootstraps
			"--wsrep-node-address=" + listen, "--wsrep-sst-method=rsync", "--wsrep-sst-receive-address=" + transfers,
			"--wsrep-provider-options=gmcast.listen_addr=tcp://" + listen,
		})))
	}
	return servers
}

func newHome(t testing.TB) *testserver.Home {
	t.Helper()
	return testserver.NewHome(t, "mysql")
}

func start(t testing.TB, home *testserver.Home, args []string) *Server {
	t.Helper()
	server := testserver.Find(t, "mariadbd", "/usr/sbin/mariadbd")
	install := testserver.Find(t, "mariadb-install-db")
	port, err := freeport.Port()
	if err != nil {
		t.Fatal(err)
	}
	s := &Server{home: home, port: port}
	common := []string{"--no-defaults", "--datadir=" + home.Path("data"), "--tmpdir=" + home.Dir} // concurrent servers would collide in /tmp
	out, err := home.Command(install, append(common, "--auth-root-authentication-method=normal", "--skip-test-db")...).CombinedOutput()
	if err != nil {
		t.Fatalf("mariadb-install-db: %v\n%s", err, out)
	}
	s.process = testserver.Start(t, testserver.Spec{
		Name: "MariaDB",
		Stop: syscall.SIGTERM,
		Command: func() *exec.Cmd {
			return home.Command(server, slices.Concat(common, []string{"--bind-address=127.0.0.1", "--port=" + strconv.Itoa(port),
				"--socket=" + s.Socket(), "--pid-file=" + home.Path("pid"), "--skip-log-bin",
				"--innodb-buffer-pool-size=16M", "--default-time-zone=+05:30"}, args)...)
		},
		Ready: func() error { return s.exec("DO 1") },
	})
	return s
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

// Addr returns the server's address as host:port.
func (s *Server) Addr() string { return fmt.Sprintf("127.0.0.1:%d", s.port) }

// Restart stops the server and starts it again with the same data.
func (s *Server) Restart(t testing.TB) { s.process.Restart(t) }

func (s *Server) exec(statement string) error {
	db, err := sql.Open("mysql", "root@unix("+s.Socket()+")/")
	if err != nil {
		return err
	}
	defer db.Close()
	_, err = db.Exec(statement)
	return err
}

// Database creates an empty database and returns its name. The user "root" can access it without a password.
func (s *Server) Database(t testing.TB) string {
	t.Helper()
	name := fmt.Sprintf("test%d", s.databases.Add(1))
	s.Exec(t, "CREATE DATABASE "+name)
	return name
}
