//go:build linux

package cluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"
)

// Size is the number of servers in a cluster.
const Size = 3

const (
	startTimeout  = 90 * time.Second // allows for starting JVMs on a busy machine, and for an election
	statusTimeout = 2 * time.Second
	stopTimeout   = 15 * time.Second
)

// A store implements the operations that differ between etcd and ZooKeeper.
type store interface {
	// command returns the command that runs member i.
	command(i int) *exec.Cmd
	// url returns the backend URL for the given server addresses.
	url(addrs []string) string
	// isLeader reports whether member i is the leader. It returns an error if the member is not ready.
	isLeader(ctx context.Context, i int) (leader bool, err error)
	// version returns the store's name and member i's version.
	version(ctx context.Context, i int) (string, error)
	// expire terminates a session as if it had timed out.
	expire(ctx context.Context, session string) error
	// compact discards old revisions.
	compact(ctx context.Context) error
	// purge removes member i's old snapshots and logs if its data exceeds maxBytes.
	purge(ctx context.Context, i int, maxBytes int64) error
	// leftovers lists the data that clients have left behind under root.
	leftovers(ctx context.Context, root string) ([]string, error)
	foreign(ctx context.Context) (ForeignWriter, error)
	close() error
}

// ErrUnsupported means that the store or the machine does not support an operation.
var ErrUnsupported = errors.New("not supported by this store or machine")

// A member is one server's directory and its current process, if any.
type member struct {
	dir     string
	cmd     *exec.Cmd
	exited  chan struct{}
	stopped bool // by SIGSTOP
}

// A Cluster is three servers of one store. Its methods are safe for concurrent use, as long as concurrent
// calls refer to different servers.
type Cluster struct {
	Network *Network
	// Disk is the index of the server whose disk can be filled, or -1 if there is none.
	Disk int

	store   store
	mu      sync.Mutex
	members []*member
}

// Options configure a [Cluster].
type Options struct {
	Engine  string // "etcd" or "zookeeper"
	Dir     string // the directory for data and logs
	Clients int    // the number of clients, each of which gets its own links to the servers
	// Serve is the command that runs an etcd server. The argument for [ServeEtcd] is appended to it.
	Serve []string
}

// startAttempts is how many times Start tries if other processes take the servers' ports.
const startAttempts = 3

// Start starts a cluster and waits until all of its servers are ready.
func Start(ctx context.Context, o Options) (*Cluster, error) {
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
	c := &Cluster{Network: newNetwork(Size, o.Clients), Disk: -1}
	defer func() {
		if err != nil {
			err = errors.Join(err, c.Close())
		}
	}()
	for i := range Size {
		m := &member{dir: filepath.Join(dir, fmt.Sprintf("m%d", i+1))}
		if err = os.MkdirAll(m.dir, 0o700); err != nil {
			return nil, err
		}
		c.members = append(c.members, m)
	}
	last := Size - 1
	if mountDisk(c.members[last].dir) == nil {
		c.Disk = last
	}
	switch o.Engine {
	case "etcd":
		c.store, err = newEtcd(c, o.Serve)
	case "zookeeper":
		c.store, err = newZooKeeper(c)
	default:
		err = fmt.Errorf("unknown store %q: use etcd or zookeeper", o.Engine)
	}
	if err != nil {
		return nil, err
	}
	for i := range Size {
		if err = c.Run(i); err != nil {
			return nil, err
		}
	}
	return c, c.awaitStart(ctx)
}

// awaitStart waits until all members are ready or one has exited.
func (c *Cluster) awaitStart(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel(nil)
	for _, m := range c.members {
		exited := m.exited // read before AwaitHealth can restart members
		watching.Go(func() {
			select {
			case <-exited:
				cancel(errExitedEarly)
			case <-ctx.Done():
			}
		})
	}
	err := c.AwaitHealth(ctx)
	if errors.Is(context.Cause(ctx), errExitedEarly) {
		return errExitedEarly
	}
	return err
}

// URL returns the backend URL that connects a client through its own links.
func (c *Cluster) URL(client int) string { return c.store.url(c.Network.Client(client)) }

// Run starts server i unless it is already running. It does not wait until the server is ready.
func (c *Cluster) Run(i int) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	m := c.members[i]
	if m.running() {
		return nil
	}
	log, err := os.OpenFile(m.dir+".log", os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer log.Close() // the child has its own descriptor
	cmd := c.store.command(i)
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: true} // shield it from Ctrl-C
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start server %d: %w", i+1, err)
	}
	exited := make(chan struct{})
	go func() {
		_ = cmd.Wait() // servers normally exit because of a signal
		close(exited)
	}()
	m.cmd, m.exited, m.stopped = cmd, exited, false
	return nil
}

func (m *member) running() bool {
	if m.cmd == nil {
		return false
	}
	select {
	case <-m.exited:
		return false
	default:
		return true
	}
}

// Running reports whether the process of server i exists, even if it is paused.
func (c *Cluster) Running(i int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.members[i].running()
}

// pids returns the members' process IDs, with 0 for members that are down.
func (c *Cluster) pids() []int {
	c.mu.Lock()
	defer c.mu.Unlock()
	pids := make([]int, len(c.members))
	for i, m := range c.members {
		if m.running() {
			pids[i] = m.cmd.Process.Pid
		}
	}
	return pids
}

