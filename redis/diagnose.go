package redis

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockctl/lockctl/internal/checkup"
	"github.com/lockctl/lockctl/internal/connect/backendurl"
	"github.com/lockctl/lockctl/internal/connect/reach"
	"github.com/lockctl/lockctl/internal/connect/tlsconfig"
	"github.com/lockctl/lockctl/internal/text/oneline"
	"github.com/lockctl/lockctl/recipes"
)

// Diagnose implements "lockctl doctor" for the URLs of [Dial] and [DialRedlock], and is not intended for other programs. It
// changes no key.
func Diagnose(ctx context.Context, rawURL string, r *checkup.Report) error {
	if strings.HasPrefix(backendurl.Canonical(rawURL), "redlock") {
		return diagnoseRedlock(ctx, rawURL, r)
	}
	t, o, err := resolve(rawURL, &Options{Warn: r.Warn})
	if err != nil {
		return err
	}
	r.Start("redis", o.Lease.TTL)
	d := diagnosis{t, r}
	switch {
	case t.master != "":
		return d.checkSentinels(ctx)
	case t.cluster:
		return d.checkCluster(ctx)
	}
	return r.Each(ctx, t.Servers, d.asMaster)
}

// A diagnosis is the state of one call of Diagnose.
type diagnosis struct {
	target *target
	report *checkup.Report
}

// watched returns a target for one member, whose connections record their certificates.
func (d diagnosis) watched(m *checkup.Member) *target {
	t := *d.target
	t.Servers, t.master = []string{m.Addr}, ""
	if t.tls != nil {
		t.tls = tlsconfig.Fixed(m.WatchTLS(t.tls.Config()))
	}
	return &t
}

// withServer connects to a server that stores locks, and calls check.
func (d diagnosis) withServer(ctx context.Context, m *checkup.Member, check func(*server)) error {
	t := d.watched(m)
	client := t.newServerClient(m.Addr, minReadTimeout)
	defer func() { _ = client.Close() }() // nothing was written
	if err := t.service().Connect(ctx, 0, func(ctx context.Context) error { return t.ping(ctx, client) }); err != nil {
		if isFull(ctx, m.Addr, err) {
			m.NoFreeConnection()
		}
		return d.target.tls.Explain(err)
	}
	s := &server{Member: m, client: client, layout: layout{t.prefix}, lock: d.report.Lock}
	s.info, s.infoErr = readInfo(ctx, client)
	switch mode := cmp.Or(s.info["redis_mode"], s.info["server_mode"]); { // Valkey has the latter
	case mode == "sentinel":
		return invalidURL("points to a Sentinel: use redis:// with master=NAME")
	case mode == "cluster" && !t.cluster:
		return invalidURL("points to a Redis Cluster node: use redis:// with cluster=true")
	}
	check(s)
	return nil
}

// isFull reports whether a connection has failed with err because of maxclients. A full server sends its error and closes the
// connection, which a client that writes first can see only as a reset.
func isFull(ctx context.Context, addr string, err error) bool {
	const reply = "max number of clients"
	if !errors.Is(err, syscall.ECONNRESET) && !errors.Is(err, syscall.EPIPE) && !errors.Is(err, io.EOF) {
		return strings.Contains(err.Error(), reply)
	}
	ctx, cancel := context.WithTimeout(ctx, defaultConnectTimeout)
	defer cancel()
	conn, err := new(net.Dialer).DialContext(ctx, backendurl.Network(addr), addr)
	if err != nil {
		return false
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })() // interrupts the read
	greeting, _ := io.ReadAll(io.LimitReader(conn, 100))        // the data counts, however the connection ends
	return strings.Contains(string(greeting), reply)
}

func (d diagnosis) asMaster(ctx context.Context, m *checkup.Member) error {
	return d.withServer(ctx, m, func(s *server) {
		s.checkStorage(ctx)
		s.checkWritable(ctx)
		s.checkReplication()
	})
}

// asReplica checks the settings that take effect once a replica is promoted.
func (d diagnosis) asReplica(ctx context.Context, m *checkup.Member) error {
	return d.withServer(ctx, m, func(s *server) {
		s.checkStorage(ctx)
		s.checkMasterLink()
	})
}

// A sentinelView is what one Sentinel has reported.
type sentinelView struct {
	master   string // "" if the Sentinel is unreachable
	settings map[string]string
	replicas []string
}

