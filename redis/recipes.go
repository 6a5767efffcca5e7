package redis

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockctl/lockctl/internal/connect/backendurl"
	"github.com/lockctl/lockctl/internal/connect/reach"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// Dial connects to Redis, and returns a client that runs every recipe. Its locks are FIFO, and exclude those of libraries such as
// redsync that use the same key. It uses a pool of connections for requests, and one connection for pub/sub.
//
// A failover or restart can undo writes that Redis has acknowledged. A job can then run twice, and a queue item can vanish or
// be delivered again. If that is unacceptable, use etcd, ZooKeeper or a SQL database.
//
// The URL has one of these forms:
//
//	redis://host:6379/0?ttl=15s                       a single server and a database number
//	redis://host:26379,host,host/0?master=mymaster    Sentinels and the name of their master
//	redis://host:6379,host,host?cluster=true          seed nodes of a Redis Cluster
//	redis:///0?socket=/run/redis.sock                 a Unix socket
//
// Use rediss:// or tls=true to enable TLS. The other parameters are ttl, poll, prefix, accept, user, password-file,
// cacert, cert, key, server-name and fingerprint. Dial also accepts valkey:// and the URLs of other Redis clients; see
// docs/reference/urls.md. Fields that are set in opts take precedence over the URL.
//
// The URL can include credentials, as in redis://user:password@host. Otherwise, the password comes from
// password-file or, if a user is specified, from the LOCKCTL_PASSWORD environment variable. If the URL has a
// password or password-file but no user, the user is "default", which is the user that requirepass applies to.
// Without TLS, a remote server gets the password only if the URL has tls=false.
//
// Sentinels have separate credentials: sentinel-user, and either sentinel-password-file or the
// LOCKCTL_SENTINEL_PASSWORD environment variable. Without sentinel-user, Dial does not authenticate to Sentinels.
// Password and certificate files are reread for each connection, except for sentinel-password-file.
//
// Dial creates a key that marks Options.Prefix as one that uses recipes, if that key is missing. If Options.Existing is set, it
// returns [recipes.ErrNoStore] instead. On Redis Cluster, the prefix needs a hash tag, such as "{app}:". One shard then stores
// all data of that prefix.
//
// Dial returns [recipes.ErrInvalid] if the URL or options are invalid or the URL has leases=true, [recipes.ErrDenied] if access is
// denied, and [recipes.ErrUnavailable] if the backend is unreachable.
func Dial(ctx context.Context, rawURL string, opts *Options) (*recipes.Client, error) {
	if err := backendurl.RefuseLeases(rawURL); err != nil {
		return nil, err
	}
	t, o, err := resolve(rawURL, opts)
	if err != nil {
		return nil, err
	}
	if t.cluster && hashTag(o.Prefix) == "" {
		return nil, invalidURL("selects Redis Cluster, %s", needsHashTag)
	}
	backend, ops := newBackend(t.newClient(readTimeout(o.Lease.Client.ConnectTimeout)), o, true, t.newFailoverCheck())
	client, err := txstore.NewClient(backend, &o.Lease)
	if err != nil {
		return nil, err
	}
	err = client.Prepare(ctx, t.setup(o.Lease.Client.ConnectTimeout, func(ctx context.Context) error {
		if err := t.ping(ctx, ops.node.client); err != nil {
			return err
		}
		return ops.inspectKeys(ctx).Prepare(ctx, o.Existing, o.Warn)
	}))
	if err != nil {
		return nil, err
	}
	return client, nil
}

// Open is like [Dial], but uses an existing go-redis client, which must be a *redis.Client (including a Sentinel failover client)
// or a *redis.ClusterClient. Closing the result does not close the go-redis client. Open sends no requests, and the first write
// creates the key that marks the prefix.
//
// Open returns [recipes.ErrInvalid] if the options are invalid, and for a *redis.ClusterClient unless Options.Prefix has a hash
// tag. It also rejects a *redis.Ring, which reassigns keys when a server is down and could therefore grant a lock to a second
// holder.
//
// Set ContextTimeoutEnabled in the go-redis options. Otherwise, an abandoned request occupies its connection until the client's
// ReadTimeout.
func Open(client redis.UniversalClient, opts *Options) (*recipes.Client, error) {
	o := cmp.Or(opts, &Options{})
	if err := cmp.Or(checkClient(client), o.checkAccept()); err != nil {
		return nil, err
	}
	if _, cluster := client.(*redis.ClusterClient); cluster && hashTag(o.Prefix) == "" {
		return nil, &recipes.InvalidError{Field: "client", Problem: "is for Redis Cluster, " + needsHashTag}
	}
	backend, _ := newBackend(client, o, false, nil)
	return txstore.NewClient(backend, &o.Lease)
}

func newBackend(client redis.UniversalClient, o *Options, owned bool, check *failoverCheck) (txstore.Backend, *ops) {
	n := newNode(client, o, owned)
	scripts := &ops{node: n, failover: check, keys: []string{n.layout.recipeKey(defaultTag, "data"), n.layout.recipeKey(defaultTag, "index")}}
	return txstore.Backend{
		Ops: scripts, Leaser: &store{n, check}, Notifier: &hintNotifier{node: n}, Poll: txstore.DefaultPoll, WatchInbox: true,
		Failovers: &scripts.servers,
		Clock: func(ctx context.Context) (time.Time, error) {
			return call(ctx, n, func(ctx context.Context) (time.Time, error) { return client.Time(ctx).Result() })
		},
		CheckTTL: func(ctx context.Context, ttl time.Duration) error { return n.checkTTL(ctx, scripts.anyKey(), ttl) },
	}, scripts
}

// inspectKeys returns the state of the keys of recipes.
func (o *ops) inspectKeys(ctx context.Context) txstore.Schema {
	tag, err := o.checkSlots(ctx)
	if err != nil {
		return txstore.SchemaOf(err)
	}
	r := o.read(ctx, existsScript, o.keys)
	if exists := r.flag(); exists || *r.err != nil {
		return txstore.SchemaOf(explainDenied(*r.err))
	}
	if err := o.checkImported(ctx, tag); err != nil {
		return txstore.SchemaOf(err)
	}
	missing := &reach.Error{Kind: recipes.ErrInvalid, Cause: recipes.ErrNoStore, Text: fmt.Sprintf(
		"no recipes have been used in this database with the prefix %q", o.node.layout.prefix)}
	return txstore.Schema{State: txstore.SchemaMissing, Err: missing, Migrate: func(ctx context.Context) error {
		return explainDenied(*o.write(ctx, createScript, o.keys).err)
	}}
}

// explainDenied adds the remedies to an error that matches driver.ErrDenied.
func explainDenied(err error) error {
	if !errors.Is(err, driver.ErrDenied) {
		return err
	}
	return reach.Denied(err, fmt.Sprintf("the user may not use the keys or commands that recipes need (%v): "+
		"add the ACL rules in docs/reference/permissions.md; %s", err, backendurl.LeasesAdvice))
}