// Stop sends sig to server i and waits for it to exit. Use SIGKILL for a crash and SIGTERM for a clean shutdown.
func (c *Cluster) Stop(i int, sig syscall.Signal) error {
	c.mu.Lock()
	m := c.members[i]
	running, exited := m.running(), m.exited
	if running {
		_ = m.cmd.Process.Signal(sig)             // it may have just exited
		_ = m.cmd.Process.Signal(syscall.SIGCONT) // in case it is paused
	}
	c.mu.Unlock()
	if !running {
		return nil
	}
	timer := time.NewTimer(stopTimeout)
	defer timer.Stop()
	select {
	case <-exited:
		return nil
	case <-timer.C:
		_ = m.cmd.Process.Kill() // it may have just exited
		<-exited
		return fmt.Errorf("server %d did not exit within %v", i+1, stopTimeout)
	}
}

// Pause suspends server i with SIGSTOP.
func (c *Cluster) Pause(i int) error { return c.signal(i, syscall.SIGSTOP) }

// Resume resumes server i after [Cluster.Pause].
func (c *Cluster) Resume(i int) error { return c.signal(i, syscall.SIGCONT) }

func (c *Cluster) signal(i int, sig syscall.Signal) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	m := c.members[i]
	if !m.running() {
		return nil
	}
	return m.cmd.Process.Signal(sig)
}

// Version returns the store's name and the version that the servers report, such as "etcd 3.7.3".
func (c *Cluster) Version(ctx context.Context) (string, error) { return c.store.version(ctx, 0) }

// Leader returns the index of the first server that considers itself the leader, or an error if none does.
func (c *Cluster) Leader(ctx context.Context) (int, error) {
	for i := range c.members {
		statusCtx, cancel := context.WithTimeout(ctx, statusTimeout)
		leader, err := c.store.isLeader(statusCtx, i)
		cancel()
		if err == nil && leader {
			return i, nil
		}
	}
	return 0, errors.New("the cluster has no leader")
}

// AwaitHealth starts any stopped servers, and waits until all servers are ready and exactly one is the leader.
func (c *Cluster) AwaitHealth(ctx context.Context) error { return c.await(ctx, Size) }

// AwaitQuorum is like [Cluster.AwaitHealth], but requires only a majority of the servers to be ready.
func (c *Cluster) AwaitQuorum(ctx context.Context) error { return c.await(ctx, Size/2+1) }

func (c *Cluster) await(ctx context.Context, minReady int) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	for {
		unhealthy := c.checkHealth(ctx, minReady)
		if unhealthy == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("the cluster is not ready after %v: %w", startTimeout, unhealthy)
		case <-time.After(100 * time.Millisecond):
		}
	}
}

// checkHealth restarts stopped members. It returns an error unless at least minReady are ready and exactly one leads.
func (c *Cluster) checkHealth(ctx context.Context, minReady int) error {
	type status struct {
		leads bool
		err   error
	}
	statuses := make([]status, len(c.members))
	var all sync.WaitGroup
	for i := range c.members {
		all.Go(func() {
			a := &statuses[i]
			if a.err = c.Run(i); a.err == nil {
				statusCtx, cancel := context.WithTimeout(ctx, statusTimeout)
				defer cancel()
				a.leads, a.err = c.store.isLeader(statusCtx, i)
			}
		})
	}
	all.Wait()
	serving, leaders := 0, 0
	var err error
	for i, a := range statuses {
		if a.err != nil {
			err = errors.Join(err, fmt.Errorf("server %d: %w", i+1, a.err))
			continue
		}
		serving++
		if a.leads {
			leaders++
		}
	}
	if serving >= minReady && leaders == 1 {
		return nil
	}
	return errors.Join(err, fmt.Errorf("ready servers: %d, leaders: %d", serving, leaders))
}

// Expire terminates a session on the servers, as if it had expired.
func (c *Cluster) Expire(ctx context.Context, session string) error {
	return c.store.expire(ctx, session)
}

// Compact compacts etcd's revision history. On ZooKeeper, it returns [ErrUnsupported].
func (c *Cluster) Compact(ctx context.Context) error { return c.store.compact(ctx) }

// Purge removes old snapshots and transaction logs from servers whose data takes up much of a small disk.
func (c *Cluster) Purge(ctx context.Context) error {
	var err error
	for i := range Size {
		err = errors.Join(err, c.store.purge(ctx, i, purgeThreshold))
	}
	return err
}

// Leftovers returns the queue entries, sessions and items that clients have left behind under root.
func (c *Cluster) Leftovers(ctx context.Context, root string) ([]string, error) {
	return c.store.leftovers(ctx, root)
}

// Close kills the servers and releases the cluster's resources.
func (c *Cluster) Close() error {
	var err error
	for i := range c.members {
		err = errors.Join(err, c.Stop(i, syscall.SIGKILL))
	}
	if c.store != nil {
		err = errors.Join(err, c.store.close())
	}
	c.Network.close()
	if c.Disk >= 0 {
		err = errors.Join(err, syscall.Unmount(c.members[c.Disk].dir, 0))
	}
	return err
}

// Logs returns the last lines of each server's output.
func (c *Cluster) Logs(lines int) string {
	var b strings.Builder
	for i, m := range c.members {
		data, err := os.ReadFile(m.dir + ".log")
		if err != nil {
			continue
		}
		all := strings.Split(strings.TrimSpace(string(data)), "\n")
		fmt.Fprintf(&b, "server %d:\n%s\n", i+1, strings.Join(all[max(0, len(all)-lines):], "\n"))
	}
	return b.String()
}
