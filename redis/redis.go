package redis

import (
	"cmp"
	"context"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockctl/lockctl/internal/connect/backendurl"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// Options configures a client. A nil *Options selects the defaults.
type Options struct {
	// Prefix is prepended to a lock's name to form its key. It is empty by default, in which case listing
	// returns only the locks that this package created.
	Prefix string
	// Existing makes Dial return [recipes.ErrNoStore] unless recipes have been used with Prefix in this database.
	// The other constructors ignore it.
	Existing bool
	// Accept lists the risks that the client accepts instead of guarding against them. Each can give a lock two holders. It
	// defaults to the URL's accept parameter, and any other value is an error.
	//
	//   - "eviction": use a server that evicts keys. Otherwise, only rate limiters work there.
	//   - "restart": trust a server without an append-only file. Otherwise, it grants no lock for 16 seconds after it
	//     starts, and refuses TTLs and detached holds of more than 15 seconds, and data that outlasts a session, such as
	//     work items, jobs, results, freezes and values.
	//   - "failover": don't wait until a replica has confirmed a write.
	Accept []string
	// Warn, if not nil, receives human-readable warnings. It is called:
	//
	//   - once, when a lock has to wait because a server without an append-only file has just started
	//   - once, when a write fails because no replica has confirmed it
	//   - once, when a lock cannot be acquired because the cluster is migrating its hash slot
	//   - when the server used for listing becomes a replica and its address does not lead to a master
	//   - once, if a client from Dial or DialLeases still renews locks after one TTL, and a Sentinel failover
	//     would take longer than they survive
	Warn func(problem string)
	// Lease holds the options that are common to all lease stores.
	Lease recipes.LeaseOptions
}

// OpenLeases is like [Open], but returns a lease client; see [DialLeases].
func OpenLeases(client redis.UniversalClient, opts *Options) (*recipes.LeaseClient, error) {
	return open(client, opts, false, nil)
}

func open(client redis.UniversalClient, opts *Options, owned bool, check *failoverCheck) (*recipes.LeaseClient, error) {
	var o Options
	if opts != nil {
		o = *opts
	}
	if err := cmp.Or(checkClient(client), o.checkAccept()); err != nil {
		return nil, err
	}
	return recipes.NewLeaseClient(&store{newNode(client, &o, owned), check}, &o.Lease)
}

func (o *Options) checkAccept() error {
	return backendurl.CheckRisks("Options.Accept", o.Accept, allRisks)
}

func checkClient(client redis.UniversalClient) error {
	switch c := client.(type) {
	case *redis.Client:
		if c == nil {
			return &recipes.InvalidError{Field: "client", Problem: "is nil"}
		}
	case *redis.ClusterClient:
		if c == nil {
			return &recipes.InvalidError{Field: "client", Problem: "is nil"}
		}
	default:
		return &recipes.InvalidError{Field: "client", Problem: "must be a *redis.Client or a *redis.ClusterClient"}
	}
	return nil
}

// A store implements driver.Leaser and its optional interfaces, except for driver.Pruner: keys expire by themselves.
type store struct {
	node     *node
	failover *failoverCheck // nil unless the client dialed Sentinels
}

var (
	_ driver.Leaser         = (*store)(nil)
	_ driver.ReleaseWatcher = (*store)(nil)
	_ driver.Prompt         = (*store)(nil)
	_ driver.Pooled         = (*store)(nil)
)

func (s *store) Engine() string { return "redis" }
func (s *store) Close() error   { return s.node.close() }
func (s *store) Prompt() bool   { return true }

// VariableTTL implements driver.VariableTTL.
func (s *store) VariableTTL() bool { return true }

// DetachesLeases implements driver.LeaseDetacher.
func (s *store) DetachesLeases() bool { return true }

// Expires reports to package txstore which registers the swap script expires.
func (s *store) Expires(space string) bool { return space == driver.SpaceRate }

// PoolSize implements driver.Pooled.
func (s *store) PoolSize() int { return s.node.poolSize() }

func (s *store) Acquire(ctx context.Context, want driver.Lease, ttl time.Duration) (driver.Lease, error) {
	return s.node.acquire(ctx, acquireScript, want, ttl)
}

func (s *store) Renew(ctx context.Context, l driver.Lease, ttl time.Duration) error {
	err := s.node.renew(ctx, l, ttl)
	if err == nil {
		s.failover.renewed(s.node, ttl)
	}
	return err
}

func (s *store) Release(ctx context.Context, l driver.Lease) error {
	return s.node.release(ctx, l, false)
}

func (s *store) Reassign(ctx context.Context, l driver.Lease, id string) error {
	return s.node.reassign(ctx, l, id)
}

func (s *store) List(ctx context.Context, scope driver.Scope) ([]driver.Lease, error) {
	return s.node.list(ctx, scope)
}

func (s *store) Releases(ctx context.Context, name string) (<-chan struct{}, error) {
	return s.node.notifier.Signals(ctx, s.node.layout.channel(name))
}
