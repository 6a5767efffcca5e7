package zk

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	gozk "github.com/go-zookeeper/zk"

	"github.com/lockctl/lockctl/internal/connect/backendurl"
	"github.com/lockctl/lockctl/internal/connect/reach"
	"github.com/lockctl/lockctl/internal/connect/reload"
	"github.com/lockctl/lockctl/internal/connect/tlsconfig"
	"github.com/lockctl/lockctl/internal/input/parse"
	"github.com/lockctl/lockctl/internal/text/oneline"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/zk/internal/sasl"
	"github.com/lockctl/lockctl/zk/internal/wire"
)

const (
	// DefaultRoot is the default root node.
	DefaultRoot = "/lockctl"
	// DefaultDialTTL is the session timeout that Dial requests by default. It is the longest timeout that a server
	// grants with the default tickTime of 2 s, and lets holders survive the 11 s that an ensemble needs to replace
	// a silent leader.
	DefaultDialTTL = 40 * time.Second
	// DefaultTTL is the session timeout that Dial requested by default in earlier versions.
	//
	// Deprecated: Use [DefaultDialTTL]. With this timeout, holders lose their locks when the ensemble's leader goes
	// silent.
	DefaultTTL = 15 * time.Second
	// DefaultOpenTTL is the session timeout that Open assumes by default. It is the shortest timeout that a
	// server grants with the default tickTime of 2 s.
	DefaultOpenTTL = 4 * time.Second
	// DefaultMaxSessionBytes is the default for Options.MaxSessionBytes. It allows about 10,000 entries with
	// 25-byte names under DefaultRoot, and is less than the default jute.maxbuffer.
	DefaultMaxSessionBytes = 1_000_000

	sessionBytesParameter = "max-session-bytes"
	// maxRootLen keeps every request below jute.maxbuffer. A server closes the connection on a larger request.
	maxRootLen = 64 << 10

	scheme      = "zk"
	defaultPort = "2181"

	// The range of the defaults for ConnectTimeout and CloseTimeout.
	minClientTimeout = 5 * time.Second
	maxClientTimeout = 20 * time.Second

	minTTL = 100 * time.Millisecond
	maxTTL = 24 * time.Hour
)

var urlParameters = []string{sessionBytesParameter, "acl", "sasl", "keytab", "ccache", "krb5-conf", "service-principal"}

