//go:build linux

package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	gozk "github.com/go-zookeeper/zk"
)

// NoMember is the index that [Admin.Diverged] returns if no server has diverged.
const NoMember = -1

// Diverged returns the index of a server whose data differs permanently from the other servers' data, and a
// description of the difference. All servers must be running.
//
// Bugs in ZooKeeper 3.8.0 can make a server lose transactions, for example when it is paused or its
// connections are reset. The gap remains in its log, and confirmed writes are lost once that server becomes
// the leader. ZooKeeper 3.9.6 also diverges occasionally.
func (a *Admin) Diverged(ctx context.Context, root string) (member int, diff string, err error) {
	z, ok := a.store.(*zkStore)
	if !ok {
		return NoMember, "", nil
	}
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	return z.diverged(ctx, root)
}

// A memberConn is a connection to one ZooKeeper server.
type memberConn struct {
	conn   *gozk.Conn
	events <-chan gozk.Event
}

func (r memberConn) close() {
	r.conn.Close()
	for range r.events { // wait for the library's goroutines to exit
		continue
	}
}

// readEach syncs each member with the leader and then calls f for it. The calls are concurrent.
func readEach(conns []memberConn, f func(i int, conn *gozk.Conn) error) error {
	errs := make([]error, len(conns))
	var all sync.WaitGroup
	for i, r := range conns {
		all.Go(func() {
			_, errs[i] = r.conn.Sync("/")
			if errs[i] == nil {
				errs[i] = f(i, r.conn)
			}
		})
	}
	all.Wait()
	return errors.Join(errs...)
}

// czxids holds a node's creation zxid on each member, or 0 where the node does not exist.
type czxids [EnsembleSize]int64

func (c czxids) agree() bool { return c[0] == c[1] && c[1] == c[2] }

// outlier returns the member that disagrees with the other two.
func (c czxids) outlier() int {
	for i := range c {
		if c[(i+1)%EnsembleSize] == c[(i+2)%EnsembleSize] {
			return i
		}
	}
	return 0
}

// Nodes are created and deleted during a comparison. A difference is permanent only if it is the same in several
// comparisons, each of which starts with a sync.
const (
	comparisons        = 3
	comparisonInterval = 300 * time.Millisecond
)

func (z *zkStore) diverged(ctx context.Context, root string) (int, string, error) {
	var conns []memberConn
	for _, addr := range z.addrs {
		conn, events, err := gozk.Connect([]string{addr}, startTimeout, gozk.WithLogger(nopLogger{}))
		if err != nil {
			return NoMember, "", err
		}
		r := memberConn{conn, events}
		defer r.close()
		defer context.AfterFunc(ctx, conn.Close)()
		conns = append(conns, r)
	}
	suspects, err := differences(conns, root)
	for range comparisons - 1 {
		if err != nil || len(suspects) == 0 {
			return NoMember, "", err
		}
		time.Sleep(comparisonInterval)
		err = confirm(conns, suspects)
	}
	for path, c := range suspects {
		return c.outlier(), fmt.Sprintf("node %s has the creation zxids %x on the three servers (%d more nodes differ)", path, c, len(suspects)-1), err
	}
	return NoMember, "", err
}

// differences returns the nodes under root on which the members disagree.
func differences(conns []memberConn, root string) (map[string]czxids, error) {
	var mu sync.Mutex
	nodes := map[string]czxids{}
	err := readEach(conns, func(i int, conn *gozk.Conn) error {
		return walk(conn, root, func(path string, stat *gozk.Stat) {
			mu.Lock()
			defer mu.Unlock()
			c := nodes[path]
			c[i] = stat.Czxid
			nodes[path] = c
		})
	})
	for path, c := range nodes {
		if c.agree() {
			delete(nodes, path)
		}
	}
	return nodes, err
}

// walk calls visit for path and all of its descendants.
func walk(conn *gozk.Conn, path string, visit func(string, *gozk.Stat)) error {
	children, stat, err := conn.Children(path)
	if errors.Is(err, gozk.ErrNoNode) {
		return nil
	}
	if err != nil {
		return err
	}
	visit(path, stat)
	for _, name := range children {
		if err := walk(conn, path+"/"+name, visit); err != nil {
			return err
		}
	}
	return nil
}

// confirm rereads the suspects, and removes those that have changed on any member.
func confirm(conns []memberConn, suspects map[string]czxids) error {
	var mu sync.Mutex
	now := map[string]czxids{}
	err := readEach(conns, func(i int, conn *gozk.Conn) error {
		for path := range suspects {
			exists, stat, err := conn.Exists(path)
			if err != nil {
				return err
			}
			mu.Lock()
			c := now[path]
			if exists {
				c[i] = stat.Czxid
			}
			now[path] = c
			mu.Unlock()
		}
		return nil
	})
	for path, c := range suspects {
		if now[path] != c {
			delete(suspects, path)
		}
	}
	return err
}
