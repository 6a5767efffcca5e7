//go:build linux

package process

import (
	"context"
	"fmt"
	"net"
	"syscall"

	"github.com/lockctl/lockctl/chaos/internal/cluster"
	"github.com/lockctl/lockctl/internal/server/freeport"
	"github.com/lockctl/lockctl/internal/testing/child"
	"github.com/lockctl/lockctl/internal/testing/faultlink"
	"github.com/lockctl/lockctl/internal/testing/pgserver"
)

// A Standby is the synchronous standby of a PostgreSQL cluster. The cluster's only server is the current primary, so
// clients follow a failover as they would behind a load balancer. A Standby is not safe for concurrent use.
type Standby struct {
	primary *postgresStore // the cluster's store
	store   postgresStore  // the standby's directory and port
	process *child.Process
	// These links lead to the primary. They are not part of the Network, so that healing it cannot let the standby catch up
	// just before a failover.
	replication, admin *faultlink.Link
}

// newReplicatedPostgres is like newPostgres, but also sets c.Standby, which does not run until it is rebuilt.
func newReplicatedPostgres(c *Cluster) (store, error) {
	p, err := newPostgres(c)
	if err != nil {
		return nil, err
	}
	data, err := pgserver.NewDataDir(&c.scope)
	if err != nil {
		return nil, err
	}
	addr := c.servers[0].addr
	replication, err := faultlink.New(addr)
	if err != nil {
		return nil, err
	}
	s := &Standby{primary: p, store: postgresStore{cluster: c, data: data}, replication: replication, admin: faultlink.NewWithoutListener(addr)}
	c.Standby = s
	for _, each := range []*postgresStore{p, &s.store} {
		each.port, err = freeport.Port()
		if err != nil {
			return nil, err
		}
	}
	s.routeToPrimary()
	listener, err := listen(addr)
	if err != nil {
		return nil, err
	}
	c.Network.listeners = append(c.Network.listeners, listener)
	c.Network.accept(listener, s.admin.Serve)
	return p, nil
}

// settings returns the replication settings, which are the same for both roles.
func (s *Standby) settings() []string {
	host, port, _ := net.SplitHostPort(s.replication.Addr()) // a listener's address is valid
	return []string{
		"-c", fmt.Sprintf("primary_conninfo=host=%s port=%s user=%s application_name=standby", host, port, cluster.PostgresUser),
		"-c", "synchronous_standby_names=standby", // "*" would also match pg_basebackup
		"-c", "wal_retrieve_retry_interval=200ms",
		"-c", "wal_keep_size=128MB", // lets a disconnected standby catch up
	}
}

func (s *Standby) routeToPrimary() {
	for _, link := range append(s.primary.cluster.Network.ToMember(0), s.replication, s.admin) {
		link.Retarget(fmt.Sprintf("127.0.0.1:%d", s.primary.port))
	}
}

// Disconnect cuts the standby off from the primary, whose commits then block.
func (s *Standby) Disconnect() { s.replication.Refuse() }

// Reconnect undoes Disconnect, and waits until the standby is synchronous.
func (s *Standby) Reconnect(ctx context.Context) error {
	s.replication.Resume()
	return s.primary.cluster.admin.AwaitStandby(ctx)
}

// Failover stops the primary, promotes the standby, and rebuilds the old primary as the next standby. Whatever the standby
// had not received is lost.
func (s *Standby) Failover(ctx context.Context) error {
	if err := s.promote(); err != nil {
		return err
	}
	return s.rebuild(ctx)
}

func (s *Standby) promote() error {
	server := s.primary.cluster.servers[0]
	server.mu.Lock() // prevents a restart of the old primary
	defer server.mu.Unlock()
	if err := server.process.Stop(syscall.SIGQUIT); err != nil {
		return err
	}
	if err := s.store.data.Run("pg_ctl", "promote", "--wait"); err != nil {
		return err
	}
	server.process, s.process = s.process, nil
	s.primary.data, s.store.data = s.store.data, s.primary.data
	s.primary.port, s.store.port = s.store.port, s.primary.port
	s.routeToPrimary()
	server.updateNames()
	return nil
}

// rebuild replaces the stopped standby's data with a copy of the primary's, and starts the standby.
func (s *Standby) rebuild(ctx context.Context) error {
	if err := s.store.data.CopyFrom(s.primary.port); err != nil {
		return err
	}
	process, err := s.primary.cluster.servers[0].launch(s.store.command(0))
	if err != nil {
		return fmt.Errorf("start the standby: %w", err)
	}
	s.process = process
	return s.Reconnect(ctx)
}

// close must follow Network.close, which stops passing connections to s.admin.
func (s *Standby) close() error {
	s.replication.Close()
	s.admin.Close()
	return s.process.Stop(syscall.SIGQUIT)
}
