package zkserver

import (
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lockctl/lockctl/internal/testing/testserver"
	"github.com/lockctl/lockctl/internal/testing/tier"
)

const (
	startTimeout = 60 * time.Second // allows for JVM startup and a leader election on a busy machine
	stopTimeout  = 10 * time.Second
	wordTimeout  = 2 * time.Second
)

// A member is one server, which may be running or stopped.
type member struct {
	dir      string
	addr     string // the client address
	jvmFlags []string

	cmd    *exec.Cmd     // nil while the server is stopped
	exited chan struct{} // closed when cmd.Wait has returned
}

// jars lists the class path. Each jar is looked up in the JarsEnv directory, and then in Debian's. The netty jars
// provide TLS. zookeeper.jar comes last because Debian's build refers to the other jars by absolute path.
var jars = []string{
	"slf4j-api", "slf4j-simple", "snappy-java", "metrics-core",
	"netty-handler", "netty-transport", "netty-common", "netty-buffer", "netty-codec",
	"netty-resolver", "netty-transport-native-epoll", "netty-transport-native-unix-common",
	"zookeeper-jute", "zookeeper",
}

const jarDir = "/usr/share/java"

// JarsEnv is the environment variable for a directory of jars that override Debian's jars of the same name. Use it to
// test another version of ZooKeeper.
const JarsEnv = "ZOOKEEPER_JARS"

// ClassPath returns the Java class path for ZooKeeper, its client and any additional jars. If anything is missing, it
// skips the test, or fails it in CI.
func ClassPath(t testing.TB, more ...string) string {
	t.Helper()
	tier.Long(t)
	path, err := FindClassPath(more...)
	if err != nil {
		tier.Missing(t, err)
	}
	return path
}

// FindClassPath is like ClassPath, but returns an error, for use outside tests.
func FindClassPath(more ...string) (string, error) {
	if _, err := exec.LookPath("java"); err != nil {
		return "", fmt.Errorf("ZooKeeper needs Java: %w", err)
	}
	var paths []string
	for _, name := range append(jars[:len(jars):len(jars)], more...) {
		path, err := findJar(name)
		if err != nil {
			return "", fmt.Errorf("a jar for ZooKeeper is not installed: %w", err)
		}
		paths = append(paths, path)
	}
	return strings.Join(paths, string(os.PathListSeparator)), nil
}

func findJar(name string) (string, error) {
	if dir := os.Getenv(JarsEnv); dir != "" {
		path := filepath.Join(dir, name+".jar")
		if _, err := os.Stat(path); err == nil || name == "zookeeper" { // a fallback would test the wrong version
			return path, err
		}
	}
	path := filepath.Join(jarDir, name+".jar")
	_, err := os.Stat(path)
	return path, err
}

// start starts the process without waiting until it is ready.
func (m *member) start(t testing.TB, classPath string) {
	t.Helper()
	log, err := os.OpenFile(m.logFile(), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close() // the child has its own copy
	// Disable the periodic sweep of empty containers, which would skew the transaction counts. Tests that need a
	// sweep remove the containers themselves.
	cmd := exec.Command("java", append(slices.Clone(m.jvmFlags), "-cp", classPath, "-Xmx256m", "-XX:+UseSerialGC",
		"-Dznode.container.checkIntervalMs=86400000",
		"-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
		"org.apache.zookeeper.server.quorum.QuorumPeerMain", filepath.Join(m.dir, "zoo.cfg"))...)
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = procAttr()
	if err := cmd.Start(); err != nil {
		t.Fatalf("start ZooKeeper: %v", err)
	}
	exited := make(chan struct{})
	go func() {
		_ = cmd.Wait() // a server that is stopped by a signal reports an error
		close(exited)
	}()
	m.cmd, m.exited = cmd, exited
}

// stop sends sig to the process and waits for it to exit.
func (m *member) stop(t testing.TB, sig syscall.Signal) {
	if m.cmd == nil {
		return
	}
	_ = m.cmd.Process.Signal(syscall.SIGCONT) // in case it is paused
	_ = m.cmd.Process.Signal(sig)             // fails if it has already exited
	select {
	case <-m.exited:
	case <-time.After(stopTimeout):
		t.Errorf("ZooKeeper at %s did not exit within %v", m.addr, stopTimeout)
		_ = m.cmd.Process.Kill() // fails if it has already exited
		<-m.exited
	}
	m.cmd = nil
}

// waitUntilReady waits until the member accepts requests.
func (m *member) waitUntilReady(t testing.TB) {
	t.Helper()
	deadline := time.Now().Add(startTimeout)
	for {
		answer, err := fourLetterWord(m.addr, "srvr")
		if err == nil && strings.Contains(answer, "\nMode: ") {
			return
		}
		select {
		case <-m.exited:
			t.Fatalf("ZooKeeper at %s exited unexpectedly:\n%s", m.addr, m.logTail())
		case <-time.After(20 * time.Millisecond):
		}
		if time.Now().After(deadline) {
			t.Fatalf("ZooKeeper at %s is not ready after %v: %q, %v\n%s", m.addr, startTimeout, answer, err, m.logTail())
		}
	}
}

func (m *member) logFile() string { return filepath.Join(m.dir, "log") }

// logTail returns the last lines of the process's output.
func (m *member) logTail() []byte {
	data, err := os.ReadFile(m.logFile())
	if err != nil {
		return []byte(err.Error())
	}
	return testserver.Tail(data)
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
