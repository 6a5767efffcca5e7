package zkserver

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lockctl/lockctl/internal/server/freeport"
	"github.com/lockctl/lockctl/internal/testing/testserver"
)

const wordTimeout = 2 * time.Second

// A member is one server, which may be running or stopped.
type member struct {
	process   *testserver.Server
	dir       string
	addr      string // the client address
	classPath string // for the next start

	// Only the members of a Server have these.
	quorum   string               // the address at which it accepts followers
	election int                  // the port for elections
	links    map[int]*quorumProxy // to the other members' quorum addresses; see StartLaggable
}

// newMember prepares a server that has no configuration yet.
func newMember(scope *testserver.Scope, classPath string, jvmFlags []string) (_ *member, err error) {
	m := &member{classPath: classPath}
	m.dir, err = scope.Mkdir("zookeeper")
	if err != nil {
		return nil, err
	}
	m.addr, err = freeport.Addr()
	if err != nil {
		return nil, err
	}
	m.process, err = scope.New(testserver.Spec{
		Name:    "ZooKeeper at " + m.addr,
		Stop:    syscall.SIGKILL,
		Command: func() *exec.Cmd { return m.command(jvmFlags) },
		Ready:   m.ready,
	})
	return m, err
}

func (m *member) configFile() string { return filepath.Join(m.dir, "zoo.cfg") }

// configure writes the member's ID and its configuration. settings are lines of zoo.cfg, which override the defaults.
func (m *member) configure(id int, settings []string) error {
	text := fmt.Sprintf(config, Tick.Milliseconds(), m.dir) + strings.Join(settings, "\n") + "\n"
	return errors.Join(
		os.WriteFile(m.configFile(), []byte(text), 0o600),
		os.WriteFile(filepath.Join(m.dir, "myid"), []byte(strconv.Itoa(id)), 0o600),
	)
}

func (m *member) command(jvmFlags []string) *exec.Cmd {
	// Disable the periodic sweep of empty containers, which would skew the transaction counts. Tests that need a
	// sweep remove the containers themselves.
	return exec.Command("java", append(slices.Clone(jvmFlags), "-cp", m.classPath, "-Xmx256m", "-XX:+UseSerialGC",
		"-Dznode.container.checkIntervalMs=86400000",
		"-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
		"org.apache.zookeeper.server.quorum.QuorumPeerMain", m.configFile())...)
}

// ready returns nil if the member accepts requests.
func (m *member) ready() error {
	answer, err := fourLetterWord(m.addr, "srvr")
	if err == nil && !strings.Contains(answer, "\nMode: ") {
		return fmt.Errorf("srvr: %q", answer)
	}
	return err
}

// run starts the members that are stopped, and waits until all are ready.
func run(members ...*member) error {
	for _, m := range members {
		if m.process.Running() {
			continue
		}
		if err := m.process.Launch(); err != nil {
			return err
		}
	}
	for _, m := range members {
		if err := m.process.AwaitReady(); err != nil {
			return err
		}
	}
	return nil
}

// stop sends sig to the process and waits for it to exit.
func (m *member) stop(t testing.TB, sig syscall.Signal) {
	if err := m.process.StopWith(sig); err != nil {
		t.Error(err)
	}
}

func (m *member) signal(t testing.TB, sig syscall.Signal) {
	t.Helper()
	if err := m.process.Process().Signal(sig); err != nil {
		t.Fatalf("signal ZooKeeper at %s: %v", m.addr, err)
	}
}

// stat returns a field of the reply to the "srvr" command, or "" if the member is not serving.
func (m *member) stat(field string) (string, error) {
	reply, err := fourLetterWord(m.addr, "srvr")
	_, value, _ := strings.Cut(reply, field+": ")
	value, _, _ = strings.Cut(value, "\n")
	return value, err
}

func (m *member) zxid() (uint64, error) {
	text, err := m.stat("Zxid")
	if err != nil {
		return 0, err
	}
	zxid, err := strconv.ParseUint(text, 0, 64)
	if err != nil {
		return 0, fmt.Errorf("zxid %q: %w", text, err)
	}
	return zxid, nil
}

// fourLetterWord sends one of ZooKeeper's four-letter admin commands and returns the reply.
func fourLetterWord(addr, command string) (string, error) {
	conn, err := net.DialTimeout("tcp", addr, wordTimeout)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(wordTimeout)); err != nil {
		return "", err
	}
	if _, err := io.WriteString(conn, command); err != nil {
		return "", err
	}
	answer, err := io.ReadAll(conn)
	if err != nil {
		return "", fmt.Errorf("%s: %w", command, err)
	}
	return string(answer), nil
}