// checkSentinels checks the Sentinels, and then the servers that they name.
func (d diagnosis) checkSentinels(ctx context.Context) error {
	r, sentinels := d.report, d.target.Servers
	views := make([]sentinelView, len(sentinels))
	err := r.Each(ctx, sentinels, func(ctx context.Context, m *checkup.Member) (err error) {
		views[m.Index], err = d.askSentinel(ctx, m)
		return err
	})
	if err != nil {
		return err
	}
	masters := make([]string, len(views))
	for i, v := range views {
		if id := v.settings["runid"]; id != "" { // Sentinels can know one server by different addresses
			masters[i] = "the master with the run ID " + id
		}
	}
	r.SameCluster(sentinels, masters)
	view := views[slices.IndexFunc(views, func(v sentinelView) bool { return v.master != "" })]
	if others, err := strconv.Atoi(view.settings["num-other-sentinels"]); err != nil {
		r.Unknown(checkup.UnlistedMembers, err, "")
	} else {
		r.CheckListed(others+1, len(slices.Compact(slices.Sorted(slices.Values(sentinels)))))
	}
	if downAfter, err := parseDownAfter(view.settings); err != nil {
		r.Unknown(checkup.FailoverTime, err, "")
	} else {
		r.CheckFailover(r.TTL, sentinelTTL(downAfter), fmt.Sprintf("down-after-milliseconds is %d", downAfter.Milliseconds()), "down-after-milliseconds")
	}
	_ = r.Each(ctx, view.replicas, d.asReplica) // locks work without them, and each has a finding
	return r.Each(ctx, []string{view.master}, d.asMaster)
}

func (d diagnosis) askSentinel(ctx context.Context, m *checkup.Member) (v sentinelView, err error) {
	t, name := d.watched(m), d.target.master
	sentinel := t.newSentinelClient(m.Addr)
	defer func() { _ = sentinel.Close() }() // nothing was written
	err = t.service().Connect(ctx, 0, func(ctx context.Context) (err error) {
		v.settings, err = sentinel.Master(ctx, name).Result()
		if err = classifyError(err); errors.As(err, new(redis.Error)) && !checkup.IsDenied(err) {
			return reach.StoreError(err, fmt.Sprintf("the server is not a Sentinel that monitors a master named %q: %v", name, err))
		}
		return err
	})
	if err != nil {
		return v, d.target.tls.Explain(err)
	}
	v.master = net.JoinHostPort(v.settings["ip"], v.settings["port"])
	checkQuorum(ctx, m, sentinel, v.settings)
	replicas, err := sentinel.Replicas(ctx, name).Result()
	if err != nil {
		m.Unknown(checkup.UnlistedMembers, classifyError(err), "allow SENTINEL REPLICAS, so that the replicas can be checked")
	} else {
		checkCandidates(m, replicas)
	}
	for _, replica := range replicas {
		v.replicas = append(v.replicas, net.JoinHostPort(replica["ip"], replica["port"]))
	}
	return v, nil
}

// checkCluster checks the seed nodes, and then the other nodes in their slot map.
func (d diagnosis) checkCluster(ctx context.Context) error {
	r, seeds := d.report, d.target.Servers
	slotMaps := make([][]redis.ClusterSlot, len(seeds))
	var nodes, nodeTimeout sync.Once
	err := r.Each(ctx, seeds, func(ctx context.Context, m *checkup.Member) error {
		var slotsErr error
		err := d.withServer(ctx, m, func(s *server) {
			slots, err := s.client.ClusterSlots(ctx).Result() //nolint:staticcheck // Redis 6.2 has no CLUSTER SHARDS
			if err == nil && len(slots) == 0 {
				err = errors.New("the node has no slot map, so it has not joined a cluster")
			}
			if err != nil {
				slotsErr = reach.Service{Protocol: reach.Redis, Servers: []string{m.Addr}}.WrapError(classifyError(err))
				return
			}
			slotMaps[m.Index] = slots
			s.checkNode(ctx)
			nodes.Do(func() { s.checkClusterNodes(ctx, r) })
			if slices.ContainsFunc(slots, func(slot redis.ClusterSlot) bool { return len(slot.Nodes) > 1 }) {
				nodeTimeout.Do(func() { s.checkNodeTimeout(ctx, r) })
			}
		})
		return oneline.Join(err, slotsErr)
	})
	if err != nil {
		return err
	}
	return d.checkSlotMaps(ctx, slotMaps)
}

