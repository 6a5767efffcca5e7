// Package redisserver runs Redis for tests, using Debian's redis-server package or the program that ProgramEnv selects:
// standalone servers, a master with a replica and Sentinels, or a cluster. Each server listens on a free loopback port
// and stores its data in a temporary directory.
//
// If Redis is not installed, the test is skipped, or fails if the CI environment variable is set.
package redisserver

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockctl/lockctl/internal/server/freeport"
	"github.com/lockctl/lockctl/internal/testing/testserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
)

// ProgramEnv is the environment variable for the path of a redis-server or valkey-server to run instead of Debian's.
const ProgramEnv = "TEST_REDIS"

// A Program is the path of an installed Redis or Valkey server.
type Program string

// FindProgram returns the server that ProgramEnv selects, or else the installed Redis.
func FindProgram() (Program, error) {
	path, err := testserver.Locate(ProgramEnv, "redis-server")
	return Program(path), err
}

// Command returns a command that runs the server on the data in dir and on a loopback port, with additional arguments.
// The server takes no snapshots.
func (p Program) Command(dir string, port int, args ...string) *exec.Cmd {
	return exec.Command(string(p), append([]string{"--port", strconv.Itoa(port), "--bind", "127.0.0.1", "--dir", dir, "--save", ""}, args...)...)
}

// A Server is a running Redis server.
type Server struct {
	process *testserver.Server
	program Program
	addr    string
}

// StartIn starts a server with additional arguments, and waits until it is ready.
func StartIn(scope *testserver.Scope, args ...string) (*Server, error) {
	port, err := freeport.Port()
	if err != nil {
		return nil, err
	}
	return serve(scope, port, args)
}

// Start starts a server with additional arguments and waits until it is ready. Acknowledged writes survive a restart.
// The server stops when the test ends.
func Start(t testing.TB, args ...string) *Server {
	t.Helper()
	return start(t, freePort(t), append([]string{"--appendonly", "yes", "--appendfsync", "no"}, args...)...)
}

// StartEphemeral starts a server that loses all data when it restarts.
func StartEphemeral(t testing.TB) *Server {
	t.Helper()
	return start(t, freePort(t), "--save", "")
}

func serve(scope *testserver.Scope, port int, args []string) (*Server, error) {
	program, err := FindProgram()
	if err != nil {
		return nil, err
	}
	dir, err := scope.Mkdir("redis")
	if err != nil {
		return nil, err
	}
	s := &Server{program: program, addr: fmt.Sprint("127.0.0.1:", port)}
	s.process, err = scope.Start(testserver.Spec{
		Name:       "Redis",
		Stop:       syscall.SIGTERM,
		RepeatStop: true, // a replica refuses to exit while it writes its first append-only file
		Command:    func() *exec.Cmd { return program.Command(dir, port, args...) },
		Ready:      func() error { return s.do("ping") },
	})
	return s, err
}

func start(t testing.TB, port int, args ...string) *Server {
	t.Helper()
	s := testserver.Must(t, func(scope *testserver.Scope) (*Server, error) { return serve(scope, port, args) })
	testserver.ReportVersion(t, s.version)
	return s
}

func freePort(t testing.TB) int {
	t.Helper()
	port, err := freeport.Port()
	testserver.Check(t, err)
	return port
}

// Program returns the path of the server's binary.
func (s *Server) Program() string { return string(s.program) }

// Addr returns the server's address as host:port.
func (s *Server) Addr() string { return s.addr }

// Restart stops the server and starts it again.
func (s *Server) Restart(t testing.TB) { s.process.Restart(t) }

// Process returns the server's process.
func (s *Server) Process() *os.Process { return s.process.Process() }

// Client returns a new client, which is closed when the test ends.
func (s *Server) Client(t testing.TB) *redis.Client {
	c := redis.NewClient(&redis.Options{Addr: s.addr, ContextTimeoutEnabled: true})
	t.Cleanup(func() { _ = c.Close() }) // the test may have closed it
	return c
}

// do runs a command on a new connection.
func (s *Server) do(args ...any) error {
	c := redis.NewClient(&redis.Options{Addr: s.addr, MaxRetries: -1, ContextTimeoutEnabled: true})
	defer func() { _ = c.Close() }()
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	return c.Do(ctx, args...).Err()
}

// A Failover is a master and a replica that are monitored by Sentinels.
type Failover struct {
	Master, Replica *Server
	Sentinels       []string // the Sentinels' addresses
	Name            string   // the master's name in Sentinel

	SentinelServers []*Server // in the order of Sentinels
}

// StartFailover starts a master, a replica and three Sentinels. They stop when the test ends.
func StartFailover(t testing.TB) *Failover {
	t.Helper()
	return StartFailoverWith(t, map[string]int{"down-after-milliseconds": 1000, "failover-timeout": 5000})
}

