//go:build linux

package compose

import (
	"fmt"
	"os/exec"
	"slices"

	"github.com/lockctl/lockctl/chaos/internal/cluster"
	"github.com/lockctl/lockctl/internal/testing/child"
)

// A Cluster is a [cluster.Cluster] that consists of one store's containers in a [Project].
type Cluster struct {
	project *Project
	engine  string
	network string
	servers []cluster.Server
	admin   *cluster.Admin
}

// Cluster returns the cluster of the given store. The project must be running.
func (p *Project) Cluster(engine string) (*Cluster, error) {
	c := &Cluster{project: p, engine: engine, network: p.Name + "_" + engine}
	for i := range cluster.EnsembleSize {
		s := &server{container: container{cluster: c}, service: serviceName(engine, i)}
		if err := s.find(); err != nil {
			return nil, err
		}
		c.servers = append(c.servers, s)
	}
	var err error
	c.admin, err = cluster.NewAdmin(engine, c.servers)
	if err != nil {
		return nil, err
	}
	return c, nil
}

func serviceName(engine string, i int) string {
	if engine == cluster.ZooKeeper {
		engine = "zk"
	}
	return fmt.Sprint(engine, i+1)
}

// Admin implements [cluster.Cluster].
func (c *Cluster) Admin() *cluster.Admin { return c.admin }

// Size implements [cluster.Cluster].
func (c *Cluster) Size() int { return len(c.servers) }

// Server implements [cluster.Cluster].
func (c *Cluster) Server(i int) cluster.Server { return c.servers[i] }

// URL implements [cluster.Cluster].
func (c *Cluster) URL(int) string {
	port := map[string]string{cluster.Etcd: "2379", cluster.ZooKeeper: "2181"}[c.engine]
	var addrs []string
	for i := range cluster.EnsembleSize {
		addrs = append(addrs, serviceName(c.engine, i)+":"+port)
	}
	return cluster.URL(c.engine, addrs)
}

// Program implements [cluster.Cluster].
func (c *Cluster) Program() string { return programPath }

// StartClient implements [cluster.Cluster].
func (c *Cluster) StartClient(_ int, args ...string) (cluster.Client, error) {
	name, runArgs := c.runArgs("-i", args...)
	attached, err := child.Start(exec.Command("docker", runArgs...), child.Options{Output: c.project.options.Output, Input: true, OwnGroup: true})
	if err != nil {
		return nil, err
	}
	return &client{container: container{cluster: c, id: name}, attached: attached}, nil
}

// runArgs returns a new container name, and the arguments of a docker command that runs the chaos program in it. The
// program runs as root, so that it can use the sockets in the shared directory on both rootful and rootless engines. For
// the same reason, it has no SELinux label.
func (c *Cluster) runArgs(mode string, args ...string) (name string, runArgs []string) {
	p := c.project
	name = fmt.Sprintf("%s-client%d", p.Name, p.clients.Add(1))
	return name, slices.Concat([]string{
		"run", mode, "--name", name, "--label", clientLabel + "=" + p.Name, "--network", c.network,
		"--user", "0", "--security-opt", "label=disable",
		"-v", p.options.Program + ":" + programPath + ":ro", "-v", p.options.Shared + ":" + p.options.Shared,
		"--entrypoint", programPath, p.image(),
	}, args)
}

// StartConsole implements [cluster.Cluster]. Both clusters share the project's console.
func (c *Cluster) StartConsole() (string, error) {
	return fmt.Sprintf("http://127.0.0.1:%d", c.project.ports["console"]), nil
}

// Close implements [cluster.Cluster]. The containers remain until [Project.Down].
func (c *Cluster) Close() error { return c.admin.Close() }