// checkSlotMaps compares the seeds' slot maps, which are nil for unreachable seeds, and checks the other nodes in them. It
// fails if a master is unreachable, because the locks in its slots are then unavailable.
func (d diagnosis) checkSlotMaps(ctx context.Context, slotMaps [][]redis.ClusterSlot) error {
	seeds := d.target.Servers
	clusters, clusterOf := make([]string, len(seeds)), map[string]string{}
	var masters, others []string
	var reached sync.Map // by address
	for i, slots := range slotMaps {
		var ids []string
		for _, slot := range slots {
			for rank, node := range slot.Nodes {
				ids = append(ids, node.ID)
				if rank == 0 {
					masters = append(masters, node.Addr)
				}
				if !slices.Contains(seeds, node.Addr) && !slices.Contains(others, node.Addr) {
					others = append(others, node.Addr)
				}
			}
		}
		if len(ids) > 0 {
			clusters[i] = nameCluster(clusterOf, ids)
			reached.Store(seeds[i], true)
		}
	}
	d.report.SameCluster(seeds, clusters)
	_ = d.report.Each(ctx, others, func(ctx context.Context, m *checkup.Member) error { // each has a finding
		return d.withServer(ctx, m, func(s *server) {
			reached.Store(m.Addr, true)
			s.checkNode(ctx)
		})
	})
	for _, addr := range masters {
		if _, ok := reached.Load(addr); !ok {
			return fmt.Errorf("%w: the master %s is unusable, and so are the locks in its slots", recipes.ErrUnavailable, addr)
		}
	}
	return nil
}

// nameCluster returns a name for the cluster with the given node IDs, and records it for each of them in clusterOf. The nodes
// of one cluster can briefly disagree about its members, so one shared node is enough.
func nameCluster(clusterOf map[string]string, ids []string) string {
	name := "the cluster of node " + ids[0]
	for _, id := range ids {
		name = cmp.Or(clusterOf[id], name)
	}
	for _, id := range ids {
		clusterOf[id] = name
	}
	return name
}

// checkNode checks a cluster node in its current role.
func (s *server) checkNode(ctx context.Context) {
	s.checkStorage(ctx)
	if s.info["role"] == "slave" {
		s.checkMasterLink()
		return
	}
	s.checkWritable(ctx)
	s.checkClusterState(ctx)
	s.checkMigration(ctx)
	s.checkReplication()
}

// checkNodeTimeout applies the rule behind the TTLs that docs/reference/stores.md recommends for a cluster.
func (s *server) checkNodeTimeout(ctx context.Context, r *checkup.Report) {
	const setting = "cluster-node-timeout"
	text, err := s.config(ctx, setting)
	var timeout time.Duration
	if err == nil {
		timeout, err = time.ParseDuration(text + "ms")
	}
	if err != nil {
		r.Unknown(checkup.FailoverTime, err, configRemedy)
		return
	}
	r.CheckFailover(r.TTL, 3*timeout+15*time.Second, setting+" is "+text, setting)
}

func diagnoseRedlock(ctx context.Context, rawURL string, r *checkup.Report) error {
	t, o, err := resolveRedlock(rawURL, &RedlockOptions{Options: Options{Warn: r.Warn}})
	if err != nil {
		return err
	}
	if len(t.Servers) < minNodes {
		return invalidURL("has too few servers (%d): Redlock requires at least %d", len(t.Servers), minNodes)
	}
	r.Start("redlock", o.Lease.TTL)
	d := diagnosis{t, r}
	servers := make([]*server, len(t.Servers))
	err = r.Each(ctx, t.Servers, func(ctx context.Context, m *checkup.Member) error {
		return d.withServer(ctx, m, func(s *server) {
			servers[m.Index] = s
			s.checkStorage(ctx)
			s.checkWritable(ctx)
		})
	})
	if err != nil {
		return err
	}
	servers = slices.DeleteFunc(servers, func(s *server) bool { return s == nil })
	checkIndependence(r, servers)
	if len(servers) <= len(t.Servers)/2 {
		return fmt.Errorf("%w: only %d of %d servers respond, and Redlock needs a majority", recipes.ErrUnavailable, len(servers), len(t.Servers))
	}
	return nil
}

// checkIndependence checks that no two of Redlock's servers share their data. A replica has its master's replication ID.
func checkIndependence(r *checkup.Report, servers []*server) {
	seen := map[string]string{}
	for _, s := range servers {
		if err := s.needs("master_replid"); err != nil {
			r.Unknown(checkup.Independence, err, infoRemedy)
			return
		}
		id := s.info["master_replid"]
		if other, found := seen[id]; found {
			r.Add(checkup.Independence, checkup.Critical, "list only separate servers that do not replicate each other",
				"%s and %s are the same server, or have the same master, so they are not independent votes", other, s.Addr)
			return
		}
		seen[id] = s.Addr
	}
	r.OK(checkup.Independence, "the servers do not share their data")
}
