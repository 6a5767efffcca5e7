//go:build linux

// Package compose implements a cluster with the containers in the repository's compose directory. It requires a Docker
// engine on this machine, because clients share the harness's clock and Unix sockets.
//
// The script cluster.sh starts and removes the servers and the console. Clients run the chaos program, which must be
// statically linked, in containers of their own.
package compose

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/cluster"
	"github.com/lockctl/lockctl/internal/server/freeport"
)

const (
	commandTimeout = 2 * time.Minute
	stopDelay      = 10 * time.Second // between SIGTERM and SIGKILL for a canceled command

	programPath = "/chaos"                // in a client's container
	clientLabel = "lockctl.chaos.project" // marks the containers that Compose does not know
)

// Options configure a [Project].
type Options struct {
	Script  string    // the path of cluster.sh
	Program string    // the absolute path of the chaos program
	Shared  string    // an absolute path of a directory that clients see under the same path
	Output  io.Writer // receives the output of cluster.sh and the clients
}

// A Project is a Compose project with both clusters and the console. It has its own name, ports and console image, so it
// can run alongside others. It is safe for concurrent use.
type Project struct {
	Name string

	options Options
	ports   map[string]int // by service
	env     []string
	clients atomic.Int64 // the number of client containers so far

	mu        sync.Mutex // guards savedLogs, and serializes Compose commands
	savedLogs string     // of removed containers
}

// New returns a project that is not running yet. It returns an error of one line if there is no usable Docker engine.
func New(o Options) (*Project, error) {
	if _, err := exec.LookPath("docker"); err != nil {
		return nil, errors.New("the compose cluster needs Docker, but the docker command is not installed")
	}
	p := &Project{Name: fmt.Sprintf("lockctl-test-%d", os.Getpid()), options: o, ports: map[string]int{}}
	if _, err := p.docker("ps", "-aq", "--filter", "label="+clientLabel+"="+p.Name); err != nil {
		return nil, fmt.Errorf("the compose cluster needs a running Docker engine that this user can access: %w", errors.Unwrap(err))
	}
	if _, err := os.Stat(o.Script); err != nil {
		return nil, fmt.Errorf("run the compose cluster from the root of the repository: %w", err)
	}
	p.env = append(os.Environ(), "COMPOSE_PROJECT_NAME="+p.Name, "LOCKCTL_IMAGE="+p.image())
	services := []string{"console"}
	for i := range cluster.EnsembleSize {
		services = append(services, serviceName(cluster.Etcd, i), serviceName(cluster.ZooKeeper, i))
	}
	for _, service := range services {
		port, err := freeport.Port()
		if err != nil {
			return nil, err
		}
		p.ports[service] = port
		p.env = append(p.env, strings.ToUpper(service)+"_PORT="+strconv.Itoa(port))
	}
	return p, nil
}

// image returns the name of the console's image, which clients also use.
func (p *Project) image() string { return p.Name + ":dev" }

// Up builds any missing images, and starts the servers and the console. The caller must call Down, even if Up fails.
func (p *Project) Up(ctx context.Context) error {
	cmd := p.command(ctx, p.options.Script, "up")
	cmd.Stdout, cmd.Stderr = p.options.Output, p.options.Output
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("start the containers: %w", cmp.Or(context.Cause(ctx), err))
	}
	return nil
}

// Logs returns the output of the servers and the console, including servers that have since been recreated.
func (p *Project) Logs() (string, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	logs, err := p.run(p.options.Script, "logs")
	return p.savedLogs + logs, err
}

// saveLogs keeps the output of a service whose container is about to be removed.
func (p *Project) saveLogs(service string) error {
	logs, err := p.compose("logs", "--no-color", "--timestamps", service)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.savedLogs += logs + "\n"
	return err
}

// Down removes the project's containers, networks, volumes and console image.
func (p *Project) Down() error {
	// Paused containers cannot be stopped, and networks cannot be removed while clients are attached.
	err := errors.Join(p.removeContainers(clientLabel), p.removeContainers(projectLabel))
	if _, downErr := p.run(p.options.Script, "down"); downErr != nil {
		err = errors.Join(err, downErr)
	}
	_, _ = p.docker("image", "rm", p.image()) // it may not have been built
	return err
}

func (p *Project) removeContainers(label string) error {
	ids, err := p.docker("ps", "-aq", "--filter", "label="+label+"="+p.Name)
	if err == nil && ids != "" {
		_, err = p.docker(append([]string{"rm", "-f", "-v"}, strings.Fields(ids)...)...)
	}
	return err
}

func (p *Project) compose(args ...string) (string, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.run(p.options.Script, append([]string{"compose"}, args...)...)
}

func (p *Project) docker(args ...string) (string, error) { return p.run("docker", args...) }

// run returns a command's trimmed output. Commands are brief and must also work after Ctrl-C, so they cannot be canceled.
func (p *Project) run(name string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), commandTimeout)
	defer cancel()
	cmd := p.command(ctx, name, args...)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	output, err := cmd.Output()
	if err != nil {
		if message := strings.Join(strings.Fields(stderr.String()), " "); message != "" && ctx.Err() == nil {
			err = errors.New(message)
		}
		return "", fmt.Errorf("%s: %w", strings.Join(cmd.Args, " "), cmp.Or(ctx.Err(), err))
	}
	return strings.TrimSpace(string(output)), nil
}

// command returns a command that does not receive the terminal's Ctrl-C. When ctx ends, the command and its children
// receive SIGTERM.
func (p *Project) command(ctx context.Context, name string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Env = p.env
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGTERM) }
	cmd.WaitDelay = stopDelay
	return cmd
}
