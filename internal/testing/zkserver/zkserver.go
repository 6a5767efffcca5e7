package zkserver

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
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
	classPath string
	members   []*member
}

// Start starts n members and waits until all are ready. n is 1 for a standalone server, or an odd number for an
// ensemble. The extra lines are added to the configuration. The members stop when the test ends.
func Start(t testing.TB, n int, extra ...string) *Server {
	t.Helper()
	// Tests are too short for the optimizing JIT compiler to pay off.
	return start(t, n, []string{"-XX:TieredStopAtLevel=1"}, extra)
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
	return Start(t, n, "tickTime=2000", "initLimit=10", "syncLimit=5", "maxSessionTimeout=40000")
}

// StartForBenchmark is like Start, but enables the optimizing JIT compiler, for benchmarks.
func StartForBenchmark(t testing.TB, n int) *Server {
	t.Helper()
	return start(t, n, nil, nil)
}

func start(t testing.TB, n int, jvmFlags, extra []string) *Server {
	t.Helper()
	s := &Server{classPath: ClassPath(t)}
	var ensemble strings.Builder
	for i := range n {
		client := FreePort(t)
		s.members = append(s.members, &member{dir: t.TempDir(), addr: fmt.Sprintf("127.0.0.1:%d", client), jvmFlags: jvmFlags})
		fmt.Fprintf(&ensemble, "server.%d=127.0.0.1:%d:%d;127.0.0.1:%d\n", i+1, FreePort(t), FreePort(t), client)
	}
	for i, m := range s.members {
		text := fmt.Sprintf(config, Tick.Milliseconds(), m.dir) + strings.Join(append(extra, ""), "\n")
		if n > 1 {
			text += ensemble.String()
		} else {
			host, port, _ := strings.Cut(m.addr, ":")
			text += fmt.Sprintf("clientPortAddress=%s\nclientPort=%s\n", host, port)
		}
		write(t, filepath.Join(m.dir, "zoo.cfg"), text)
		write(t, filepath.Join(m.dir, "myid"), strconv.Itoa(i+1))
	}
	t.Cleanup(func() {
		for _, m := range s.members {
			m.stop(t, syscall.SIGKILL)
			if t.Failed() {
				t.Logf("last output of ZooKeeper at %s:\n%s", m.addr, m.logTail())
			}
		}
	})
	s.run(t)
	testserver.ReportVersion(t, func() (string, error) {
		version, _, _ := strings.Cut(s.srvr(t, 0)["Zookeeper version"], "-") // the commit and build date follow
		return "ZooKeeper " + version, nil
	})
	return s
}

func write(t testing.TB, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func (s *Server) run(t testing.TB) {
	t.Helper()
	for _, m := range s.members {
		if m.cmd == nil {
			m.start(t, s.classPath)
		}
	}
	for _, m := range s.members {
		m.waitUntilReady(t)
	}
}

// FreePort returns an unused port on 127.0.0.1.
func FreePort(t testing.TB) int {
	t.Helper()
	port, err := freeport.Port()
	if err != nil {
		t.Fatal(err)
	}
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
	s.run(t)
}

// Kill kills one member with SIGKILL.
func (s *Server) Kill(t testing.TB, i int) {
	t.Helper()
	s.members[i].stop(t, syscall.SIGKILL)
}

// Run starts the stopped members and waits until all members are ready.
func (s *Server) Run(t testing.TB) {
	t.Helper()
	s.run(t)
}

// LoseData simulates lost transactions. It deletes the data of stopped member i, but leaves an empty snapshot with the
// leader's current zxid, so that the member believes it is up to date.
func (s *Server) LoseData(t testing.TB, i, leader int) {
	t.Helper()
	dir := filepath.Join(s.members[i].dir, "version-2")
	files, err := filepath.Glob(filepath.Join(dir, "*.*"))
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		if filepath.Base(file) == "snapshot.0" {
			err = errors.Join(err, os.Rename(file, filepath.Join(dir, fmt.Sprintf("snapshot.%x", s.zxidOf(t, leader)))))
			continue
		}
		err = errors.Join(err, os.Remove(file))
	}
	if err != nil {
		t.Fatal(err)
	}
}

// Pause suspends one member's process. Its connections stay open.
func (s *Server) Pause(t testing.TB, i int) {
	t.Helper()
	s.signal(t, i, syscall.SIGSTOP)
	threads := fmt.Sprintf("/proc/%d/task/*/stat", s.members[i].cmd.Process.Pid) // matches only on Linux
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
	s.signal(t, i, syscall.SIGCONT)
}

func (s *Server) signal(t testing.TB, i int, sig syscall.Signal) {
	t.Helper()
	if err := s.members[i].cmd.Process.Signal(sig); err != nil {
		t.Fatalf("signal ZooKeeper at %s: %v", s.members[i].addr, err)
	}
}

// Leader returns the index of the leader, or of the standalone server.
func (s *Server) Leader(t testing.TB) int {
	t.Helper()
	for i := range s.members {
		if mode := s.srvr(t, i)["Mode"]; mode == "leader" || mode == "standalone" {
			return i
		}
	}
	t.Fatal("ZooKeeper has no leader")
	return 0
}

// Zxid returns the ID of the last transaction. Its low 32 bits count the writes.
func (s *Server) Zxid(t testing.TB) uint64 {
	t.Helper()
	return s.zxidOf(t, s.Leader(t))
}

func (s *Server) zxidOf(t testing.TB, i int) uint64 {
	t.Helper()
	text := s.srvr(t, i)["Zxid"]
	zxid, err := strconv.ParseUint(text, 0, 64)
	if err != nil {
		t.Fatalf("zxid %q: %v", text, err)
	}
	return zxid
}

// Mntr returns one member's reply to the "mntr" command.
func (s *Server) Mntr(t testing.TB, i int) map[string]string {
	t.Helper()
	return s.table(t, i, "mntr", "\t")
}

func (s *Server) srvr(t testing.TB, i int) map[string]string {
	t.Helper()
	return s.table(t, i, "srvr", ": ")
}

func (s *Server) table(t testing.TB, i int, command, separator string) map[string]string {
	t.Helper()
	table := map[string]string{}
	for line := range strings.Lines(s.FourLetterWord(t, i, command)) {
		if key, value, ok := strings.Cut(strings.TrimSpace(line), separator); ok {
			table[key] = value
		}
	}
	return table
}

// FourLetterWord returns one member's reply to a four-letter admin command.
func (s *Server) FourLetterWord(t testing.TB, i int, command string) string {
	t.Helper()
	answer, err := fourLetterWord(s.members[i].addr, command)
	if err != nil {
		t.Fatal(err)
	}
	return answer
}
