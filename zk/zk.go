package zk

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	gozk "github.com/go-zookeeper/zk"

	"github.com/lockctl/lockctl/internal/backendurl"
	"github.com/lockctl/lockctl/internal/oneline"
	"github.com/lockctl/lockctl/internal/reach"
	"github.com/lockctl/lockctl/internal/reload"
	"github.com/lockctl/lockctl/recipes"
)

const (
	// DefaultRoot is the root of clients that name none.
	DefaultRoot = "/lockctl"
	// DefaultTTL is the session timeout that Dial asks for if none is named.
	DefaultTTL = 15 * time.Second
	// DefaultOpenTTL is the session timeout that Open assumes if none is named: the
	// shortest that a server grants which ticks every 2 s, as it does by default.
	DefaultOpenTTL = 4 * time.Second
	// DefaultMaxSessionBytes is the default of Options.MaxSessionBytes: about 10,000 entries with
	// 25-byte names below DefaultRoot. It is less than the default jute.maxbuffer.
	DefaultMaxSessionBytes = 1_000_000

	sessionBytesParameter = "max-session-bytes"
	// longestRoot keeps every request below jute.maxbuffer: a server drops the connection of a larger one.
	longestRoot = 64 << 10

	scheme         = "zk"
	defaultPort    = "2181"
	connectTimeout = 5 * time.Second
	closeTimeout   = 5 * time.Second

	shortestTTL = 100 * time.Millisecond
	longestTTL  = 24 * time.Hour
)

// Options adjust a client. A nil *Options means all defaults.
type Options struct {
	// Root is the node below which everything is kept: it begins with "/" and its
	// elements are printable ASCII. Defaults to DefaultRoot.
	Root string
	// TTL is the session timeout, from 100 ms to 24 h.
	//
	// Dial asks for it, and goes by what the servers grant: between 2 and 20 of
	// their ticks, by default 4 s to 40 s. Defaults to DefaultTTL.
	//
	// Open can't learn from the connection what was granted. Set it to that, which
	// is what zk.Connect was given, within the servers' limits: if it is longer, a
	// holder can learn of a loss too late. Defaults to DefaultOpenTTL.
	TTL time.Duration
	// TLS is for Dial. Defaults to what the URL says.
	TLS *tls.Config
	// User and Password are added to the connection as "digest" credentials. For
	// Dial each defaults to what the URL says.
	User, Password string
	// ACL is for each node that is created. Defaults to all rights for the creator
	// if User is set, and otherwise for everybody.
	ACL []gozk.ACL
	// DisconnectIsLoss ends the session, and so loses every hold, as soon as the
	// connection breaks. It is for Dial. Defaults to false: holds are kept until
	// their deadline, and survive if a server is found before that.
	DisconnectIsLoss bool
	// MaxSessionBytes limits the total size of the session's ephemeral paths. Each hold, wait, claim,
	// membership and shard has one, which takes the length of the root, the space and the escaped name,
	// plus 62 bytes. A call that would exceed the limit fails at once with recipes.ErrSessionFull.
	//
	// ZooKeeper lists all of these paths in the transaction that ends the session, and one that is too
	// large stops the whole ensemble. Keep the limit below the jute.maxbuffer of every server. With Open,
	// the entries of all clients on the connection count, but not the nodes that the caller creates.
	// Defaults to the URL's max-session-bytes, and then to DefaultMaxSessionBytes.
	MaxSessionBytes int
	// Warn is called by Dial, before it connects, if a password would go to another machine without
	// TLS, or MaxSessionBytes exceeds the default. The text is for people. Defaults to nil.
	Warn func(problem string)
	// Client has the options that all engines share.
	Client recipes.ClientOptions

	tls      *reload.TLS      // for Dial: TLS, or what the URL says; nil without
	password *reload.Password // Password, or what the URL says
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
	if opts.TTL < shortestTTL || opts.TTL > longestTTL {
		return opts, invalid("Options.TTL", "must be between 100ms and 24h")
	}
	if opts.MaxSessionBytes < 0 {
		return opts, invalid("Options.MaxSessionBytes", "must not be negative")
	}
	opts.MaxSessionBytes = cmp.Or(opts.MaxSessionBytes, DefaultMaxSessionBytes)
	if problem := opts.userProblem(); problem != "" {
		return opts, invalid("Options.User", problem)
	}
	if opts.password == nil { // it is for Open
		opts.password = reload.FixedPassword(opts.Password)
	}
	opts.ACL = slices.Clone(opts.ACL)
	if len(opts.ACL) == 0 && opts.User != "" {
		opts.ACL = gozk.AuthACL(gozk.PermAll)
	}
	if len(opts.ACL) == 0 {
		opts.ACL = gozk.WorldACL(gozk.PermAll)
	}
	if opts.Client.ConnectTimeout == 0 {
		opts.Client.ConnectTimeout = connectTimeout
	}
	if opts.Client.CloseTimeout == 0 {
		opts.Client.CloseTimeout = closeTimeout
	}
	return opts, nil
}

