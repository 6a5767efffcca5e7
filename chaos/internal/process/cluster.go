//go:build linux

package process

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"

	"github.com/lockctl/lockctl/chaos/internal/cluster"
	"github.com/lockctl/lockctl/internal/server/freeport"
	"github.com/lockctl/lockctl/internal/testing/child"
	"github.com/lockctl/lockctl/internal/testing/testserver"
)

// A store implements the operations that differ between stores.
type store interface {
	// command returns the command that runs member i.
	command(i int) *exec.Cmd
	// expire terminates a session as if it had timed out.
	expire(ctx context.Context, session string) error
	// purge removes member i's old snapshots and logs if its data exceeds maxBytes.
	purge(ctx context.Context, i int, maxBytes int64) error
}

// A stopper is a store whose servers need other signals to stop.
type stopper interface {
	// shutdownSignal returns the signal that replaces SIGTERM.
	shutdownSignal() syscall.Signal
	// finalSignal returns the signal that replaces SIGKILL when the cluster is closed.
	finalSignal() syscall.Signal
}

// A Cluster is a [cluster.Cluster] of local processes. It supports more faults than that interface.
type Cluster struct {
	Network *Network
	// Disk is the index of the server whose disk can be filled, or -1 if there is none.
	Disk int
	// Standby is nil unless the store is [cluster.PostgresStandby].
	Standby *Standby

	options Options
	scope   testserver.Scope // owns the data outside the cluster's directory
	store   store
	admin   *cluster.Admin
	servers []*server

	mu      sync.Mutex
	clients []*client // the latest process of each client; the last one is the console
}

// Options configure a [Cluster].
type Options struct {
	Engine  string // one of the stores in package cluster
	Dir     string // the directory for data and logs
	Clients int    // the number of clients, each of which gets its own links to the servers
	// StockTimings gives ZooKeeper its usual timeouts instead of shorter ones. etcd always has its defaults.
	StockTimings bool
	// Volatile makes a database acknowledge writes that a crash or a failover undoes, for mutation tests.
	Volatile bool
	Program  string    // the chaos program
	Output   io.Writer // receives the output of the clients and the console
}

// startAttempts is how many times Start tries if other processes take the servers' ports.
const startAttempts = 3

// Start starts a cluster and waits until all of its servers are ready.
func Start(ctx context.Context, o Options) (*Cluster, error) {
	if err := CheckInstalled(o.Engine); err != nil {
		return nil, err
	}
	for attempt := 1; ; attempt++ {
		c, err := o.start(ctx, filepath.Join(o.Dir, fmt.Sprintf("cluster%d", attempt)))
		switch {
		case err == nil:
			return c, nil
		case attempt == startAttempts || !errors.Is(err, errExitedEarly):
			return nil, err
		}
	}
}

// errExitedEarly means that a member exited before it was ready, usually because another process took its port.
var errExitedEarly = errors.New("a server exited while the cluster was starting")

func (o Options) start(ctx context.Context, dir string) (_ *Cluster, err error) {
	c := &Cluster{Disk: -1, options: o, scope: testserver.Scope{Dir: dir}, clients: make([]*client, o.Clients+1)}
	defer func() {
		if err != nil {
			err = errors.Join(err, c.Close())
		}
	}()
	if err := c.prepare(dir); err != nil {
		return nil, err
	}
	for _, s := range c.servers {
		if err := errors.Join(c.Network.publish(s.index, s.port), s.Start()); err != nil {
			return nil, err
		}
	}
	if err := c.awaitStart(ctx); err != nil || c.Standby == nil {
		return c, err
	}
	return c, c.Standby.rebuild(ctx)
}

// prepare creates the servers' directories, links and configuration.
func (c *Cluster) prepare(dir string) (err error) {
	var servers []cluster.Server
	var addrs []string
	for i := range cluster.Size(c.options.Engine) {
		port, err := freeport.Port()
		if err != nil {
			return err
		}
		s := &server{cluster: c, index: i, port: uint16(port), addr: fmt.Sprintf("127.0.0.1:%d", port), dir: filepath.Join(dir, fmt.Sprintf("m%d", i+1))}
		if err := os.MkdirAll(s.dir, 0o700); err != nil {
			return err
		}
		c.servers, servers, addrs = append(c.servers, s), append(servers, s), append(addrs, s.addr)
	}
	if last := len(c.servers) - 1; last > 0 && mountDisk(c.servers[last].dir, diskSize(c.options.Engine)) == nil {
		c.Disk = last
	}
	c.Network, err = newNetwork(addrs, len(c.clients))
	if err != nil {
		return err
	}
	c.admin, err = cluster.NewAdmin(c.options.Engine, servers)
	if err != nil {
		return err
	}
	switch c.options.Engine {
	case cluster.Etcd:
		c.store, err = newEtcd(c)
	case cluster.ZooKeeper:
		c.store, err = newZooKeeper(c)
	case cluster.Postgres:
		c.store, err = newPostgres(c)
	case cluster.PostgresStandby:
		c.store, err = newReplicatedPostgres(c)
	case cluster.MariaDB:
		c.store, err = newMariaDB(c)
	case cluster.Redis:
		c.store, err = newRedis(c)
	}
	return err
}

