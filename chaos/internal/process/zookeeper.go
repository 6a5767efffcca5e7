//go:build linux

package process

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"

	"github.com/lockctl/lockctl/chaos/internal/cluster"
	"github.com/lockctl/lockctl/internal/server/freeport"
	"github.com/lockctl/lockctl/internal/testing/faultlink"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
)

// The timing settings of ZooKeeper.
const (
	// zkFastTimings allows session timeouts from 400 ms, and makes followers abandon a leader that is silent for 2 s.
	zkFastTimings = "tickTime=200\ninitLimit=50\nsyncLimit=10\nmaxSessionTimeout=60000\n"
	// zkStockTimings are those of zoo_sample.cfg.
	zkStockTimings = "tickTime=2000\ninitLimit=10\nsyncLimit=5\n"
)

const zkConfig = `maxClientCnxns=0
4lw.commands.whitelist=*
admin.enableServer=false
dataDir=%s
`

// A zkMember holds a server's directory and listen addresses.
type zkMember struct{ dir, client, quorum, election string }

type zkStore struct {
	classPath     string
	timings       string
	members       []zkMember
	quorumProxies [cluster.EnsembleSize][cluster.EnsembleSize]string // addresses, by the connecting member and then the target member

	mu       sync.Mutex
	sessions map[string]handshake // by ID
}

func newZooKeeper(c *Cluster) (store, error) {
	classPath, err := zkserver.FindClassPath()
	if err != nil {
		return nil, err
	}
	z := &zkStore{classPath: classPath, timings: zkFastTimings, sessions: map[string]handshake{}}
	if c.options.StockTimings {
		z.timings = zkStockTimings
	}
	for i := range cluster.EnsembleSize {
		m := zkMember{dir: c.servers[i].dir, client: c.servers[i].addr}
		for _, addr := range []*string{&m.quorum, &m.election} {
			*addr, err = freeport.Addr()
			if err != nil {
				return nil, err
			}
		}
		z.members = append(z.members, m)
	}
	for _, links := range c.Network.clients {
		for _, link := range links {
			z.captureHandshakes(link)
		}
	}
	if err := z.connect(c.Network); err != nil {
		return nil, err
	}
	for i, m := range z.members {
		if err := z.configure(i, m, c.Network); err != nil {
			return nil, err
		}
	}
	return z, nil
}

// connect creates the quorum and election links between the servers.
func (z *zkStore) connect(n *Network) error {
	for from := range cluster.EnsembleSize {
		for to, m := range z.members {
			if from == to {
				continue
			}
			election, err := faultlink.New(m.election)
			if err != nil {
				return err
			}
			quorum := faultlink.NewWithoutListener(m.quorum)
			n.peers[from][to] = []*faultlink.Link{quorum, election}
			listener, err := listen("127.0.0.1:0")
			if err != nil {
				return err
			}
			n.listeners, z.quorumProxies[from][to] = append(n.listeners, listener), listener.Addr().String()
			n.accept(listener, func(conn net.Conn) {
				zkserver.AwaitLeader(m.quorum)
				quorum.Serve(conn)
			})
		}
	}
	for from, m := range z.members {
		for to := range cluster.EnsembleSize {
			if from == to {
				continue
			}
			// A server's first message contains its own election address, which the peer uses to connect back. Replace
			// it with the proxy's address, which has the same length.
			own, seen := []byte(m.election), []byte(n.peers[to][from][1].Addr())
			n.peers[from][to][1].Rewrite(func(first []byte) []byte { return bytes.Replace(first, own, seen, 1) })
		}
	}
	return nil
}

// configure writes server i's configuration, using its links as the addresses of the other servers.
func (z *zkStore) configure(i int, m zkMember, n *Network) error {
	var text strings.Builder
	fmt.Fprintf(&text, z.timings+zkConfig, m.dir)
	port := func(addr string) string { return addr[strings.LastIndexByte(addr, ':')+1:] }
	for j, other := range z.members {
		quorum, election := other.quorum, other.election
		if i != j {
			quorum, election = z.quorumProxies[i][j], n.peers[i][j][1].Addr()
		}
		fmt.Fprintf(&text, "server.%d=127.0.0.1:%s:%s;%s\n", j+1, port(quorum), port(election), other.client)
	}
	return errors.Join(
		os.WriteFile(filepath.Join(m.dir, "zoo.cfg"), []byte(text.String()), 0o600),
		os.WriteFile(filepath.Join(m.dir, "myid"), []byte(strconv.Itoa(i+1)), 0o600),
	)
}

func (z *zkStore) command(i int) *exec.Cmd {
	return exec.Command("java", "-cp", z.classPath, "-Xmx192m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1",
		"-Dzookeeper.preAllocSize=64", // in KB; small so that a full disk is noticed quickly
		"-Dzookeeper.snapCount=20000", // limits the size of the logs between snapshots
		"-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-Dorg.slf4j.simpleLogger.showDateTime=true",
		"org.apache.zookeeper.server.quorum.QuorumPeerMain", filepath.Join(z.members[i].dir, "zoo.cfg"))
}

// keptSnapshots is the number of snapshots that purge keeps, with their logs. It is PurgeTxnLog's minimum.
const keptSnapshots = "3"

// purge runs ZooKeeper's PurgeTxnLog tool, because the servers purge automatically at most once per hour.
func (z *zkStore) purge(ctx context.Context, i int, maxBytes int64) error {
	dir := z.members[i].dir
	files, err := os.ReadDir(filepath.Join(dir, "version-2"))
	if err != nil {
		return err
	}
	size := int64(0)
	for _, f := range files {
		if info, err := f.Info(); err == nil { // the file may have been removed
			size += info.Size()
		}
	}
	if size <= maxBytes {
		return nil
	}
	output, err := exec.CommandContext(ctx, "java", "-cp", z.classPath, "-Xmx64m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1",
		"org.apache.zookeeper.server.PurgeTxnLog", dir, "-n", keptSnapshots).CombinedOutput()
	if err != nil {
		return fmt.Errorf("remove old snapshots of server %d: %w: %s", i+1, err, output)
	}
	return nil
}
