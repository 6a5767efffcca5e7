package etcd

import (
	"cmp"
	"context"
	"crypto/tls"
	"reflect"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/internal/connect/backendurl"
	"github.com/lockctl/lockctl/internal/connect/reach"
	"github.com/lockctl/lockctl/internal/connect/reload"
	"github.com/lockctl/lockctl/internal/connect/tlsconfig"
	"github.com/lockctl/lockctl/internal/overlap"
	"github.com/lockctl/lockctl/recipes"
)

const (
	// DefaultRoot is the default key prefix.
	DefaultRoot = "/lockctl"
	// DefaultTTL is the default session TTL.
	DefaultTTL = 15 * time.Second

	scheme      = "etcd"
	defaultPort = "2379"

	// Clients wrapped by this package are rejected, because the wrappers do not apply to the streams that the driver
	// opens directly.
	namespacePackage = "go.etcd.io/etcd/client/v3/namespace"

	connectTimeout = 5 * time.Second

	// This is the shortest interval that gRPC allows.
	pingInterval = 10 * time.Second
	pingTimeout  = 3 * time.Second
)

// Options configures a client. A nil *Options selects the defaults.
type Options struct {
	// Root is the prefix of all keys. It must begin with "/" and contain only printable ASCII. Defaults to
	// [DefaultRoot].
	Root string
	// TTL is how long etcd keeps a session that is not renewed. It is rounded up to whole seconds. Defaults
	// to [DefaultTTL].
	TTL time.Duration
	// MaxTTL, if greater than TTL, makes the TTL adaptive; see [recipes.LeaseOptions]. It must be from TTL to 24 h,
	// or 0 for a fixed TTL. A session's TTL cannot change, so the client replaces the session before its next use,
	// provided that it has no holds or waits.
	MaxTTL time.Duration
	// TLS is the TLS configuration for Dial. Defaults to the settings in the URL.
	TLS *tls.Config
	// User and Password are the credentials for Dial. Each defaults to the value from the URL. If etcd has
	// authentication disabled, the client logs in once it is enabled.
	User, Password string
	// FailFast makes Dial return after about a second if no server accepts connections. By default, Dial
	// retries until Client.ConnectTimeout, because the servers may still be starting. Client.AllowUnavailable
	// implies FailFast.
	FailFast bool
	// Warn, if not nil, receives human-readable warnings. Dial calls it if etcd ignores the password. Open calls it if
	// the client uses a password with etcd 3.4.
	Warn func(problem string)
	// Client holds the options that are common to all drivers.
	Client recipes.ClientOptions

	tls      *tlsconfig.Loader // set by Dial from the TLS field or the URL; nil if TLS is off
	password *reload.Password  // set by Dial from the Password field or the URL

	pingInterval time.Duration // overrides the constant in tests
}

func (o *Options) withDefaults() (Options, error) {
	var opts Options
	if o != nil {
		opts = *o
	}
	if opts.Root == "" {
		opts.Root = DefaultRoot
	}
	if problem := backendurl.RootProblem(opts.Root); problem != "" {
		return opts, &recipes.InvalidError{Field: "Options.Root", Problem: problem}
	}
	if opts.TTL == 0 {
		opts.TTL = DefaultTTL
	}
	if opts.TTL < 0 || opts.TTL > 24*time.Hour {
		return opts, &recipes.InvalidError{Field: "Options.TTL", Problem: "must be between 0 and 24h"}
	}
	if opts.MaxTTL != 0 && (opts.MaxTTL < opts.TTL || opts.MaxTTL > 24*time.Hour) {
		return opts, &recipes.InvalidError{Field: "Options.MaxTTL", Problem: "must be between the TTL (" + opts.TTL.String() + ") and 24h"}
	}
	if opts.Password != "" && opts.User == "" {
		return opts, &recipes.InvalidError{Field: "Options.User", Problem: "is required when a password is set"}
	}
	if opts.User != "" && opts.Password == "" {
		return opts, &recipes.InvalidError{Field: "Options.Password", Problem: "is required when a user is set"}
	}
	if opts.Client.ConnectTimeout == 0 {
		opts.Client.ConnectTimeout = connectTimeout
	}
	return opts, nil
}

