//go:build linux

package cluster

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"
)

const (
	startTimeout  = 90 * time.Second // allows for starting JVMs on a busy machine, and for an election
	statusTimeout = 2 * time.Second
)

// ErrUnsupported means that the store or the machine does not support an operation.
var ErrUnsupported = errors.New("not supported by this store or machine")

// A store implements the operations that differ between stores.
type store interface {
	// isLeader reports whether member i is the leader. A single server always is. It returns an error if the
	// member is not ready.
	isLeader(ctx context.Context, i int) (leader bool, err error)
	// version returns the store's name and member i's version.
	version(ctx context.Context, i int) (string, error)
	// leftovers lists the data that clients have left behind under root.
	leftovers(ctx context.Context, root string) ([]string, error)
	foreign(ctx context.Context) (ForeignWriter, error)
	close() error
}

// An Admin inspects a cluster's servers through their client ports. It is safe for concurrent use.
type Admin struct {
	store   store
	servers []Server
	url     string
}

// NewAdmin returns an Admin for the given servers, which need not be running. The caller must close it.
func NewAdmin(engine string, servers []Server) (*Admin, error) {
	var addrs []string
	for _, s := range servers {
		addrs = append(addrs, s.Addr())
	}
	a := &Admin{servers: servers, url: URL(engine, addrs)}
	switch engine {
	case Etcd:
		var err error
		a.store, err = newEtcdStore(addrs)
		if err != nil {
			return nil, err
		}
	case ZooKeeper:
		a.store = &zkStore{addrs}
	case Postgres, PostgresStandby:
		a.store = &postgresStore{a.url}
	case MariaDB:
		var err error
		a.store, err = newMariaStore(addrs[0])
		if err != nil {
			return nil, err
		}
	case Redis:
		a.store = &redisStore{addrs[0]}
	default:
		return nil, fmt.Errorf("store %q: %w", engine, ErrUnsupported)
	}
	return a, nil
}

// URL returns the backend URL for the servers at the given addresses.
func URL(engine string, addrs []string) string {
	hosts := strings.Join(addrs, ",")
	switch engine {
	case ZooKeeper:
		return "zk://" + hosts
	case Postgres, PostgresStandby:
		return "postgres://" + PostgresUser + "@" + hosts + "/postgres?sslmode=disable"
	case MariaDB:
		return "mysql://root@" + hosts + "/" + MariaDatabase
	}
	return engine + "://" + hosts
}

// URL returns a backend URL for use within the harness.
func (a *Admin) URL() string { return a.url }

// Version returns the store's name and the version that the servers report, such as "etcd 3.7.3".
func (a *Admin) Version(ctx context.Context) (string, error) { return a.store.version(ctx, 0) }

// Leader returns the index of the first server that considers itself the leader, or an error if none does.
func (a *Admin) Leader(ctx context.Context) (int, error) {
	for i := range a.servers {
		statusCtx, cancel := context.WithTimeout(ctx, statusTimeout)
		leader, err := a.store.isLeader(statusCtx, i)
		cancel()
		if err == nil && leader {
			return i, nil
		}
	}
	return 0, errors.New("the cluster has no leader")
}

// AwaitHealth starts any stopped servers, and waits until all servers are ready and exactly one is the leader.
func (a *Admin) AwaitHealth(ctx context.Context) error { return a.await(ctx, len(a.servers)) }

// AwaitQuorum is like [Admin.AwaitHealth], but requires only a majority of the servers to be ready.
func (a *Admin) AwaitQuorum(ctx context.Context) error { return a.await(ctx, len(a.servers)/2+1) }

// AwaitReplication is like [Admin.AwaitHealth], but also waits until no server lags. An etcd member reports that it is ready
// while it is still catching up.
func (a *Admin) AwaitReplication(ctx context.Context) error {
	err := a.AwaitHealth(ctx)
	if e, ok := a.store.(*etcdStore); ok && err == nil {
		return awaitReady(ctx, e.checkReplication)
	}
	return err
}

func (a *Admin) await(ctx context.Context, minReady int) error {
	return awaitReady(ctx, func(ctx context.Context) error { return a.checkHealth(ctx, minReady) })
}

func awaitReady(ctx context.Context, check func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	for {
		unhealthy := check(ctx)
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
func (a *Admin) checkHealth(ctx context.Context, minReady int) error {
	type status struct {
		leads bool
		err   error
	}
	statuses := make([]status, len(a.servers))
	var all sync.WaitGroup
	for i := range a.servers {
		all.Go(func() {
			s := &statuses[i]
			s.err = a.servers[i].Start()
			if s.err == nil {
				statusCtx, cancel := context.WithTimeout(ctx, statusTimeout)
				defer cancel()
				s.leads, s.err = a.store.isLeader(statusCtx, i)
			}
		})
	}
	all.Wait()
	serving, leaders := 0, 0
	var err error
	for i, s := range statuses {
		if s.err != nil {
			err = errors.Join(err, fmt.Errorf("server %d: %w", i+1, s.err))
			continue
		}
		serving++
		if s.leads {
			leaders++
		}
	}
	if serving >= minReady && leaders == 1 {
		return nil
	}
	return errors.Join(err, fmt.Errorf("ready servers: %d, leaders: %d", serving, leaders))
}

// An expirer is a store that can terminate a session through its client port.
type expirer interface {
	expire(ctx context.Context, session string) error
}

// Expire terminates a live session as if it had timed out. On ZooKeeper, it returns [ErrUnsupported].
func (a *Admin) Expire(ctx context.Context, session string) error {
	if e, ok := a.store.(expirer); ok {
		return e.expire(ctx, session)
	}
	return ErrUnsupported
}

// Leftovers returns the queue entries, sessions, leases and items that clients have left behind under root. A database
// has no root, so the whole database is searched.
func (a *Admin) Leftovers(ctx context.Context, root string) ([]string, error) {
	return a.store.leftovers(ctx, root)
}

// Close closes the connections to the servers.
func (a *Admin) Close() error { return a.store.close() }