// awaitStart waits until all members are ready or one has exited.
func (c *Cluster) awaitStart(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel(nil)
	for _, s := range c.servers {
		exited := s.current().Exited() // read before AwaitHealth can restart members
		watching.Go(func() {
			select {
			case <-exited:
				cancel(errExitedEarly)
			case <-ctx.Done():
			}
		})
	}
	err := c.admin.AwaitHealth(ctx)
	if errors.Is(context.Cause(ctx), errExitedEarly) {
		return errExitedEarly
	}
	return err
}

// Admin implements [cluster.Cluster].
func (c *Cluster) Admin() *cluster.Admin { return c.admin }

// Size implements [cluster.Cluster].
func (c *Cluster) Size() int { return len(c.servers) }

// Server implements [cluster.Cluster].
func (c *Cluster) Server(i int) cluster.Server { return c.servers[i] }

// URL implements [cluster.Cluster].
func (c *Cluster) URL(i int) string {
	var addrs []string
	for _, s := range c.servers {
		addrs = append(addrs, net.JoinHostPort(hostName(s.index, i), strconv.Itoa(int(s.port))))
	}
	return cluster.URL(c.options.Engine, addrs)
}

// Program implements [cluster.Cluster].
func (c *Cluster) Program() string { return c.options.Program }

// StartClient implements [cluster.Cluster].
func (c *Cluster) StartClient(i int, args ...string) (cluster.Client, error) {
	cmd := exec.Command(c.options.Program, args...)
	cmd.Env = append(os.Environ(), nameServerVariable+"="+c.Network.names.addr())
	started, err := child.Start(cmd, child.Options{Output: c.options.Output, Input: true, OwnGroup: true})
	if err != nil {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.clients[i] = &client{Process: started, network: c.Network, index: i}
	return c.clients[i], nil
}

// StartConsole implements [cluster.Cluster].
func (c *Cluster) StartConsole() (string, error) {
	addr, err := freeport.Addr()
	if err != nil {
		return "", err
	}
	i := c.options.Clients
	_, err = c.StartClient(i, cluster.CLICommand, "console", "--listen", addr, "--backend", c.URL(i))
	return "http://" + addr, err
}

// PeakMemory returns the peak resident memory of the largest running client and of the console, in bytes.
func (c *Cluster) PeakMemory() (clients, console int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, each := range c.clients[:c.options.Clients] {
		clients = max(clients, each.peakMemory())
	}
	return clients, c.clients[c.options.Clients].peakMemory()
}

// Running reports whether the process of server i exists, even if it is paused.
func (c *Cluster) Running(i int) bool { return c.servers[i].current().Running() }

// PID returns the process ID of server i, which must be running.
func (c *Cluster) PID(i int) int { return c.servers[i].current().PID() }

// pids returns the members' process IDs, with 0 for members that are down.
func (c *Cluster) pids() []int {
	pids := make([]int, len(c.servers))
	for i, s := range c.servers {
		if p := s.current(); p.Running() {
			pids[i] = p.PID()
		}
	}
	return pids
}

// Expire terminates a session on the servers, as if it had expired.
func (c *Cluster) Expire(ctx context.Context, session string) error {
	return c.store.expire(ctx, session)
}

// Purge removes old snapshots and transaction logs from servers whose data takes up much of a small disk.
func (c *Cluster) Purge(ctx context.Context) error {
	var err error
	for i := range c.servers {
		err = errors.Join(err, c.store.purge(ctx, i, purgeThreshold))
	}
	return err
}

// Resync deletes the data of ZooKeeper server i and restarts it, so that it resynchronizes from the other servers.
func (c *Cluster) Resync(ctx context.Context, i int) error {
	if err := c.servers[i].Stop(syscall.SIGKILL); err != nil {
		return err
	}
	if err := os.RemoveAll(filepath.Join(c.servers[i].dir, "version-2")); err != nil {
		return err
	}
	return c.admin.AwaitHealth(ctx)
}

// Close kills the servers and the console, and releases the cluster's resources.
func (c *Cluster) Close() error {
	var err error
	if console := c.clients[c.options.Clients]; console != nil {
		err = console.Stop(syscall.SIGKILL)
	}
	sig := syscall.SIGKILL
	if s, ok := c.store.(stopper); ok {
		sig = s.finalSignal()
	}
	for _, s := range c.servers {
		err = errors.Join(err, s.current().Stop(sig))
	}
	if c.admin != nil {
		err = errors.Join(err, c.admin.Close())
	}
	if c.Network != nil {
		c.Network.close()
	}
	if c.Standby != nil {
		err = errors.Join(err, c.Standby.close())
	}
	if c.Disk >= 0 {
		err = errors.Join(err, syscall.Unmount(c.servers[c.Disk].dir, 0))
	}
	return errors.Join(err, c.scope.Close())
}

// Logs returns the last lines of each server's output.
func (c *Cluster) Logs(lines int) string {
	var b strings.Builder
	for i, s := range c.servers {
		data, err := os.ReadFile(s.dir + ".log")
		if err != nil {
			continue
		}
		all := strings.Split(strings.TrimSpace(string(data)), "\n")
		fmt.Fprintf(&b, "server %d:\n%s\n", i+1, strings.Join(all[max(0, len(all)-lines):], "\n"))
	}
	return b.String()
}
