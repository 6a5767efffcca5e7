package redis

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"strings"
	"syscall"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockctl/lockctl/internal/connect/backendurl"
	"github.com/lockctl/lockctl/internal/connect/reach"
	"github.com/lockctl/lockctl/internal/text/oneline"
	"github.com/lockctl/lockctl/recipes"
)

const (
	defaultConnectTimeout = 5 * time.Second
	minReadTimeout        = defaultConnectTimeout
)

// DialLeases is like [Dial], but returns a lease client, which has only mutexes and elections, does not serve waiters in FIFO
// order, and ignores freezes. The two kinds of client exclude each other. The URL may have leases=true.
// It needs fewer ACL rules, and spreads locks over a whole cluster, without a hash tag.
func DialLeases(ctx context.Context, rawURL string, opts *Options) (*recipes.LeaseClient, error) {
	t, o, err := resolve(rawURL, opts)
	if err != nil {
		return nil, err
	}
	redisClient := t.newClient(readTimeout(o.Lease.Client.ConnectTimeout))
	client, err := open(redisClient, o, true, t.newFailoverCheck())
	if err != nil {
		return nil, oneline.Join(err, redisClient.Close())
	}
	err = client.Prepare(ctx, t.setup(o.Lease.Client.ConnectTimeout, func(ctx context.Context) error {
		return t.ping(ctx, redisClient)
	}))
	if err != nil {
		return nil, err
	}
	return client, nil
}

// resolve parses a URL, and returns a copy of opts in which the URL has filled in the unset fields.
func resolve(rawURL string, opts *Options) (*target, *Options, error) {
	o := *cmp.Or(opts, &Options{})
	if err := backendurl.CheckTypos(rawURL); err != nil {
		return nil, nil, err
	}
	t, err := parseTarget(rawURL, "redis", deploymentParams...)
	if err != nil {
		return nil, nil, err
	}
	return t, &o, t.apply(&o)
}

// setup returns a function that calls connect with a timeout, and diagnoses any failure.
func (t *target) setup(timeout time.Duration, connect func(context.Context) error) func(context.Context) error {
	return func(ctx context.Context) error { return t.tls.Explain(t.service().Connect(ctx, timeout, connect)) }
}

func (t *target) ping(ctx context.Context, client redis.UniversalClient) error {
	return t.explainConnectError(classifyError(client.Ping(ctx).Err()))
}

// sendsClearText reports whether a server or Sentinel password would be sent without TLS.
func (t *target) sendsClearText() bool {
	return t.tls == nil && (t.password.Current() != "" || t.sentinelPassword != nil)
}

// readTimeout returns go-redis's ReadTimeout, which applies even if the context allows more time. It must be at least
// the configured request timeout.
func readTimeout(configured time.Duration) time.Duration { return max(minReadTimeout, configured) }

// newClient returns a go-redis client with retries disabled. Package recipes retries instead, because it knows the
// deadlines.
func (t *target) newClient(timeout time.Duration) redis.UniversalClient {
	switch {
	case t.master != "":
		return t.newFailoverClient(timeout)
	case t.cluster:
		return redis.NewClusterClient(&redis.ClusterOptions{
			Addrs: t.Servers, CredentialsProvider: t.credentials(), Dialer: t.dialer(), TLSConfig: t.tls.Config(),
			MaxRetries: -1, DialerRetries: 1, ReadTimeout: timeout, ContextTimeoutEnabled: true, NewClient: newClusterNode,
		})
	default:
		return t.newServerClient(t.Servers[0], timeout)
	}
}

// newServerClient returns a client for one address. RESP2 and DisableIdentity keep the handshake short, which matters
// because a reconnect counts against the timeout of a request.
func (t *target) newServerClient(addr string, timeout time.Duration) *redis.Client {
	return redis.NewClient(&redis.Options{
		Network: backendurl.Network(addr), Addr: addr, DB: t.db, CredentialsProvider: t.credentials(), Dialer: peekable(t.dialer()), TLSConfig: t.tls.Config(),
		MaxRetries: -1, DialerRetries: 1, ReadTimeout: timeout, ContextTimeoutEnabled: true,
		Protocol: 2, DisableIdentity: true,
	})
}

type dialFunc = func(ctx context.Context, network, addr string) (net.Conn, error)

