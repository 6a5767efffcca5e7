package redis

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockctl/lockctl/internal/connect/backendurl"
	"github.com/lockctl/lockctl/internal/text/oneline"
	"github.com/lockctl/lockctl/recipes"
)

const (
	minNodes      = 3
	defaultDrift  = 0.01
	defaultTTL    = 15 * time.Second // matches the default of recipes.LeaseOptions
	marginDivisor = 8                // package recipes ends a hold TTL/marginDivisor early
)

// RedlockOptions configures a Redlock client. A nil *RedlockOptions selects the defaults.
type RedlockOptions struct {
	Options
	// NodeTimeout is how long to wait for each server when acquiring or renewing a lock. It must not exceed a
	// quarter of the TTL. Defaults to a tenth of the TTL.
	NodeTimeout time.Duration
	// Drift is the maximum clock drift between the servers and the client, as a fraction of elapsed time.
	// Drift × TTL + 2 ms is subtracted from a lock's validity, and must not exceed an eighth of the TTL.
	// Defaults to 0.01.
	Drift float64
}

func (o *RedlockOptions) withDefaults() (RedlockOptions, error) {
	var opts RedlockOptions
	if o != nil {
		opts = *o
	}
	if opts.Drift == 0 {
		opts.Drift = defaultDrift
	}
	ttl := opts.Lease.TTL
	if ttl == 0 {
		ttl = defaultTTL
	}
	if opts.Drift < 0 || ttl > 0 && maxDrift(ttl, opts.Drift) > ttl/marginDivisor {
		return opts, &recipes.InvalidError{Field: "RedlockOptions.Drift", Problem: fmt.Sprintf("must not be negative, and the resulting drift plus 2ms must not exceed one eighth of the TTL (%v)", ttl)}
	}
	if opts.NodeTimeout < 0 || opts.NodeTimeout > ttl/4 {
		return opts, &recipes.InvalidError{Field: "RedlockOptions.NodeTimeout", Problem: fmt.Sprintf("must be between 0 and a quarter of the TTL (%v)", ttl)}
	}
	return opts, opts.checkAccept()
}

// OpenRedlock returns a Redlock client that uses existing go-redis clients for three or more independent servers.
// The servers must not replicate each other. Closing the Redlock client does not close the go-redis clients.
// OpenRedlock sends no requests. It returns [recipes.ErrInvalid] if the options are invalid or there are too few
// servers.
//
// A lock is acquired if a majority of the servers grant it within the TTL minus the allowed clock drift. The hold
// ends seven eighths of the TTL after the first request was sent, unless a majority confirms a renewal. Keys left
// by failed or delayed attempts are removed.
//
// Redlock holds have no fencing tokens. Redlock is safe only under these assumptions:
//
//   - The clocks of the servers and the client run at about the same rate, and are never stepped.
//   - No client is paused without noticing.
//   - A server with an append-only file does not lose it. A server without one does not vote for 16 seconds after it starts.
//
// Whether these assumptions are realistic is disputed. Read docs/reference/stores/redlock.md before you choose
// Redlock.
func OpenRedlock(clients []*redis.Client, opts *RedlockOptions) (*recipes.UnfencedClient, error) {
	_, client, err := openRedlock(clients, opts, false)
	return client, err
}

func openRedlock(clients []*redis.Client, opts *RedlockOptions, owned bool) (*redlock, *recipes.UnfencedClient, error) {
	o, err := opts.withDefaults()
	if err != nil {
		return nil, nil, err
	}
	if len(clients) < minNodes {
		return nil, nil, &recipes.InvalidError{Field: "clients", Problem: fmt.Sprintf("has too few servers (%d): Redlock requires at least %d", len(clients), minNodes)}
	}
	nodes := make([]*node, len(clients))
	for i, c := range clients {
		if c == nil || slices.Contains(clients[:i], c) {
			return nil, nil, &recipes.InvalidError{Field: "clients", Problem: "contains a nil or duplicate client"}
		}
		nodes[i] = newNode(c, &o.Options, owned)
		nodes[i].inRedlock = true
	}
	leaser := newRedlock(nodes, o.Drift, o.NodeTimeout)
	client, err := recipes.NewUnfencedClient(leaser, &o.Lease)
	return leaser, client, err
}

// DialRedlock connects to independent Redis servers and returns a Redlock client. The URL has the form
// "redlock://a:6379,b:6379,c:6379/0?ttl=15s". It accepts the same parameters as [Dial], except for master, cluster,
// socket and the Sentinel credentials. Use redlocks:// or tls=true to enable TLS.
//
// DialRedlock returns once a majority of the servers have responded. It returns the same errors as Dial.
func DialRedlock(ctx context.Context, rawURL string, opts *RedlockOptions) (*recipes.UnfencedClient, error) {
	t, o, err := resolveRedlock(rawURL, opts)
	if err != nil {
		return nil, err
	}
	clients := make([]*redis.Client, len(t.Servers))
	for i, addr := range t.Servers {
		clients[i] = t.newServerClient(addr, readTimeout(max(o.Lease.Client.ConnectTimeout, o.NodeTimeout)))
	}
	leaser, client, err := openRedlock(clients, &o, true)
	if err != nil {
		for _, c := range clients {
			err = oneline.Join(err, c.Close())
		}
		return nil, err
	}
	err = client.Prepare(ctx, t.setup(o.Lease.Client.ConnectTimeout, func(ctx context.Context) error {
		return t.explainConnectError(leaser.ping(ctx))
	}))
	if err != nil {
		return nil, err
	}
	return client, nil
}

// resolveRedlock is like resolve, for a Redlock URL. It also reports any warnings about the URL.
func resolveRedlock(rawURL string, opts *RedlockOptions) (t *target, o RedlockOptions, err error) {
	if err := backendurl.CheckTypos(rawURL); err != nil {
		return nil, o, err
	}
	t, err = parseTarget(rawURL, "redlock")
	if err != nil {
		return nil, o, err
	}
	if opts != nil {
		o = *opts
	}
	t.applyCommon(&o.Options)
	for i, s := range t.Servers {
		if slices.Contains(t.Servers[:i], s) {
			return nil, o, invalidURL("lists the server %s twice", s)
		}
	}
	return t, o, nil
}

// ping waits until a majority of the nodes have responded.
func (r *redlock) ping(ctx context.Context) error {
	limit := defaultConnectTimeout
	if deadline, ok := ctx.Deadline(); ok {
		limit = time.Until(deadline)
	}
	return r.broadcast(ctx, limit, func(ctx context.Context, n *node) error {
		_, err := call(ctx, n, func(ctx context.Context) (string, error) { return n.client.Ping(ctx).Result() })
		return err
	}, nil, r.needQuorum)
}
