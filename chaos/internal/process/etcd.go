//go:build linux

package process

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"

	"go.etcd.io/etcd/server/v3/storage/wal"

	"github.com/lockctl/lockctl/chaos/internal/cluster"
	"github.com/lockctl/lockctl/internal/server/etcdserver"
	"github.com/lockctl/lockctl/internal/server/freeport"
	"github.com/lockctl/lockctl/internal/testing/faultlink"
)

// walSegment is the size of etcd's write-ahead log files. It is small so that etcd notices a full disk quickly, and so
// that the files rotate during faults.
const walSegment = 256 << 10

// An etcdMember is the JSON argument of ServeEtcd.
type etcdMember struct {
	Dir, Name, Listen, ListenPeer string
	Members                       map[string]string
}

// flags returns the arguments that configure an etcd program like [ServeEtcd].
func (m etcdMember) flags() []string {
	var members []string
	for name, addr := range m.Members {
		members = append(members, name+"=http://"+addr)
	}
	return []string{
		"--name", m.Name, "--data-dir", m.Dir, "--initial-cluster", strings.Join(members, ","),
		"--listen-peer-urls", "http://" + m.ListenPeer, "--initial-advertise-peer-urls", "http://" + m.Members[m.Name],
		"--listen-client-urls", "http://" + m.Listen, "--advertise-client-urls", "http://" + m.Listen,
		"--grpc-keepalive-min-time=1s", "--logger=zap", "--log-level=warn",
	}
}

// EtcdEnv is the environment variable for the path of an etcd program to run instead of the embedded server.
const EtcdEnv = "TEST_ETCD"

// EtcdCommand is the subcommand of the chaos program that must call [ServeEtcd].
const EtcdCommand = "chaos-member"

// ServeEtcd runs an etcd server until the process receives SIGTERM. text is the server's configuration as JSON.
func ServeEtcd(text string) error {
	var m etcdMember
	if err := json.Unmarshal([]byte(text), &m); err != nil {
		return err
	}
	wal.SegmentSizeBytes = walSegment
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	server, err := etcdserver.Start(ctx, etcdserver.Options{
		Dir: m.Dir, Name: m.Name, Members: m.Members, Listen: m.Listen, ListenPeer: m.ListenPeer, LogFile: "/dev/stderr",
	})
	if err != nil {
		return err
	}
	select {
	case <-ctx.Done():
		server.Close()
		return nil
	case err := <-server.Err():
		return err
	}
}

type etcdStore struct {
	cluster *Cluster
	members []etcdMember
}

func newEtcd(c *Cluster) (store, error) {
	e := &etcdStore{cluster: c}
	public := map[string]string{}
	for i := range cluster.EnsembleSize {
		peer, err := freeport.Addr()
		if err != nil {
			return nil, err
		}
		listener, err := listen("127.0.0.1:0")
		if err != nil {
			return nil, err
		}
		for from := range cluster.EnsembleSize {
			if from != i {
				c.Network.peers[from][i] = []*faultlink.Link{faultlink.NewWithoutListener(peer)}
			}
		}
		name := fmt.Sprintf("m%d", i+1)
		public[name] = listener.Addr().String()
		e.members = append(e.members, etcdMember{
			Dir: filepath.Join(c.servers[i].dir, "data"), Name: name, Listen: c.servers[i].addr, ListenPeer: peer, Members: public,
		})
		c.Network.route(listener, func(conn net.Conn) (int, bool) { return peerProcess(conn, c.pids()) }, i)
	}
	return e, nil
}

func (e *etcdStore) command(i int) *exec.Cmd {
	if program := os.Getenv(EtcdEnv); program != "" {
		return exec.Command(program, e.members[i].flags()...)
	}
	text, err := json.Marshal(e.members[i])
	if err != nil {
		panic(err) // the value contains only strings
	}
	return exec.Command(e.cluster.options.Program, EtcdCommand, string(text))
}

// EtcdLogs returns the files of server i's write-ahead log, including those that are prepared for its next segments. It
// returns nil for another store.
func (c *Cluster) EtcdLogs(i int) []string {
	files, _ := filepath.Glob(filepath.Join(c.servers[i].dir, "data", "member", "wal", "*")) // the pattern is valid
	return files
}

func (e *etcdStore) expire(ctx context.Context, session string) error {
	return e.cluster.admin.Expire(ctx, session)
}

func (e *etcdStore) purge(context.Context, int, int64) error { return nil } // etcd purges automatically