// peekable exposes the socket under each TLS connection. go-redis peeks at it to discard idle connections that
// the server has closed; otherwise the next request would fail. This is only safe with RESP2, in which
// go-redis expects no unsolicited data.
func peekable(dial dialFunc) dialFunc {
	if dial == nil {
		return nil
	}
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := dial(ctx, network, addr)
		if secure, ok := conn.(*tls.Conn); ok {
			if socket, ok := secure.NetConn().(syscall.Conn); ok {
				return peekableConn{secure, socket}, nil
			}
		}
		return conn, err
	}
}

type peekableConn struct {
	net.Conn
	socket syscall.Conn
}

// SyscallConn implements syscall.Conn.
func (c peekableConn) SyscallConn() (syscall.RawConn, error) { return c.socket.SyscallConn() }

// credentials returns a provider that rereads the password for each connection. It omits the name of the default user,
// because Redis before version 6 does not accept a user name.
func (t *target) credentials() func() (user, password string) {
	if t.User == "" {
		return nil
	}
	user := t.User
	if user == "default" {
		user = ""
	}
	return func() (string, string) { return user, t.password.Current() }
}

// dialer returns a dialer that protects the password and reloads the certificates for each connection, or nil if neither is needed.
// With this dialer, go-redis's TLSConfig only signals that TLS is in use.
func (t *target) dialer() dialFunc {
	if t.tls == nil && !t.sendsClearText() {
		return nil
	}
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		if err := t.CheckClearText(addr); err != nil && t.tls == nil { // a local Sentinel or cluster node can name a remote server
			return nil, err
		}
		ctx, cancel := context.WithTimeout(ctx, defaultConnectTimeout)
		defer cancel()
		conn, err := new(net.Dialer).DialContext(ctx, network, addr)
		if err != nil || t.tls == nil {
			return conn, err
		}
		return t.tls.Handshake(ctx, conn, addr)
	}
}

// service describes the target for package reach.
func (t *target) service() reach.Service {
	return reach.Service{Protocol: reach.Redis, Servers: t.Servers, TLS: t.tls != nil, TLSParam: "tls=true"}
}

const passwordAsUserHint = `; if the text before "@" is the password, put a colon before it, as in redis://:PASSWORD@host`

// explainConnectError adds advice to errors that the URL causes, and marks other error replies as answers from the server.
func (t *target) explainConnectError(err error) error {
	var reply redis.Error
	if !errors.As(err, &reply) {
		return err
	}
	text := reply.Error()
	missing, wrong := strings.HasPrefix(text, "NOAUTH"), strings.HasPrefix(text, "WRONGPASS") || strings.HasPrefix(text, "ERR invalid password")
	switch {
	case t.master != "" && errors.Is(err, redis.Nil):
		return reach.StoreError(err, fmt.Sprintf(`no Sentinel monitors a master named %q: check master= in the URL against "SENTINEL MASTERS"`, t.master))
	case strings.HasPrefix(text, "ERR DB index"), strings.HasPrefix(text, "ERR SELECT is not allowed"):
		return invalidURL("selects database %d, which the server does not have: use a lower number, or remove it", t.db)
	case (missing || wrong) && t.sentinelPassword.EmptyFile() != "":
		return reach.Denied(err, "authentication failed: "+backendurl.PasswordHintFor(t.sentinelPassword))
	case (missing || wrong) && t.password.EmptyFile() != "":
		return reach.Denied(err, "authentication failed: "+backendurl.PasswordHintFor(t.password))
	case t.master != "": // the error could concern the Sentinels' password
	case missing && t.User == "":
		return reach.Denied(err, "the server requires a password: add user=default (or another user) to the URL, and "+backendurl.PasswordHint)
	case missing && t.userMayBePassword:
		return reach.Denied(err, "the URL's user requires a password: "+backendurl.PasswordHint+passwordAsUserHint)
	case wrong && t.userMayBePassword:
		return reach.Denied(err, "wrong password for the URL's user, or the user does not exist"+passwordAsUserHint)
	case missing:
		return reach.Denied(err, fmt.Sprintf("user %q requires a password: %s", t.User, backendurl.PasswordHint))
	case wrong:
		return reach.Denied(err, fmt.Sprintf("wrong password for user %q, or the user does not exist", t.User))
	}
	return reach.StoreError(err, err.Error())
}
