package zkserver

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lockctl/lockctl/internal/server/freeport"
	"github.com/lockctl/lockctl/internal/testing/testserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
)

// Tick is the servers' tickTime, the unit of their timeouts. The minimum session timeout is two ticks.
const Tick = 200 * time.Millisecond

const config = `tickTime=%d
initLimit=50
syncLimit=25
maxSessionTimeout=600000
maxClientCnxns=0
4lw.commands.whitelist=*
admin.enableServer=false
dataDir=%s
`

// A Server is a standalone ZooKeeper server or an ensemble. It is not safe for concurrent use.
type Server struct {
	members []*member
}

// StartIn starts n members with the optimizing JIT compiler, for benchmarks, and waits until all are ready.
func StartIn(scope *testserver.Scope, n int) (*Server, error) { return serve(scope, n, nil, nil) }

// Start starts n members and waits until all are ready. n is 1 for a standalone server, or an odd number for an
// ensemble. The extra lines are added to the configuration. The members stop when the test ends.
func Start(t testing.TB, n int, extra ...string) *Server {
	t.Helper()
	// Tests are too short for the optimizing JIT compiler to pay off.
	return start(t, n, []string{"-XX:TieredStopAtLevel=1"}, extra)
}

// StartWithMaxBuffer starts a standalone server with the given jute.maxbuffer, in bytes.
func StartWithMaxBuffer(t testing.TB, size int) *Server {
	t.Helper()
	return start(t, 1, []string{"-XX:TieredStopAtLevel=1", fmt.Sprint("-Djute.maxbuffer=", size)}, nil)
}

// StartSASL is like Start, but enables SASL. login is the entry in the Server section of the JAAS file, and each property
// is a Java system property as NAME=VALUE.
func StartSASL(t testing.TB, n int, login string, properties ...string) *Server {
	t.Helper()
	jaas := filepath.Join(t.TempDir(), "jaas.conf")
	write(t, jaas, "Server { "+login+"; };\n")
	flags := []string{"-XX:TieredStopAtLevel=1", "-Djava.security.auth.login.config=" + jaas}
	for _, property := range properties {
		flags = append(flags, "-D"+property)
	}
	return start(t, n, flags, []string{"authProvider.sasl=org.apache.zookeeper.server.auth.SASLAuthenticationProvider"})
}

// RequireSASL is the property with which a server rejects unauthenticated clients.
const RequireSASL = "zookeeper.sessionRequireClientSASLAuth=true"

// StartStock is like Start, but with the timings of zoo_sample.cfg, under which a failover can take more than 10 s.
func StartStock(t testing.TB, n int) *Server {
	t.Helper()
	return Start(t, n, stockTimings...)
}

var stockTimings = []string{"tickTime=2000", "initLimit=10", "syncLimit=5", "maxSessionTimeout=40000"}

// StartForBenchmark is like Start, but enables the optimizing JIT compiler, for benchmarks.
func StartForBenchmark(t testing.TB, n int) *Server {
	t.Helper()
	return start(t, n, nil, nil)
}

func serve(scope *testserver.Scope, n int, jvmFlags, extra []string) (*Server, error) {
	classPath, err := FindClassPath()
	if err != nil {
		return nil, err
	}
	s, err := prepare(scope, n, classPath, jvmFlags)
	if err != nil {
		return nil, err
	}
	for i, m := range s.members {
		if err := m.configure(i+1, slices.Concat(extra, s.addresses(nil))); err != nil {
			return nil, err
		}
	}
	return s, run(s.members...)
}

// prepare creates n members that have ports, but no configuration.
func prepare(scope *testserver.Scope, n int, classPath string, jvmFlags []string) (*Server, error) {
	s := &Server{}
	for range n {
		m, err := newMember(scope, classPath, jvmFlags)
		if err != nil {
			return nil, err
		}
		s.members = append(s.members, m)
		quorum, quorumErr := freeport.Addr()
		election, electionErr := freeport.Port()
		if err := errors.Join(quorumErr, electionErr); err != nil {
			return nil, err
		}
		m.quorum, m.election = quorum, election
	}
	return s, nil
}

// addresses returns the lines of zoo.cfg with the members' addresses. Each link that is not nil replaces a quorum address.
func (s *Server) addresses(links map[int]*quorumProxy) (lines []string) {
	if len(s.members) == 1 {
		host, port, _ := strings.Cut(s.members[0].addr, ":")
		return []string{"clientPortAddress=" + host, "clientPort=" + port}
	}
	for i, m := range s.members {
		quorum := m.quorum
		if links[i] != nil {
			quorum = links[i].addr
		}
		lines = append(lines, fmt.Sprintf("server.%d=%s:%d;%s", i+1, quorum, m.election, m.addr))
	}
	return lines
}

func start(t testing.TB, n int, jvmFlags, extra []string) *Server {
	t.Helper()
	s := testserver.Must(t, func(scope *testserver.Scope) (*Server, error) { return serve(scope, n, jvmFlags, extra) })
	testserver.ReportVersion(t, func() (string, error) {
		version, err := s.Version()
		return "ZooKeeper " + version, err
	})
	return s
}

