package zkserver

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	gozk "github.com/go-zookeeper/zk"

	"github.com/lockctl/lockctl/internal/testing/testserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
)

// An Ensemble has the timings of zoo_sample.cfg, and supports what an operator does to single servers. It is not safe for
// concurrent use.
type Ensemble struct {
	t         testing.TB
	classPath string   // for servers that start from now on
	settings  []string // for servers that are created from now on
	Nodes     []*Node  // the servers in the configuration
	created   int
}

// A Node is one server of an [Ensemble].
type Node struct {
	*member
	ensemble *Ensemble
	id       int
	spec     string // the line in the ensemble's configuration
}

// StartEnsemble starts three servers, and waits until all are ready. settings are lines of zoo.cfg, or JVM flags that start with "-D".
func StartEnsemble(t testing.TB, settings ...string) *Ensemble {
	t.Helper()
	return startEnsemble(t, ClassPath(t), settings)
}

// StartOldEnsemble is like StartEnsemble, but ignores JarsEnv until a server restarts.
func StartOldEnsemble(t testing.TB, settings ...string) *Ensemble {
	t.Helper()
	jars := filepath.SplitList(ClassPath(t))
	for i, jar := range jars {
		jars[i] = filepath.Join(jarDir, filepath.Base(jar))
	}
	e := startEnsemble(t, strings.Join(jars, string(os.PathListSeparator)), settings)
	e.classPath = ClassPath(t)
	return e
}

func startEnsemble(t testing.TB, classPath string, settings []string) *Ensemble {
	t.Helper()
	e := &Ensemble{t: t, classPath: classPath, settings: append([]string{
		"tickTime=2000", "initLimit=10", "syncLimit=5", "maxSessionTimeout=40000", "reconfigEnabled=true", "standaloneEnabled=false",
		"DigestAuthenticationProvider.superDigest=" + gozk.DigestACL(0, "super", "secret")[0].ID,
	}, settings...)}
	for range 3 {
		e.Nodes = append(e.Nodes, e.NewNode("participant"))
	}
	var members []*member
	for _, n := range e.Nodes {
		n.writeConfig()
		members = append(members, n.member)
	}
	testserver.Check(t, run(members...))
	return e
}

// NewNode prepares a server that is not part of the ensemble yet. role is "participant" or "observer". Each server has its own
// loopback address for its peers, because all must use the same observerMasterPort.
func (e *Ensemble) NewNode(role string) *Node {
	t := e.t
	e.created++
	jvmFlags := []string{"-XX:TieredStopAtLevel=1"}
	for _, setting := range e.settings {
		if strings.HasPrefix(setting, "-D") {
			jvmFlags = append(jvmFlags, setting)
		}
	}
	m, err := newMember(testserver.NewScope(t), e.classPath, jvmFlags)
	testserver.Check(t, err)
	spec := fmt.Sprintf("server.%[1]d=127.0.0.%[1]d:%d:%d:%s;%s", e.created, FreePort(t), FreePort(t), role, m.addr)
	return &Node{member: m, ensemble: e, id: e.created, spec: spec}
}

func (n *Node) writeConfig(settings ...string) {
	lines := slices.Concat(n.ensemble.settings, settings)
	for _, other := range n.ensemble.Nodes {
		lines = append(lines, other.spec)
	}
	testserver.Check(n.ensemble.t, n.configure(n.id, lines))
}

// Add starts a server from NewNode with additional settings, and adds it with reconfig.
func (e *Ensemble) Add(n *Node, settings ...string) {
	e.t.Helper()
	voter := e.Leader()
	e.Nodes = append(e.Nodes, n)
	n.writeConfig(settings...)
	n.Start()
	e.reconfig(voter, "-add "+n.spec)
}

// Remove removes a server with reconfig, and stops it.
func (e *Ensemble) Remove(n *Node) {
	e.t.Helper()
	e.Nodes = slices.DeleteFunc(e.Nodes, func(other *Node) bool { return other == n })
	e.reconfig(e.Nodes[0], fmt.Sprint("-remove ", n.id))
	n.Stop()
}

func (e *Ensemble) reconfig(through *Node, change string) {
	e.t.Helper()
	out := through.CLI("addauth digest super:secret", "reconfig "+change)
	for _, n := range e.Nodes {
		testserver.Check(e.t, n.process.AwaitReady())
	}
	// The reply can be lost if the leader changes.
	if conf, _ := fourLetterWord(e.Leader().addr, "conf"); strings.Count(conf, "\nserver.") != len(e.Nodes) {
		e.t.Fatalf("reconfig %s has failed: %s\n%s", change, out, conf)
	}
}

// Addrs returns the client addresses of the servers.
func (e *Ensemble) Addrs() (addrs []string) {
	for _, n := range e.Nodes {
		addrs = append(addrs, n.addr)
	}
	return addrs
}

// Leader returns the leader. It waits for one if necessary.
func (e *Ensemble) Leader() (leader *Node) {
	e.t.Helper()
	testwait.Eventually(e.t, "a leader", func() bool {
		return slices.ContainsFunc(e.Nodes, func(n *Node) bool {
			leader = n
			return n.Stat("Mode") == "leader"
		})
	})
	return leader
}

// Followers returns the servers that follow the leader.
func (e *Ensemble) Followers() []*Node {
	return slices.DeleteFunc(slices.Clone(e.Nodes), func(n *Node) bool { return n.Stat("Mode") != "follower" })
}

// Addr returns the client address.
func (n *Node) Addr() string { return n.addr }

// Dir returns the data directory.
func (n *Node) Dir() string { return n.dir }

// String returns a name such as "server 2".
func (n *Node) String() string { return fmt.Sprint("server ", n.id) }

// Stat returns a field of the reply to the "srvr" command, such as "Mode", or "" if the server is not serving.
func (n *Node) Stat(field string) string {
	value, _ := n.stat(field)
	return value
}

// Stop shuts the server down.
func (n *Node) Stop() { n.stop(n.ensemble.t, syscall.SIGTERM) }

// Start starts a stopped server with additional settings, and waits until it is ready.
func (n *Node) Start(settings ...string) {
	t := n.ensemble.t
	t.Helper()
	text, err := os.ReadFile(n.configFile())
	if err != nil {
		t.Fatal(err)
	}
	write(t, n.configFile(), string(text)+strings.Join(settings, "\n")+"\n")
	n.classPath = n.ensemble.classPath
	testserver.Check(t, run(n.member))
}

// Freeze suspends the server's process. Its connections stay open.
func (n *Node) Freeze() { n.signal(n.ensemble.t, syscall.SIGSTOP) }

// CLI runs commands in zkCli on the server, and returns the output.
func (n *Node) CLI(commands ...string) string {
	n.ensemble.t.Helper()
	return n.Tool(strings.Join(commands, "\n")+"\nquit\n", "ZooKeeperMain", "-server", n.addr)
}

// Tool runs a class of package org.apache.zookeeper with the given input, and returns the output.
func (n *Node) Tool(input, class string, args ...string) string {
	t := n.ensemble.t
	t.Helper()
	cmd := exec.CommandContext(testwait.Context(t), "java", append([]string{
		"-XX:TieredStopAtLevel=1", "-cp", ClassPath(t, "commons-cli"), "-Dorg.slf4j.simpleLogger.defaultLogLevel=error", "org.apache.zookeeper." + class,
	}, args...)...)
	cmd.Stdin = strings.NewReader(input)
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState == nil {
		t.Fatalf("%s: %v", class, err)
	}
	return string(out)
}
