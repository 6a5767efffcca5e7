//go:build linux

package process

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"

	"github.com/lockctl/lockctl/chaos/internal/cluster"
	"github.com/lockctl/lockctl/internal/testing/child"
	"github.com/lockctl/lockctl/internal/testing/faultlink"
)

// A server implements cluster.Server.
type server struct {
	cluster *Cluster
	index   int
	dir     string
	addr    string // where the process listens for clients; with a Standby, a proxy for the primary
	port    uint16 // of addr, and of the server's proxies

	mu           sync.Mutex
	process      *child.Process // the latest; nil before the first start
	disconnected bool
}

func (s *server) current() *child.Process {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.process
}

func (s *server) Addr() string  { return s.addr }
func (s *server) Pause() error  { return s.current().Pause() }
func (s *server) Resume() error { return s.current().Resume() }

func (s *server) Start() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.process.Running() {
		return nil
	}
	started, err := s.launch(s.cluster.store.command(s.index))
	if err != nil {
		return fmt.Errorf("start server %d: %w", s.index+1, err)
	}
	s.process = started
	s.updateNames()
	return nil
}

// launch starts cmd, and appends its output to the server's log.
func (s *server) launch(cmd *exec.Cmd) (*child.Process, error) {
	log, err := os.OpenFile(s.dir+".log", os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	defer log.Close() // the child has its own descriptor
	return child.Start(cmd, child.Options{Output: log, OwnGroup: true, Family: cluster.IsDatabase(s.cluster.options.Engine)})
}

func (s *server) Stop(sig syscall.Signal) error {
	if store, ok := s.cluster.store.(stopper); ok && sig == syscall.SIGTERM {
		sig = store.shutdownSignal()
	}
	err := s.current().Stop(sig)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.updateNames()
	return err
}

func (s *server) Recreate() error {
	_ = s.Stop(syscall.SIGTERM) // Stop kills the server if it times out
	return errors.Join(s.cluster.Network.publish(s.index, s.port), s.Start())
}

func (s *server) Disconnect() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.disconnected = true
	s.links().Stall(faultlink.Both)
	s.updateNames()
	return nil
}

func (s *server) Reconnect() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.disconnected {
		s.disconnected = false
		s.links().Release(faultlink.Both)
		s.updateNames()
	}
	return nil
}

func (s *server) links() Path {
	return slices.Concat(s.cluster.Network.PeersOf(s.index), s.cluster.Network.ToMember(s.index))
}

// updateNames makes the server's names reflect its state. s.mu must be held.
func (s *server) updateNames() {
	s.cluster.Network.setResolvable(s.index, s.process.Running() && !s.disconnected)
}

// A client implements cluster.Client.
type client struct {
	*child.Process
	network *Network
	index   int
}

func (c *client) Disconnect() error {
	c.network.OfClient(c.index).Stall(faultlink.Both)
	c.network.setDNSReachable(c.index, false)
	return nil
}

func (c *client) Reconnect() error {
	c.network.setDNSReachable(c.index, true)
	c.network.OfClient(c.index).Release(faultlink.Both)
	return nil
}

// peakMemory returns the client's peak resident memory in bytes, or 0 if it is not running. c may be nil.
func (c *client) peakMemory() int {
	if c == nil || !c.Running() {
		return 0
	}
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", c.PID())) // it may have just exited
	kilobytes := 0
	_, rest, _ := strings.Cut(string(status), "VmHWM:")
	_, _ = fmt.Sscan(rest, &kilobytes) // a zombie has no VmHWM line
	return kilobytes << 10
}