// Options configures a client. A nil *Options selects the defaults.
type Options struct {
	// Root is the node under which all data is stored. It must begin with "/" and contain only printable
	// ASCII. Defaults to [DefaultRoot].
	Root string
	// TTL is the session timeout, from 100 ms to 24 h.
	//
	// Dial requests this timeout and uses the one that the server grants, which is between 2 and 20 ticks
	// (4 s to 40 s by default). For Dial, TTL defaults to [DefaultDialTTL].
	//
	// Open cannot read the granted timeout from the connection. Set TTL to the timeout that you passed to
	// go-zookeeper's Connect, clamped to the servers' limits. If TTL exceeds the granted timeout, a holder can
	// learn of a loss too late. For Open, TTL defaults to [DefaultOpenTTL].
	TTL time.Duration
	// MaxTTL, if greater than TTL, makes the TTL adaptive; see [recipes.LeaseOptions]. It must be from TTL to 24 h,
	// or 0 for a fixed TTL. A session's TTL cannot change, so the client replaces the session before its next use,
	// provided that it has no holds or waits. Only Dial supports it, within the limits of the servers.
	MaxTTL time.Duration
	// TLS is the TLS configuration for Dial. Defaults to the settings in the URL.
	TLS *tls.Config
	// User and Password are added to the connection as "digest" credentials, unless SASL is enabled. For Dial,
	// each defaults to the value from the URL.
	User, Password string
	// SASL configures authentication with DIGEST-MD5 or Kerberos. Only Dial supports it.
	SASL SASLOptions
	// ACL is applied to every node that the client creates. It defaults to the URL's acl parameter. Without
	// either, it grants all permissions to the creator if User or SASL is set, and to everyone otherwise. With
	// that default, a node also admits the users of its recipe's node, such as ROOT/item, as of the client's start.
	// Freezes, pauses and the notices of breaks also get the ACL of the root, so that other users can obey them.
	// Dial and Open then return [recipes.ErrInvalid] if every client may change the root.
	ACL []gozk.ACL
	// DisconnectIsLoss ends the session as soon as the connection breaks, so every hold is lost. Only Dial
	// supports it. By default, holds remain valid until their deadlines, and survive if the client
	// reconnects in time.
	DisconnectIsLoss bool
	// MaxSessionBytes limits the total size of the session's ephemeral node paths. Each hold, wait, claim,
	// membership and shard has one path, whose size is the length of the root, the recipe's node (such as
	// "lock") and the escaped name, plus 62 bytes. A call that would exceed the limit fails immediately with
	// [recipes.ErrSessionFull].
	//
	// ZooKeeper lists all of these paths in the transaction that closes the session, and an oversized
	// transaction stops the whole ensemble. Keep the limit below jute.maxbuffer on every server. With Open, the
	// limit covers all clients on the connection, but not the nodes that your own code creates.
	//
	// Defaults to the URL's max-session-bytes parameter, and then to [DefaultMaxSessionBytes].
	MaxSessionBytes int
	// Warn, if not nil, receives human-readable warnings. Dial calls it before connecting
	// if MaxSessionBytes exceeds the default. The client calls it once,
	// from another goroutine, if a server grants its session a shorter timeout than TTL or refuses a watch, and
	// whenever a session ends because SASL authentication has failed.
	Warn func(problem string)
	// Client holds the options that are common to all drivers. ConnectTimeout and CloseTimeout default to half of
	// TTL, but to at least 5 s and at most 20 s, so that calls outlast the election of a new leader.
	Client recipes.ClientOptions

	tls         *tlsconfig.Loader // from TLS or the URL; nil for Open and for plaintext connections
	password    *reload.Password  // from Password or the URL
	creatorOnly bool              // ACL is the default for an authenticated client
	sasl        sasl.Mechanism    // from SASL or the URL; nil if disabled
}

func (o *Options) withDefaults(ttl time.Duration) (Options, error) {
	var opts Options
	if o != nil {
		opts = *o
	}
	if opts.Root == "" {
		opts.Root = DefaultRoot
	}
	if problem := rootProblem(opts.Root); problem != "" {
		return opts, invalid("Options.Root", problem)
	}
	if opts.TTL == 0 {
		opts.TTL = ttl
	}
	if opts.TTL < minTTL || opts.TTL > maxTTL {
		return opts, invalid("Options.TTL", "must be between 100ms and 24h")
	}
	if opts.MaxTTL != 0 && (opts.MaxTTL < opts.TTL || opts.MaxTTL > maxTTL) {
		return opts, invalid("Options.MaxTTL", "must be between the TTL ("+opts.TTL.String()+") and 24h")
	}
	if opts.MaxSessionBytes < 0 {
		return opts, invalid("Options.MaxSessionBytes", "must not be negative")
	}
	opts.MaxSessionBytes = cmp.Or(opts.MaxSessionBytes, DefaultMaxSessionBytes)
	if problem := opts.userProblem(); problem != "" {
		return opts, invalid("Options.User", problem)
	}
	if opts.password == nil { // only Dial sets it
		opts.password = reload.FixedPassword(opts.Password)
	}
	opts.ACL = slices.Clone(opts.ACL)
	if len(opts.ACL) == 0 && (opts.User != "" || opts.sasl != nil) {
		opts.ACL, opts.creatorOnly = gozk.AuthACL(gozk.PermAll), true
	}
	if len(opts.ACL) == 0 {
		opts.ACL = gozk.WorldACL(gozk.PermAll)
	}
	timeout := min(max(opts.TTL/2, minClientTimeout), maxClientTimeout)
	opts.Client.ConnectTimeout = cmp.Or(opts.Client.ConnectTimeout, timeout)
	opts.Client.CloseTimeout = cmp.Or(opts.Client.CloseTimeout, timeout)
	return opts, nil
}

