//go:build linux

package compose

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/lockctl/lockctl/chaos/internal/cluster"
	"github.com/lockctl/lockctl/internal/testing/child"
)

// Compose v1 and v2 name containers differently, but give them the same labels.
const (
	projectLabel = "com.docker.compose.project"
	serviceLabel = "com.docker.compose.service"
)

// A container implements the operations that servers and clients share. It tracks its state, because Docker rejects
// redundant commands.
type container struct {
	cluster *Cluster

	mu                            sync.Mutex
	id                            string // or its name
	stopped, paused, disconnected bool
}

// transition runs a docker command on the container unless state already has the wanted value. c.mu must not be held.
func (c *container) transition(state *bool, want bool, args ...string) (changed bool, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if *state == want {
		return false, nil
	}
	if _, err := c.cluster.project.docker(append(args, c.id)...); err != nil {
		return false, err
	}
	*state = want
	return true, nil
}

func (c *container) Pause() error {
	_, err := c.transition(&c.paused, true, "pause")
	return err
}

func (c *container) Resume() error {
	_, err := c.transition(&c.paused, false, "unpause")
	return err
}

func (c *container) Disconnect() error {
	_, err := c.transition(&c.disconnected, true, "network", "disconnect", c.cluster.network)
	return err
}

func (c *container) Reconnect() error {
	_, err := c.transition(&c.disconnected, false, "network", "connect", c.cluster.network)
	return err
}

func (c *container) Stop(sig syscall.Signal) error {
	if err := c.Resume(); err != nil {
		return err
	}
	args := []string{"kill", "--signal", unix.SignalName(sig)}
	if sig == syscall.SIGTERM {
		args = []string{"stop"}
	}
	_, err := c.transition(&c.stopped, true, args...)
	return err
}

// A client implements cluster.Client.
type client struct {
	container
	attached *child.Process // "docker run", which exits with the container's exit code
}

func (c *client) Write(p []byte) (int, error) { return c.attached.Write(p) }
func (c *client) Wait() error                 { return c.attached.Wait() }

func (c *client) Stop(sig syscall.Signal) error {
	if !c.attached.Running() {
		return nil
	}
	if err := c.container.Stop(sig); err != nil { // the container may not exist yet, or may have just exited
		return errors.Join(err, c.attached.Stop(syscall.SIGKILL))
	}
	return c.attached.AwaitExit()
}

// A server implements cluster.Server.
type server struct {
	container
	service string
}

// find looks up the service's container. s.mu must be held, unless s is new.
func (s *server) find() (err error) {
	p := s.cluster.project
	s.id, err = p.docker("ps", "-aq", "--filter", "label="+projectLabel+"="+p.Name, "--filter", "label="+serviceLabel+"="+s.service)
	if n := len(strings.Fields(s.id)); err == nil && n != 1 {
		return fmt.Errorf("service %s has %d containers instead of one", s.service, n)
	}
	return err
}

func (s *server) Addr() string {
	return fmt.Sprintf("127.0.0.1:%d", s.cluster.project.ports[s.service])
}

func (s *server) Start() error {
	_, err := s.transition(&s.stopped, false, "start")
	return err
}

// Reconnect also restarts ZooKeeper, which may get a new address and would keep listening for its peers on the old one. etcd
// listens on all addresses. Without the alias, the service's name would not resolve.
func (s *server) Reconnect() error {
	changed, err := s.transition(&s.disconnected, false, "network", "connect", "--alias", s.service, s.cluster.network)
	if !changed || s.cluster.engine != cluster.ZooKeeper {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	_, err = s.cluster.project.docker("restart", s.id)
	return err
}

// Recreate starts an idle container while the server is gone, which normally takes the server's address. If it gets
// another one, Recreate tries again.
func (s *server) Recreate() error {
	const attempts = 3
	s.mu.Lock()
	defer s.mu.Unlock()
	before, err := s.ipAddress()
	if err != nil {
		return err
	}
	for range attempts {
		if err := s.replace(); err != nil {
			return err
		}
		if after, err := s.ipAddress(); err != nil || after != before {
			return err
		}
	}
	return fmt.Errorf("service %s kept its address %s although it was recreated %d times", s.service, before, attempts)
}

// replace removes the container, starts an idle one, and creates the server's container again. s.mu must be held.
func (s *server) replace() error {
	p := s.cluster.project
	if err := p.saveLogs(s.service); err != nil {
		return err
	}
	if _, err := p.compose("rm", "-sfv", s.service); err != nil { // -v removes only anonymous volumes
		return err
	}
	_, idle := s.cluster.runArgs("-d", cluster.IdleCommand)
	if _, err := p.docker(idle...); err != nil {
		return err
	}
	if _, err := p.compose("up", "-d", "--no-deps", s.service); err != nil {
		return err
	}
	s.stopped = false
	return s.find()
}

func (s *server) ipAddress() (string, error) {
	return s.cluster.project.docker("inspect", "-f", fmt.Sprintf("{{(index .NetworkSettings.Networks %q).IPAddress}}", s.cluster.network), s.id)
}