// Open returns a client that uses an existing etcd client. Closing the returned client does not close the etcd
// client. Options.TLS, Options.User and Options.Password are not used.
//
// Open reads one key to verify the connection. Within ClientOptions.ConnectTimeout, it succeeds or returns
// [recipes.ErrUnavailable], [recipes.ErrDenied], [recipes.ErrInvalid] or the context's error.
//
// Set DialKeepAliveTime to 10 s and DialKeepAliveTimeout to 3 s on the etcd client. The driver routes requests around a
// member that lags or is silent, but only the keepalive can replace a connection that has died silently. Until then, the
// etcd client logs a warning for each rerouted request. Routed requests bypass any wrappers of the client's KV, Lease
// and Watcher.
//
// To match the latency of [Dial], set grpc.WithStaticStreamWindowSize and grpc.WithStaticConnWindowSize to 16 MiB.
// Otherwise, gRPC sends a ping after each reply.
//
// Use [Dial] if the cluster requires a password. The etcd client cannot replace an expired auth token on etcd 3.4,
// or a token issued before a restore. Its calls then time out as if the cluster were unreachable.
func Open(ctx context.Context, client *clientv3.Client, opts *Options) (*recipes.Client, error) {
	if problem := clientProblem(client); problem != "" {
		return nil, &recipes.InvalidError{Field: "client", Problem: problem}
	}
	o, err := opts.withDefaults()
	if err != nil {
		return nil, err
	}
	s := newStore(o)
	s.client = client
	return open(ctx, s, o, reach.Service{Servers: client.Endpoints(), CallerSupplied: true})
}

// clientProblem returns the reason why client cannot be used, or "" if it can.
func clientProblem(client *clientv3.Client) string {
	switch {
	case client == nil:
		return "is nil"
	case client.ActiveConnection() == nil:
		return "has no gRPC connection: in-process clients of an embedded etcd server are not supported"
	case reflect.Indirect(reflect.ValueOf(client.KV)).Type().PkgPath() == namespacePackage:
		return "is wrapped by package namespace: set Options.Root instead"
	}
	return ""
}

// Dial connects to etcd. The URL has the form "etcd://host:port,host:port/root?ttl=15s". Its other parameters are
// user, password-file, socket (the path of a Unix socket, in place of the servers), and the TLS parameters tls,
// cacert, cert, key, server-name and fingerprint. Fields that are set in opts take precedence over the URL.
//
// The URL can include credentials, as in etcd://user:password@host. Otherwise, the password comes from
// password-file or the LOCKCTL_PASSWORD environment variable. Password and certificate files are reread for each
// connection. Without TLS, a remote server gets the password only if the URL has tls=false.
//
// Dial returns the same errors as [Open]. If the server is not etcd, the error reports that. Servers that belong to different
// clusters cause [recipes.ErrInvalid].
func Dial(ctx context.Context, url string, opts *Options) (*recipes.Client, error) {
	u, o, err := resolveURL(url, opts)
	if err != nil {
		return nil, err
	}
	s := newStore(o)
	return open(ctx, s, o, reach.Service{Servers: u.Servers, TLS: o.tls != nil, TLSParam: "tls=true"})
}

// resolveURL parses a URL and merges it with opts.
func resolveURL(url string, opts *Options) (u backendurl.URL, o Options, err error) {
	if err := backendurl.CheckTypos(url); err != nil {
		return u, o, err
	}
	u, err = backendurl.Parse(url, scheme, defaultPort, "socket")
	if err != nil {
		return u, o, err
	}
	o, err = optionsFromURL(u, opts)
	if err != nil {
		return u, o, err
	}
	if o.User != "" && o.tls == nil {
		err = u.CheckClearText(u.Servers...)
	}
	return u, o, err
}

// optionsFromURL returns opts with its unset fields filled in from u and the defaults.
func optionsFromURL(u backendurl.URL, opts *Options) (Options, error) {
	var o Options
	if opts != nil {
		o = *opts
	}
	if o.Root == "" {
		o.Root = u.Root
	}
	u.TTL.Default(&o.TTL, &o.MaxTTL)
	var err error
	o.User, o.password, err = u.Credentials(o.User, o.Password)
	if err != nil {
		return o, err
	}
	o.Password = o.password.Current()
	if o.TLS != nil {
		o.tls = tlsconfig.Fixed(o.TLS)
	} else {
		o.tls, err = u.LoadTLS()
		if err != nil {
			return o, err
		}
	}
	return o.withDefaults()
}

// open creates the client, connects, and verifies that etcd responds.
func open(ctx context.Context, s *store, o Options, service reach.Service) (*recipes.Client, error) {
	client, err := recipes.NewClient(s, &o.Client)
	if err != nil {
		return nil, err
	}
	service.Protocol, service.FailFast = reach.Etcd, o.FailFast || o.Client.AllowUnavailable
	connect := func(ctx context.Context) (err error) {
		if !service.CallerSupplied {
			err = s.dial(ctx, service.Servers, o)
		}
		if err = cmp.Or(err, ctx.Err()); err == nil {
			overlap.Start(ctx)
			err = s.probeCluster(ctx)
		}
		return s.explainConnectError(err)
	}
	err = client.Prepare(ctx, func(ctx context.Context) error {
		err := service.Connect(ctx, o.Client.ConnectTimeout, connect)
		if err == nil && service.CallerSupplied {
			s.detectOldServer(ctx, o.Warn)
		}
		return o.tls.Explain(err)
	})
	if err != nil {
		return nil, err
	}
	return client, nil
}
