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
)

// A Form determines how lockctl clients interpret data that a [Foreign] program has written.
type Form int

// The forms of foreign data.
const (
	Entry Form = iota // a queue entry, which is removed with the foreign program's session
	Value             // the value of a register
	Other             // data that clients don't recognize
)

// Foreign simulates another program that writes to lockctl's keys. It is not safe for concurrent use.
type Foreign interface {
	// Values returns a sample of the values that are stored under root.
	Values(ctx context.Context, root string) ([][]byte, error)
	// Leave stores a value in the queue at the given path.
	Leave(ctx context.Context, queue string, form Form, value []byte) error
	// Close removes everything that the program has stored.
	Close(ctx context.Context) error
}

// foreignTTL is how long what it leaves outlasts a program that could not remove it.
const foreignTTL = 20 * time.Second

// someValues is how many values it knows.
const someValues = 200

// Foreign returns a foreign program. It connects to the servers directly, so network faults don't affect it.
func (c *Cluster) Foreign(ctx context.Context) (Foreign, error) { return c.engine.foreign(ctx) }

type etcdForeign struct {
	admin *clientv3.Client
	lease clientv3.LeaseID
	keys  []string // without a lease
}

func (e *etcdEngine) foreign(ctx context.Context) (Foreign, error) {
	lease, err := e.admin.Grant(ctx, int64(foreignTTL/time.Second))
	if err != nil {
		return nil, err
	}
	return &etcdForeign{admin: e.admin, lease: lease.ID}, nil
}

func (s *etcdForeign) Values(ctx context.Context, root string) ([][]byte, error) {
	keys, err := s.admin.Get(ctx, root+"/", clientv3.WithPrefix(), clientv3.WithLimit(someValues))
	if err != nil {
		return nil, err
	}
	var values [][]byte
	for _, kv := range keys.Kvs {
		values = append(values, kv.Value)
	}
	return values, nil
}

func (s *etcdForeign) Leave(ctx context.Context, queue string, form Form, value []byte) error {
	key := queue + "/" + strings.ToLower(rand.Text())
	var opts []clientv3.OpOption
	switch form {
	case Entry:
		key = fmt.Sprintf("%s/%x-%x", queue, int64(s.lease), rand.Text())
		opts = append(opts, clientv3.WithLease(s.lease))
	case Value:
		key = queue + "/value"
	}
	if form != Entry {
		s.keys = append(s.keys, key)
	}
	_, err := s.admin.Put(ctx, key, string(value), opts...)
	return err
}

func (s *etcdForeign) Close(ctx context.Context) error {
	_, err := s.admin.Revoke(ctx, s.lease)
	for _, key := range s.keys {
		_, failed := s.admin.Delete(ctx, key)
		err = errors.Join(err, failed)
	}
	return err
}

type zkForeign struct {
	conn   *gozk.Conn
	events <-chan gozk.Event
	nodes  []string // that stay without the session, each after those above it
	values []string // queues in which it has left a value, which clients may have replaced
}

func (z *zkEngine) foreign(context.Context) (Foreign, error) {
	var addrs []string
	for _, m := range z.members {
		addrs = append(addrs, m.client)
	}
	conn, events, err := gozk.Connect(addrs, foreignTTL, gozk.WithLogger(silent{}))
	if err != nil {
		return nil, err
	}
	return &zkForeign{conn: conn, events: events}, nil
}

func (s *zkForeign) Values(_ context.Context, root string) ([][]byte, error) {
	var values [][]byte
	var walk func(node string) error
	walk = func(node string) error {
		data, _, err := s.conn.Get(node)
		if err != nil || len(values) == someValues {
			return ignoreMissing(err)
		}
		if len(data) > 0 {
			values = append(values, data)
		}
		children, _, err := s.conn.Children(node)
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

func (s *zkForeign) Leave(_ context.Context, queue string, form Form, value []byte) error {
	if err := s.make(queue, nil); err != nil {
		return err
	}
	switch form {
	case Entry:
		_, err := s.conn.Create(queue+"/_c_"+rand.Text()+"-lock-", value, gozk.FlagEphemeral|gozk.FlagSequence, gozk.WorldACL(gozk.PermAll))
		return err
	case Value:
		s.values = append(s.values, queue)
		if err := s.make(queue+"/present", nil); err != nil {
			return err
		}
		return s.make(queue+"/_c_"+rand.Text()+"-value-0000000000", value)
	}
	return s.make(queue+"/"+rand.Text(), value)
}

// make makes a node, and those above it, unless it is there.
func (s *zkForeign) make(node string, value []byte) error {
	_, err := s.conn.Create(node, value, 0, gozk.WorldACL(gozk.PermAll))
	if errors.Is(err, gozk.ErrNoNode) && node != "/" {
		if err = s.make(path.Dir(node), nil); err == nil {
			_, err = s.conn.Create(node, value, 0, gozk.WorldACL(gozk.PermAll))
		}
	}
	switch {
	case errors.Is(err, gozk.ErrNodeExists):
		return nil
	case err == nil:
		s.nodes = append(s.nodes, node)
	}
	return err
}

// Close leaves nodes alone in which clients have something by now.
func (s *zkForeign) Close(context.Context) error {
	var err error
	for _, queue := range s.values {
		children, _, failed := s.conn.Children(queue)
		err = errors.Join(err, ignoreMissing(failed))
		for _, child := range children {
			err = errors.Join(err, ignoreMissing(s.conn.Delete(queue+"/"+child, -1)))
		}
	}
	for _, node := range slices.Backward(s.nodes) {
		if failed := s.conn.Delete(node, -1); !errors.Is(failed, gozk.ErrNotEmpty) {
			err = errors.Join(err, ignoreMissing(failed))
		}
	}
	s.conn.Close()
	for range s.events { // until the library has ended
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