func (o *Options) userProblem() string {
	switch {
	case o.sasl != nil: // loadCredentials has checked the user
	case o.User == "" && o.Password != "":
		return "is required when a password is set"
	case o.User != "" && o.Password == "":
		return "is set without a password"
	case strings.Contains(o.User, ":"):
		return `must not contain ":"`
	}
	return ""
}

// rootProblem describes why root is invalid, or returns "".
func rootProblem(root string) string {
	if problem := backendurl.RootProblem(root); problem != "" {
		return problem
	}
	if len(root) > maxRootLen {
		return "is longer than 64 KiB"
	}
	if root == "/zookeeper" || strings.HasPrefix(root, "/zookeeper/") {
		return "must not be /zookeeper or a path below it, which ZooKeeper reserves"
	}
	return ""
}

// Open returns a client that uses an existing go-zookeeper connection. Closing the client removes its entries, but
// leaves the connection and its session open.
//
// Set [Options.TTL] to the connection's session timeout. Create the connection with [Dialer]; otherwise, one
// unresponsive server can cause all locks to be lost. Don't set WithMaxBufferSize, because the listing of a large queue
// can exceed it. Options.TLS is not used.
//
// Open reads one node to verify the connection. On failure, it returns [recipes.ErrUnavailable],
// [recipes.ErrDenied], [recipes.ErrInvalid] or the context's error.
func Open(ctx context.Context, userConn *gozk.Conn, opts *Options) (*recipes.Client, error) {
	if userConn == nil {
		return nil, invalid("conn", "is nil")
	}
	if opts != nil && opts.SASL != (SASLOptions{}) {
		return nil, invalid("Options.SASL", "is supported only by Dial: Open cannot authenticate the reconnects of your connection")
	}
	o, err := opts.withDefaults(DefaultOpenTTL)
	if err != nil {
		return nil, err
	}
	if o.MaxTTL > o.TTL {
		return nil, invalid("Options.MaxTTL", "is supported only by Dial: Open cannot change the session timeout of your connection")
	}
	if o.DisconnectIsLoss {
		return nil, invalid("Options.DisconnectIsLoss", "is supported only by Dial: Open cannot detect disconnects on your connection")
	}
	return open(ctx, newStore(&conn{lib: userConn}, nil, o), o, reach.Service{CallerSupplied: true})
}

// Dialer returns a dialer for a connection that will be passed to [Open]. The timeout is the session timeout:
//
//	conn, events, err := gozk.Connect(servers, timeout, gozk.WithDialer(zk.Dialer(timeout)))
//
// A server that is paused or still starting can accept a connection and never respond. By default, go-zookeeper
// then waits for almost seven times the session timeout, and all locks are lost. With this dialer, it tries the
// next server after a third of the timeout or 5 s, whichever is shorter. It also leaves a server that lags, at a moment
// when no request is in flight. Use each dialer for only one connection.
func Dialer(timeout time.Duration) gozk.Dialer { return wire.UserDialer(timeout) }

// Dial connects to ZooKeeper, trying the servers in random order. The URL has the form
// "zk://host:port,host:port/root?ttl=40s". Its other parameters are user, password-file, tls, cacert, cert, key,
// server-name, fingerprint, max-session-bytes, acl (as in "sasl:ann:cdrwa,world:anyone:r") and those of [SASLOptions].
// Fields that are set in opts take precedence over the URL.
//
// The URL can include credentials, as in zk://user:password@host. Otherwise, the password comes from password-file
// or the LOCKCTL_PASSWORD environment variable. Certificates are reread for each connection, and the password file
// is reread for each session. Without TLS or SASL, a remote server gets the password only if the URL has tls=false.
//
// Dial returns within ClientOptions.ConnectTimeout, with the same errors as [Open]. By default, it fails after 5 s if no
// server shows any sign of life, and otherwise waits long enough for the ensemble to elect a new leader.
func Dial(ctx context.Context, url string, opts *Options) (*recipes.Client, error) {
	u, o, err := resolveURL(url, opts)
	if err != nil {
		return nil, err
	}
	return open(ctx, newStore(nil, u.Servers, o), o, dialTarget(u.Servers, o.tls != nil, opts))
}