// Version returns the version that the first member reports, such as "3.8.0".
func (s *Server) Version() (string, error) {
	version, err := s.members[0].stat("Zookeeper version")
	version, _, _ = strings.Cut(version, "-") // the commit and build date follow
	return version, err
}

func write(t testing.TB, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

// FreePort returns an unused port on 127.0.0.1.
func FreePort(t testing.TB) int {
	t.Helper()
	port, err := freeport.Port()
	testserver.Check(t, err)
	return port
}

// Addrs returns the members' client addresses as host:port.
func (s *Server) Addrs() []string {
	addrs := make([]string, len(s.members))
	for i, m := range s.members {
		addrs[i] = m.addr
	}
	return addrs
}

// Stop shuts down all members and waits for them to exit.
func (s *Server) Stop(t testing.TB) {
	t.Helper()
	for _, m := range s.members {
		m.stop(t, syscall.SIGTERM)
	}
}

// Restart stops all members, starts them with the same ports and data, and waits until they are ready.
func (s *Server) Restart(t testing.TB) {
	t.Helper()
	s.Stop(t)
	s.Run(t)
}

// Kill kills one member with SIGKILL.
func (s *Server) Kill(t testing.TB, i int) {
	t.Helper()
	s.members[i].stop(t, syscall.SIGKILL)
}

// Run starts the stopped members and waits until all members are ready.
func (s *Server) Run(t testing.TB) {
	t.Helper()
	testserver.Check(t, run(s.members...))
}

// LoseData simulates lost transactions. It deletes the data of stopped member i, but leaves an empty snapshot with the
// leader's current zxid, so that the member believes it is up to date.
func (s *Server) LoseData(t testing.TB, i, leader int) {
	t.Helper()
	dir := filepath.Join(s.members[i].dir, "version-2")
	files, err := filepath.Glob(filepath.Join(dir, "*.*"))
	testserver.Check(t, err)
	zxid, err := s.members[leader].zxid()
	testserver.Check(t, err)
	for _, file := range files {
		if filepath.Base(file) == "snapshot.0" {
			err = errors.Join(err, os.Rename(file, filepath.Join(dir, fmt.Sprintf("snapshot.%x", zxid))))
			continue
		}
		err = errors.Join(err, os.Remove(file))
	}
	testserver.Check(t, err)
}

// Pause suspends one member's process. Its connections stay open.
func (s *Server) Pause(t testing.TB, i int) {
	t.Helper()
	s.members[i].signal(t, syscall.SIGSTOP)
	threads := fmt.Sprintf("/proc/%d/task/*/stat", s.members[i].process.Process().Pid) // matches only on Linux
	testwait.Eventually(t, "all threads of the process to stop", func() bool {
		stats, err := filepath.Glob(threads)
		return err == nil && !slices.ContainsFunc(stats, func(path string) bool {
			stat, err := os.ReadFile(path)
			return err == nil && !strings.Contains(string(stat), ") T ")
		})
	})
}

// Resume ends a Pause.
func (s *Server) Resume(t testing.TB, i int) {
	t.Helper()
	s.members[i].signal(t, syscall.SIGCONT)
}

// Leader returns the index of the leader, or of the standalone server.
func (s *Server) Leader(t testing.TB) int {
	t.Helper()
	i, err := s.leader()
	testserver.Check(t, err)
	return i
}

func (s *Server) leader() (int, error) {
	for i, m := range s.members {
		if mode, err := m.stat("Mode"); err != nil || mode == "leader" || mode == "standalone" {
			return i, err
		}
	}
	return 0, errors.New("ZooKeeper has no leader")
}

// LastZxid returns the ID of the last transaction. Its low 32 bits count the writes.
func (s *Server) LastZxid() (uint64, error) {
	i, err := s.leader()
	if err != nil {
		return 0, err
	}
	return s.members[i].zxid()
}

// Zxid is like LastZxid, but fails the test on an error.
func (s *Server) Zxid(t testing.TB) uint64 {
	t.Helper()
	zxid, err := s.LastZxid()
	testserver.Check(t, err)
	return zxid
}

// Metrics returns one member's reply to the "mntr" command.
func (s *Server) Metrics(i int) (map[string]string, error) {
	reply, err := fourLetterWord(s.members[i].addr, "mntr")
	metrics := map[string]string{}
	for line := range strings.Lines(reply) {
		if key, value, ok := strings.Cut(strings.TrimSpace(line), "\t"); ok {
			metrics[key] = value
		}
	}
	return metrics, err
}

// Mntr is like Metrics, but fails the test on an error.
func (s *Server) Mntr(t testing.TB, i int) map[string]string {
	t.Helper()
	metrics, err := s.Metrics(i)
	testserver.Check(t, err)
	return metrics
}

// FourLetterWord returns one member's reply to a four-letter admin command.
func (s *Server) FourLetterWord(t testing.TB, i int, command string) string {
	t.Helper()
	answer, err := fourLetterWord(s.members[i].addr, command)
	testserver.Check(t, err)
	return answer
}
