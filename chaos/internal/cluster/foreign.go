//go:build linux

package cluster

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	gozk "github.com/go-zookeeper/zk"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/recipes/driver"
)

// A Form determines how lockctl clients interpret data that a [ForeignWriter] has written.
type Form int

// The forms of foreign data.
const (
	Entry        Form = iota // a queue entry, which is removed with the foreign program's session
	Value                    // the value of a register
	Unrecognized             // data that clients don't recognize
)

// A ForeignWriter simulates another program that writes to lockctl's keys. It is not safe for concurrent use.
type ForeignWriter interface {
	// Values returns a sample of the values that are stored under root.
	Values(ctx context.Context, root string) ([][]byte, error)
	// Write stores a value in a queue under root.
	Write(ctx context.Context, root string, queue driver.Queue, form Form, value []byte) error
	// Close removes everything that the program has stored.
	Close(ctx context.Context) error
}

// foreignTTL is how long a foreign writer's entries remain if it fails to remove them.
const foreignTTL = 20 * time.Second

// maxSamples is the maximum number of values that Values returns.
const maxSamples = 200

// NewForeignWriter returns a writer that connects to the servers directly, so network faults don't affect it. On
// Redis, it returns [ErrUnsupported].
func (a *Admin) NewForeignWriter(ctx context.Context) (ForeignWriter, error) {
	return a.store.foreign(ctx)
}

// queuePath returns the path of a queue on etcd and ZooKeeper.
func queuePath(root string, q driver.Queue) string {
	return root + "/" + q.Space + "/" + driver.Escape(q.Name)
}

type etcdForeign struct {
	admin *clientv3.Client
	lease clientv3.LeaseID
	keys  []string // keys without a lease, which Close must delete
}

func (e *etcdStore) foreign(ctx context.Context) (ForeignWriter, error) {
	lease, err := e.client.Grant(ctx, int64(foreignTTL/time.Second))
	if err != nil {
		return nil, err
	}
	return &etcdForeign{admin: e.client, lease: lease.ID}, nil
}

func (f *etcdForeign) Values(ctx context.Context, root string) ([][]byte, error) {
	keys, err := f.admin.Get(ctx, root+"/", clientv3.WithPrefix(), clientv3.WithLimit(maxSamples))
	if err != nil {
		return nil, err
	}
	var values [][]byte
	for _, kv := range keys.Kvs {
		values = append(values, kv.Value)
	}
	return values, nil
}

func (f *etcdForeign) Write(ctx context.Context, root string, q driver.Queue, form Form, value []byte) error {
	queue := queuePath(root, q)
	key := queue + "/" + strings.ToLower(rand.Text())
	var opts []clientv3.OpOption
	switch form {
	case Entry:
		key = fmt.Sprintf("%s/%x-%x", queue, int64(f.lease), rand.Text())
		opts = append(opts, clientv3.WithLease(f.lease))
	case Value:
		key = queue + "/value"
	}
	if form != Entry {
		f.keys = append(f.keys, key)
	}
	_, err := f.admin.Put(ctx, key, string(value), opts...)
	return err
}

func (f *etcdForeign) Close(ctx context.Context) error {
	_, err := f.admin.Revoke(ctx, f.lease)
	for _, key := range f.keys {
		_, opErr := f.admin.Delete(ctx, key)
		err = errors.Join(err, opErr)
	}
	return err
}

type zkForeign struct {
	conn   *gozk.Conn
	events <-chan gozk.Event
	nodes  []string // persistent nodes, parents before children
	values []string // queues with a written value, which clients may have replaced
}

func (z *zkStore) foreign(context.Context) (ForeignWriter, error) {
	conn, events, err := gozk.Connect(z.addrs, foreignTTL, gozk.WithLogger(nopLogger{}))
	if err != nil {
		return nil, err
	}
	return &zkForeign{conn: conn, events: events}, nil
}

func (f *zkForeign) Values(_ context.Context, root string) ([][]byte, error) {
	var values [][]byte
	var walk func(node string) error
	walk = func(node string) error {
		data, _, err := f.conn.Get(node)
		if err != nil || len(values) == maxSamples {
			return ignoreMissing(err)
		}
		if len(data) > 0 {
			values = append(values, data)
		}
		children, _, err := f.conn.Children(node)
		for _, child := range children {
			if err == nil {
				err = walk(node + "/" + child)
			}
		}
		return ignoreMissing(err)
	}
	err := walk(root)
	return values, err
}

func (f *zkForeign) Write(_ context.Context, root string, q driver.Queue, form Form, value []byte) error {
	queue := queuePath(root, q)
	if err := f.ensureNode(queue, nil); err != nil {
		return err
	}
	switch form {
	case Entry:
		_, err := f.conn.Create(queue+"/_c_"+rand.Text()+"-lock-", value, gozk.FlagEphemeral|gozk.FlagSequence, gozk.WorldACL(gozk.PermAll))
		return err
	case Value:
		f.values = append(f.values, queue)
		if err := f.ensureNode(queue+"/present", nil); err != nil {
			return err
		}
		return f.ensureNode(queue+"/_c_"+rand.Text()+"-value-0000000000", value)
	}
	return f.ensureNode(queue+"/"+rand.Text(), value)
}

// ensureNode creates a node and its parents, unless they exist.
func (f *zkForeign) ensureNode(node string, value []byte) error {
	_, err := f.conn.Create(node, value, 0, gozk.WorldACL(gozk.PermAll))
	if errors.Is(err, gozk.ErrNoNode) && node != "/" {
		if err = f.ensureNode(path.Dir(node), nil); err == nil {
			_, err = f.conn.Create(node, value, 0, gozk.WorldACL(gozk.PermAll))
		}
	}
	switch {
	case errors.Is(err, gozk.ErrNodeExists):
		return nil
	case err == nil:
		f.nodes = append(f.nodes, node)
	}
	return err
}

// Close keeps the nodes under which clients have since created children.
func (f *zkForeign) Close(context.Context) error {
	var err error
	for _, queue := range f.values {
		children, _, opErr := f.conn.Children(queue)
		err = errors.Join(err, ignoreMissing(opErr))
		for _, child := range children {
			err = errors.Join(err, ignoreMissing(f.conn.Delete(queue+"/"+child, -1)))
		}
	}
	for _, node := range slices.Backward(f.nodes) {
		if opErr := f.conn.Delete(node, -1); !errors.Is(opErr, gozk.ErrNotEmpty) {
			err = errors.Join(err, ignoreMissing(opErr))
		}
	}
	f.conn.Close()
	for range f.events { // wait for the library's goroutines to exit
		continue
	}
	return err
}

func ignoreMissing(err error) error {
	if errors.Is(err, gozk.ErrNoNode) {
		return nil
	}
	return err
}