// dialTarget describes the servers that Dial connects to. opts are the caller's options, without defaults.
func dialTarget(servers []string, useTLS bool, opts *Options) reach.Service {
	target := reach.Service{Servers: servers, TLS: useTLS, TLSParam: "tls=true"}
	if opts == nil || opts.Client.ConnectTimeout == 0 { // a wrong address must not take as long as a failover
		target.DownTimeout = minClientTimeout
	}
	return target
}

// resolveURL parses a URL, merges it with opts, and reports any warnings about the result.
func resolveURL(url string, opts *Options) (u backendurl.URL, o Options, err error) {
	if err := backendurl.CheckTypos(url); err != nil {
		return u, o, err
	}
	u, err = backendurl.Parse(url, scheme, defaultPort, urlParameters...)
	if err != nil {
		return u, o, err
	}
	o, err = fromURL(u, opts)
	if err != nil {
		return u, o, err
	}
	if o.digestUser() != "" && o.tls == nil {
		if err := u.CheckClearText(u.Servers...); err != nil {
			return u, o, err
		}
	}
	if o.Warn != nil && o.MaxSessionBytes > DefaultMaxSessionBytes {
		o.Warn(fmt.Sprintf("%s is %d: unless jute.maxbuffer is larger on every server, a full session leaves ZooKeeper unable to restart",
			sessionBytesParameter, o.MaxSessionBytes))
	}
	return u, o, nil
}

// fromURL returns opts with its unset fields filled in from the URL and the defaults.
func fromURL(u backendurl.URL, opts *Options) (Options, error) {
	var o Options
	if opts != nil {
		o = *opts
	}
	if o.Root == "" {
		o.Root = u.Root
	}
	u.TTL.Default(&o.TTL, &o.MaxTTL)
	if text, ok := u.DriverParams[sessionBytesParameter]; ok {
		n, err := parse.Int(text)
		if err != nil || n <= 0 {
			return o, invalid("backend URL", "has an invalid "+sessionBytesParameter+": expected a positive number of bytes without a unit, such as 500000")
		}
		o.MaxSessionBytes = cmp.Or(o.MaxSessionBytes, n)
	}
	err := o.loadCredentials(u)
	if text, ok := u.DriverParams["acl"]; ok && err == nil && len(o.ACL) == 0 {
		o.ACL, err = parseACL(text)
	}
	if err != nil {
		return o, err
	}
	if o.User == "" && o.sasl == nil && len(o.ACL) == 0 && os.Getenv("LOCKCTL_PASSWORD") != "" {
		return o, invalid("backend URL", "has no user for LOCKCTL_PASSWORD, so the data would be open to every client: "+
			"write zk://USER@HOST, or add acl="+openACL+" if the password is for another backend")
	}
	if o.TLS != nil {
		o.tls = tlsconfig.Fixed(o.TLS)
	} else {
		o.tls, err = u.LoadTLS()
		if err != nil {
			return o, err
		}
	}
	return o.withDefaults(DefaultDialTTL)
}

// open creates a client, and verifies that a server responds and grants access.
func open(ctx context.Context, s *store, o Options, target reach.Service) (*recipes.Client, error) {
	client, err := recipes.NewClient(s, &o.Client)
	if err != nil {
		return nil, oneline.Join(err, s.Close())
	}
	target.Protocol = reach.ZooKeeper
	err = client.Prepare(ctx, func(ctx context.Context) error {
		return o.tls.Explain(target.Connect(ctx, o.Client.ConnectTimeout, s.probe))
	})
	if err != nil {
		return nil, err
	}
	return client, nil
}

func invalid(field, problem string) error {
	return &recipes.InvalidError{Field: field, Problem: problem}
}