// StartFailoverWith is like StartFailover, but the Sentinels have stock timings, except for the given settings.
func StartFailoverWith(t testing.TB, settings map[string]int) *Failover {
	t.Helper()
	master := Start(t, "--repl-diskless-sync-delay", "0") // do not wait for more replicas
	_, port, _ := net.SplitHostPort(master.addr)
	f := &Failover{Master: master, Name: "locks", Replica: Start(t, "--replicaof", "127.0.0.1", port)}
	testwait.Eventually(t, "the replica to sync", func() bool {
		return f.Replica.info("master_link_status") == "up"
	})
	for range 3 {
		sentinelPort := freePort(t)
		file := filepath.Join(t.TempDir(), "sentinel.conf")
		config := fmt.Sprintf("port %d\nbind 127.0.0.1\ndir %s\nsentinel monitor %s 127.0.0.1 %s 2\n", sentinelPort, filepath.Dir(file), f.Name, port)
		for name, value := range settings {
			config += fmt.Sprintf("sentinel %s %s %d\n", name, f.Name, value)
		}
		if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
			t.Fatal(err)
		}
		s := &Server{program: master.program, addr: fmt.Sprint("127.0.0.1:", sentinelPort)}
		s.process = testserver.Start(t, testserver.Spec{
			Name:    "Sentinel",
			Stop:    syscall.SIGTERM,
			Command: func() *exec.Cmd { return exec.Command(s.Program(), file, "--sentinel") },
			Ready:   func() error { return s.do("ping") },
		})
		f.Sentinels, f.SentinelServers = append(f.Sentinels, s.addr), append(f.SentinelServers, s)
	}
	for _, addr := range f.Sentinels {
		c := redis.NewSentinelClient(&redis.Options{Addr: addr})
		t.Cleanup(func() { _ = c.Close() })
		testwait.Eventually(t, "the Sentinels to discover each other", func() bool {
			info, err := c.Master(context.Background(), f.Name).Result()
			return err == nil && info["num-other-sentinels"] == "2" && info["num-slaves"] == "1"
		})
	}
	return f
}

// SetPasswords sets one password on the master and the replica, and another on the Sentinels. Both belong to the user
// "default".
func (f *Failover) SetPasswords(t testing.TB, servers, sentinels string) {
	t.Helper()
	must := func(s *Server, args ...any) {
		t.Helper()
		if err := s.do(args...); err != nil {
			t.Fatalf("%v: %v", args[:2], err)
		}
	}
	for _, s := range []*Server{f.Replica, f.Master} {
		must(s, "config", "set", "masterauth", servers) // one setting per command before Redis 7
		must(s, "config", "set", "requirepass", servers)
	}
	for _, addr := range f.Sentinels {
		s := &Server{addr: addr}
		must(s, "sentinel", "set", f.Name, "auth-pass", servers)
		must(s, "sentinel", "config", "set", "sentinel-pass", sentinels) // for connections between Sentinels
		must(s, "acl", "setuser", "default", "resetpass", ">"+sentinels) // equivalent to requirepass
	}
}

// busOffset is the distance from a cluster node's client port to its bus port. It is fixed before Redis 7.
const busOffset = 10000

// StartCluster starts a cluster of three masters and waits until it is ready. The servers stop when the test ends.
func StartCluster(t testing.TB) []*Server {
	t.Helper()
	return startCluster(t, "--cluster-node-timeout", "2000")
}

// StartReplicatedCluster is like StartCluster, but the first master has a replica, and the servers have stock timings,
// except for what args sets.
func StartReplicatedCluster(t testing.TB, args ...string) (masters []*Server, replica *Server) {
	t.Helper()
	args = append(args, "--repl-diskless-sync-delay", "0")
	masters, replica = startCluster(t, args...), startClusterNode(t, args)
	host, port, _ := net.SplitHostPort(masters[0].addr)
	id, err := masters[0].Client(t).Do(t.Context(), "cluster", "myid").Text()
	if err = errors.Join(err, replica.do("cluster", "meet", host, port)); err != nil {
		t.Fatalf("join the cluster: %v", err)
	}
	testwait.Eventually(t, "the replica to find its master", func() bool { return replica.do("cluster", "replicate", id) == nil })
	testwait.Eventually(t, "the replica to sync", func() bool { return replica.info("master_link_status") == "up" })
	for _, s := range masters {
		c := s.Client(t)
		testwait.Eventually(t, "the masters to discover the replica", func() bool {
			replicas, _ := c.Do(t.Context(), "cluster", "replicas", id).Slice() // fails until the master is known
			return len(replicas) == 1
		})
	}
	return masters, replica
}

// StartHiddenCluster starts a server that enforces hash slots but has no CLUSTER command, like a cluster behind a proxy.
func StartHiddenCluster(t testing.TB) *Server {
	t.Helper()
	s := startClusterNode(t, []string{"--rename-command", "CLUSTER", "SETUP"})
	addSlots := []any{"setup", "addslots"}
	for slot := range 16384 {
		addSlots = append(addSlots, slot)
	}
	if err := s.do(addSlots...); err != nil {
		t.Fatalf("assign slots: %v", err)
	}
	testwait.Eventually(t, "the cluster to be ready", func() bool { return s.do("exists", "any") == nil })
	return s
}

func startClusterNode(t testing.TB, args []string) *Server {
	t.Helper()
	port, err := freeport.Pair(busOffset)
	if err != nil {
		t.Fatal(err)
	}
	return start(t, port, append([]string{"--appendonly", "yes", "--cluster-enabled", "yes"}, args...)...)
}

func startCluster(t testing.TB, args ...string) []*Server {
	t.Helper()
	servers := make([]*Server, 3)
	for i := range servers {
		s := startClusterNode(t, args)
		servers[i] = s
		addSlots := []any{"cluster", "addslots"} // addslotsrange requires Redis 7
		for slot := i * 16384 / 3; slot < (i+1)*16384/3; slot++ {
			addSlots = append(addSlots, slot)
		}
		if err := s.do(addSlots...); err != nil {
			t.Fatalf("assign slots: %v", err)
		}
		if err := s.do("cluster", "set-config-epoch", i+1); err != nil {
			t.Fatalf("set the epoch: %v", err)
		}
		if i > 0 {
			host, first, _ := net.SplitHostPort(servers[0].addr)
			if err := servers[i].do("cluster", "meet", host, first); err != nil {
				t.Fatalf("join the cluster: %v", err)
			}
		}
	}
	for _, s := range servers {
		testwait.Eventually(t, "the cluster to be ready", func() bool {
			return s.info("cluster_state") == "ok" && s.info("cluster_known_nodes") == "3"
		})
	}
	return servers
}