func (o *Options) userProblem() string {
	switch {
	case o.User == "" && o.Password != "":
		return "is required when a password is set"
	case o.User != "" && o.Password == "":
		return "is set without a password"
	case strings.Contains(o.User, ":"):
		return `must not contain ":"`
	}
	return ""
}

// rootProblem says what is wrong with a root, or "".
func rootProblem(root string) string {
	if problem := backendurl.RootProblem(root); problem != "" {
		return problem
	}
	if len(root) > longestRoot {
		return "is longer than 64 KiB"
	}
	if root == "/zookeeper" || strings.HasPrefix(root, "/zookeeper/") {
		return "must not be /zookeeper or a path below it, which ZooKeeper reserves"
	}
	return ""
}

// Open makes a client over the user's own connection, which keeps its session
// and stays open when the client is closed; the client removes its entries then.
// It asks the service for one node, so that an error shows now: ErrUnavailable,
// ErrDenied, ErrInvalid or the context's. See Options.TTL for what it must be. A
// nil opts means all defaults; TLS is not used. Make the connection with Dialer, or
// a server that does not answer can cost all locks.
func Open(ctx context.Context, user *gozk.Conn, opts *Options) (*recipes.Client, error) {
	if user == nil {
		return nil, invalid("conn", "is nil")
	}
	o, err := opts.withDefaults(DefaultOpenTTL)
	if err != nil {
		return nil, err
	}
	if o.DisconnectIsLoss {
		return nil, invalid("Options.DisconnectIsLoss", "is supported only by Dial: Open cannot detect disconnects on your connection")
	}
	return open(ctx, newStore(&conn{lib: user}, nil, o), o, reach.Service{Given: true})
}

// Dial makes a client from a URL: zk://host:port,host:port/root?ttl=15s, with
// the parameters user, password-file, tls, cacert, cert, key, server-name and max-session-bytes.
// The servers are tried in random order. What opts sets goes before what the URL
// says. User and password can stand in front of the servers, as in zk://user:password@host;
// otherwise the password is read from password-file or from the environment's
// LOCKCTL_PASSWORD. Certificates are read anew for each connection, and the password
// for each session. Errors are those of Open, within ClientOptions.ConnectTimeout.
func Dial(ctx context.Context, url string, opts *Options) (*recipes.Client, error) {
	u, err := backendurl.Parse(url, scheme, defaultPort, sessionBytesParameter)
	if err != nil {
		return nil, err
	}
	o, err := fromURL(u, opts)
	if err != nil {
		return nil, err
	}
	if o.User != "" && o.tls == nil {
		backendurl.WarnUnprotected(o.Warn, u.Servers, "tls=true")
	}
	if o.Warn != nil && o.MaxSessionBytes > DefaultMaxSessionBytes {
		o.Warn(fmt.Sprintf("%s is %d: unless jute.maxbuffer is larger on every server, a full session leaves ZooKeeper unable to restart",
			sessionBytesParameter, o.MaxSessionBytes))
	}
	return open(ctx, newStore(nil, u.Servers, o), o, reach.Service{Servers: u.Servers, TLS: o.tls != nil, WithTLS: "tls=true"})
}

// fromURL fills in what opts leaves open.
func fromURL(u backendurl.URL, opts *Options) (Options, error) {
	var o Options
	if opts != nil {
		o = *opts
	}
	if o.Root == "" {
		o.Root = u.Root
	}
	if o.TTL == 0 {
		o.TTL = u.TTL
	}
	if text, ok := u.More[sessionBytesParameter]; ok {
		n, err := strconv.Atoi(text)
		if err != nil || n <= 0 {
			return o, invalid("backend URL", "has an invalid "+sessionBytesParameter+": it must be a positive number of bytes in digits only, such as 500000")
		}
		o.MaxSessionBytes = cmp.Or(o.MaxSessionBytes, n)
	}
	var err error
	if o.User, o.password, err = u.Credentials(o.User, o.Password); err != nil {
		return o, err
	}
	o.Password = o.password.Now()
	if o.TLS != nil {
		o.tls = reload.FixedTLS(o.TLS)
	} else if o.tls, err = u.Secure(); err != nil {
		return o, err
	}
	return o.withDefaults(DefaultTTL)
}

// open proves that the service answers and lets us in, and makes the client.
func open(ctx context.Context, s *store, o Options, at reach.Service) (*recipes.Client, error) {
	client, err := recipes.NewClient(s, &o.Client)
	if err != nil {
		return nil, oneline.Join(err, s.Close())
	}
	at.Protocol = reach.ZooKeeper
	if err := at.Connect(ctx, o.Client.ConnectTimeout, s.probe); err != nil {
		_ = client.Close() // the first error is the one to report
		return nil, err
	}
	return client, nil
}

func invalid(field, problem string) error {
	return &recipes.InvalidError{Field: field, Problem: problem}
}
