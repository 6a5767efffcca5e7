//go:build linux

package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.uber.org/zap"

	"github.com/lockctl/lockctl/internal/etcdserver"
	"github.com/lockctl/lockctl/internal/freeport"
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
		Dir: m.Dir, Name: m.Name, Members: m.Members, Listen: m.Listen, ListenPeer: m.ListenPeer, LogFile: "stderr",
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
	serve   []string
	members []etcdMember
	admin   *clientv3.Client
}

func newEtcd(c *Cluster, serve []string) (store, error) {
	e := &etcdStore{serve: serve}
	public := map[string]string{}
	var addrs []string
	for i := range Size {
		client, err := freeport.Addr()
		if err != nil {
			return nil, err
		}
		peer, err := freeport.Addr()
		if err != nil {
			return nil, err
		}
		listener, err := listen("127.0.0.1:0")
		if err != nil {
			return nil, err
		}
		for from := range Size {
			if from != i {
				c.Network.peers[from][i] = []*faultlink.Link{faultlink.NewWithoutListener(peer)}
			}
		}
		if err := c.Network.addClients(client); err != nil {
			return nil, err
		}
		name := fmt.Sprintf("m%d", i+1)
		public[name] = listener.Addr().String()
		addrs = append(addrs, client)
		e.members = append(e.members, etcdMember{
			Dir: filepath.Join(c.members[i].dir, "data"), Name: name, Listen: client, ListenPeer: peer, Members: public,
		})
		c.Network.route(listener, func(conn net.Conn) (int, bool) { return peerProcess(conn, c.pids()) }, i)
	}
	var err error
	e.admin, err = clientv3.New(clientv3.Config{Endpoints: addrs, DialTimeout: statusTimeout, Logger: zap.NewNop()})
	return e, err
}

func (e *etcdStore) command(i int) *exec.Cmd {
	text, err := json.Marshal(e.members[i])
	if err != nil {
		panic(err) // the value contains only strings
	}
	args := append(e.serve[1:len(e.serve):len(e.serve)], string(text))
	cmd := exec.Command(e.serve[0], args...)
	cmd.Env = os.Environ()
	return cmd
}

func (e *etcdStore) url(addrs []string) string { return "etcd://" + strings.Join(addrs, ",") }

func (e *etcdStore) isLeader(ctx context.Context, i int) (bool, error) {
	status, err := e.admin.Status(ctx, e.members[i].Listen)
	switch {
	case err != nil:
		return false, err
	case status.Leader == 0:
		return false, errors.New("no known leader")
	}
	return status.Leader == status.Header.MemberId, nil
}

func (e *etcdStore) version(ctx context.Context, i int) (string, error) {
	status, err := e.admin.Status(ctx, e.members[i].Listen)
	if err != nil {
		return "", err
	}
	return "etcd " + status.Version, nil
}

func (e *etcdStore) expire(ctx context.Context, session string) error {
	id, err := strconv.ParseInt(session, 16, 64)
	if err != nil {
		return err
	}
	_, err = e.admin.Revoke(ctx, clientv3.LeaseID(id))
	return err
}

func (e *etcdStore) compact(ctx context.Context) error {
	got, err := e.admin.Get(ctx, "compaction")
	if err != nil {
		return err
	}
	_, err = e.admin.Compact(ctx, got.Header.Revision, clientv3.WithCompactPhysical())
	return err
}

func (e *etcdStore) purge(context.Context, int, int64) error { return nil } // etcd purges automatically

// leftovers lists the keys that have a lease, the work queue items, and the leases.
func (e *etcdStore) leftovers(ctx context.Context, root string) ([]string, error) {
	keys, err := e.admin.Get(ctx, root+"/", clientv3.WithPrefix()) // WithKeysOnly would omit the lease IDs
	if err != nil {
		return nil, err
	}
	var left []string
	for _, kv := range keys.Kvs {
		if key := string(kv.Key); kv.Lease != 0 || strings.HasPrefix(key, root+"/item/") {
			left = append(left, key)
		}
	}
	leases, err := e.admin.Leases(ctx)
	if err != nil {
		return nil, err
	}
	for _, l := range leases.Leases {
		left = append(left, fmt.Sprintf("lease %x", int64(l.ID)))
	}
	return left, nil
}

// NotifiesSuccessors reports whether a holder on etcd has notified a successor, by writing to its session's key.
func (c *Cluster) NotifiesSuccessors(ctx context.Context, root string) bool {
	e, ok := c.store.(*etcdStore)
	if !ok {
		return false
	}
	sessions, err := e.admin.Get(ctx, root+"/session/", clientv3.WithPrefix())
	return err == nil && slices.ContainsFunc(sessions.Kvs, func(kv *mvccpb.KeyValue) bool { return len(kv.Value) > 0 })
}

func (e *etcdStore) close() error { return e.admin.Close() }
