package redis

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/redis/go-redis/v9"

	"github.com/lockctl/lockctl/internal/connect/reach"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// DialRecipes is like [Dial], but returns a client that runs every recipe. Its locks are FIFO, and exclude the locks of
// clients from Dial and [Open], and of libraries such as redsync, that use the same key.
//
// A failover or restart can undo writes that Redis has acknowledged. A job can then run twice, a queue item can vanish or
// be delivered again, and a lock can have two holders. If that is unacceptable, use etcd, ZooKeeper or a SQL database.
//
// DialRecipes creates a key that marks Options.Prefix as one that uses recipes, if that key is missing. If
// Options.Existing is set, it returns [recipes.ErrNoStore] instead. It returns [recipes.ErrDenied] for a user who may
// access only the keys or commands that Dial needs, and [recipes.ErrInvalid] for a Redis Cluster unless the prefix has a
// hash tag, such as "{app}:". One shard then stores all data of that prefix.
//
// The client uses a pool of connections for requests, and one connection for pub/sub.
func DialRecipes(ctx context.Context, rawURL string, opts *Options) (*recipes.Client, error) {
	t, o, err := resolve(rawURL, opts)
	if err != nil {
		return nil, err
	}
	if t.cluster && hashTag(o.Prefix) == "" {
		return nil, invalidURL("selects Redis Cluster, %s", needsHashTag)
	}
	t.warnIfUnprotected(o.Warn)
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

// OpenRecipes is like [Open], but returns a client that runs every recipe; see [DialRecipes], which also describes what a
// failover can undo. It sends no requests, and the client's first write creates the key that marks the prefix.
//
// A *redis.ClusterClient requires a hash tag in Options.Prefix. Otherwise OpenRecipes returns [recipes.ErrInvalid].
func OpenRecipes(client redis.UniversalClient, opts *Options) (*recipes.Client, error) {
	if err := checkClient(client); err != nil {
		return nil, err
	}
	o := cmp.Or(opts, &Options{})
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
		return txstore.SchemaOf(o.explainDenied(ctx, tag, *r.err))
	}
	if err := o.checkImported(ctx, tag); err != nil {
		return txstore.SchemaOf(err)
	}
	missing := &reach.Error{Kind: recipes.ErrInvalid, Cause: recipes.ErrNoStore, Text: fmt.Sprintf(
		"no recipes have been used in this database with the prefix %q", o.node.layout.prefix)}
	return txstore.Schema{State: txstore.SchemaMissing, Err: missing, Migrate: func(ctx context.Context) error {
		return o.explainDenied(ctx, tag, *o.write(ctx, createScript, o.keys).err)
	}}
}

// explainDenied refines an error that matches driver.ErrDenied, with advice and with whether other clients use recipes.
func (o *ops) explainDenied(ctx context.Context, tag string, err error) error {
	if !errors.Is(err, driver.ErrDenied) {
		return err
	}
	text := fmt.Sprintf("the user may not use the keys or commands that recipes need (%v): add the ACL rules in docs/reference/stores/redis.md", err)
	switch unread := classifyError(o.node.client.Get(ctx, o.node.layout.markerKey(tag)).Err()); {
	case unread == nil:
		err = errors.Join(err, txstore.ErrInUse)
	case !errors.As(unread, new(redis.Error)):
		return unread
	}
	return reach.Denied(err, text)
}
