package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9/logging"

	"github.com/lockctl/lockctl/dynamodb"
	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/backendurl"
	"github.com/lockctl/lockctl/internal/kubeapi"
	"github.com/lockctl/lockctl/k8s"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/redis"
	"github.com/lockctl/lockctl/sqldb"
	"github.com/lockctl/lockctl/sqldb/mysql"
	"github.com/lockctl/lockctl/sqldb/postgres"
	"github.com/lockctl/lockctl/sqldb/sqlite"
	"github.com/lockctl/lockctl/zk"
)

const (
	// devAddress is where "lockctl dev" serves etcd. The port is not etcd's own, so
	// that dev neither clashes with an etcd nor is mistaken for one.
	devAddress     = "127.0.0.1:23790"
	defaultBackend = "etcd://" + devAddress

	// answerTimeout bounds what a person waits for an answer of the service.
	answerTimeout = 5 * time.Second

	maxGiven = 64 // characters of the name that a user gives to a backend
)

// dialOptions are what every engine's Dial is given. Zero values mean what the
// URL says, or the engine's default.
type dialOptions struct {
	ttl        time.Duration
	owner      recipes.Owner
	allRecipes bool   // more than locks is needed
	feature    string // what allRecipes is needed for, such as "release requests"; optional
	looks      bool   // make no file and no table
	warn       func(problem string)
}

func (o dialOptions) client() recipes.ClientOptions {
	return recipes.ClientOptions{Owner: o.owner, ConnectTimeout: answerTimeout}
}

func (o dialOptions) database() sqldb.Options {
	return sqldb.Options{Existing: o.looks, Warn: o.warn, Lease: o.lease()}
}

func (o dialOptions) redis() redis.Options {
	logging.Disable() // errors are told as such, and by who can tell what they mean
	return redis.Options{Lease: o.lease(), Warn: o.warn}
}

func (o dialOptions) lease() recipes.LeaseOptions {
	return recipes.LeaseOptions{TTL: o.ttl, Client: o.client()}
}

// A service is a client of a backend, as far as all backends have it: a
// *recipes.Client, or one of a store of leases.
type service interface {
	Engine() string
	Owner() recipes.Owner
	Inspect(ctx context.Context, name string) (recipes.Object, error)
	Objects(ctx context.Context, filter recipes.Filter) ([]recipes.Object, error)
	Watch(ctx context.Context, filter recipes.Filter) iter.Seq2[recipes.Change, error]
	Follow(ctx context.Context, from recipes.Position) iter.Seq2[recipes.Event, error]
	Close() error
}

var (
	_ service = (*recipes.Client)(nil)
	_ service = (*recipes.LeaseClient)(nil)
	_ service = (*recipes.UnfencedClient)(nil)
)

// An engine is a kind of service that keeps locks.
type engine struct {
	schemes   []string // of its URLs; the first is its name
	locksOnly bool     // it is a store of leases
	about     about
	dial      func(ctx context.Context, url string, o dialOptions) (service, error)
}

// about is what there is to know for who has to choose an engine.
type about struct {
	Consistency string `json:"consistency"`
	Order       string `json:"order"`    // in which those who wait get the lock
	Fencing     string `json:"fencing"`  // whether holds have tokens
	WakeUp      string `json:"wake_up"`  // who is woken by a release
	Failover    string `json:"failover"` // what it can lose
}

// engines are all that lockctl knows. Another one needs an entry here, and nothing else.
var engines = []engine{
	{
		schemes: []string{"etcd"},
		about:   about{"consensus", "FIFO", "yes", "next waiter", "nothing"},
		dial: func(ctx context.Context, url string, o dialOptions) (service, error) {
			return opened(etcd.Dial(ctx, url, &etcd.Options{TTL: o.ttl, FailFast: true, Warn: o.warn, Client: o.client()}))
		},
	},
	{
		schemes: []string{"zk"},
		about:   about{"consensus", "FIFO", "yes", "next waiter", "nothing"},
		dial: func(ctx context.Context, url string, o dialOptions) (service, error) {
			return opened(zk.Dial(ctx, url, &zk.Options{TTL: o.ttl, Warn: o.warn, Client: o.client()}))
		},
	},
	{
		schemes: []string{"k8s"}, locksOnly: true,
		about: about{"consensus", "unordered", "yes", "all waiters (watch)", "nothing"},
		dial: func(ctx context.Context, url string, o dialOptions) (service, error) {
			kubeapi.Silence()
			return opened(k8s.Dial(ctx, url, &k8s.Options{Lease: o.lease()}))
		},
	},
	{
		schemes: []string{"postgres", "postgresql"}, locksOnly: true,
		about: about{"single primary", "unordered", "yes", "all waiters (NOTIFY)", "unreplicated writes"},
		dial: func(ctx context.Context, url string, o dialOptions) (service, error) {
			return opened(postgres.Dial(ctx, url, &postgres.Options{Options: o.database()}))
		},
	},
	{
		schemes: []string{"mysql"}, locksOnly: true,
		about: about{"single primary", "unordered", "yes", "polling", "unreplicated writes"},
		dial: func(ctx context.Context, url string, o dialOptions) (service, error) {
			options := o.database()
			return opened(mysql.Dial(ctx, url, &options))
		},
	},
	{
		schemes: []string{"dynamodb"}, locksOnly: true,
		about: about{"strong per item", "unordered", "yes", "polling", "nothing"},
		dial: func(ctx context.Context, url string, o dialOptions) (service, error) {
			return opened(dynamodb.Dial(ctx, url, &dynamodb.Options{Existing: o.looks, Lease: o.lease()}))
		},
	},
	{
		schemes: []string{"redis", "rediss"}, locksOnly: true,
		about: about{"single server", "unordered", "yes", "all waiters (pub/sub)", "unreplicated writes"},
		dial: func(ctx context.Context, url string, o dialOptions) (service, error) {
			options := o.redis()
			return opened(redis.Dial(ctx, url, &options))
		},
	},
	{
		schemes: []string{"redlock", "redlocks"}, locksOnly: true,
		about: about{"server majority", "unordered", "no", "all waiters (pub/sub)", "unpersisted writes"},
		dial: func(ctx context.Context, url string, o dialOptions) (service, error) {
			return opened(redis.DialRedlock(ctx, url, &redis.RedlockOptions{Options: o.redis()}))
		},
	},
	{
		schemes: []string{"sqlite"}, locksOnly: true,
		about: about{"local file", "unordered", "yes", "polling", "no failover"},
		dial: func(ctx context.Context, url string, o dialOptions) (service, error) {
			options := o.database()
			return opened(sqlite.Dial(ctx, url, &options))
		},
	},
}

// opened is the client, or nil with an error: not a service that is a nil client.
func opened[C service](client C, err error) (service, error) {
	if err != nil {
		return nil, err
	}
	return client, nil
}

// A backend is a service that the user named, or the default one.
type backend struct {
	given     string // the name that the user gave it, or ""
	url       string
	engine    engine
	isDefault bool
	warn      func(problem string)
}

// oneBackend is the backend of a command that uses one.
func (a *app) oneBackend() (backend, error) {
	all, err := a.allBackends()
	if err != nil {
		return backend{}, err
	}
	if len(all) > 1 {
		return backend{}, usageError("--backend was specified %d times; only console, problems and backends accept more than one", len(all))
	}
	return all[0], nil
}

func (a *app) allBackends() ([]backend, error) {
	urls := a.backends
	if env := a.env("LOCKCTL_BACKEND"); len(urls) == 0 && env != "" {
		urls = []string{env}
	}
	isDefault := len(urls) == 0
	if isDefault {
		urls = []string{defaultBackend}
	}
	all, err := a.readBackends(urls, len(a.backends) > 0, "--backend", "LOCKCTL_BACKEND")
	for i := range all {
		all[i].isDefault = isDefault
	}
	return all, err
}

// readBackends reads the URLs of a flag, whose passwords others could see, or of the variable that has such.
func (a *app) readBackends(urls []string, seen bool, flag, variable string) ([]backend, error) {
	var all []backend
	for _, text := range urls {
		given, u, err := cutName(text)
		if err != nil {
			return nil, err
		}
		if given != "" && slices.ContainsFunc(all, func(b backend) bool { return b.given == given }) {
			return nil, usageError("duplicate backend name %q", given)
		}
		b, err := newBackend(u)
		if err != nil {
			return nil, err
		}
		b.given = given
		if _, user := backendurl.CutUser(u); seen && hasPassword(user) {
			return nil, usageError("%s contains a password, which other users can see in the process list: "+
				"set the URL in %s, or omit the password and set LOCKCTL_PASSWORD", flag, variable)
		}
		var said sync.Map // the console connects again and again to a backend that does not answer
		b.warn = func(problem string) {
			if _, again := said.LoadOrStore(problem, true); !again {
				a.say("%s: %s", b.name(), problem)
			}
		}
		if secret := secretIn(u); secret != "" && seen {
			b.warn("other users can see the " + secret + " in the process list: set the URL in " + variable + ", or use password-file=")
		}
		all = append(all, b)
	}
	return all, nil
}

// cutName cuts NAME=URL. A "=" behind a colon is part of a URL. What is no name is not repeated in the error: it could be a
// password.
func cutName(text string) (name, backendURL string, err error) {
	name, backendURL, ok := strings.Cut(text, "=")
	if !ok || strings.Contains(name, ":") {
		return "", text, nil
	}
	const plain = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_."
	if name == "" || len(name) > maxGiven || strings.Trim(name, plain) != "" {
		return "", "", usageError(`the backend name before "=" must be 1 to %d letters, digits, "-", "_" or "."`, maxGiven)
	}
	return name, backendURL, nil
}

func hasPassword(user *url.Userinfo) bool {
	_, has := user.Password()
	return has
}

// newBackend is the backend of a URL. What else a URL says that no engine knows is not
// repeated in the error: it could be a password.
func newBackend(backendURL string) (backend, error) {
	var schemes []string
	for _, e := range engines {
		if slices.Contains(e.schemes, schemeOf(backendURL)) {
			return backend{url: backendURL, engine: e}, checkURL(backendURL)
		}
		schemes = append(schemes, e.schemes...)
	}
	slices.Sort(schemes)
	last := len(schemes) - 1
	return backend{}, usageError("backend URL must begin with %s: or %s:", strings.Join(schemes[:last], ":, "), schemes[last])
}

// checkURL checks what engines take differently, or say in the words of programs.
func checkURL(backendURL string) error {
	_, query, _ := strings.Cut(backendURL, "?")
	values, err := url.ParseQuery(query)
	if err != nil {
		return nil // the engine says so
	}
	ttl, err := time.ParseDuration(values.Get("ttl"))
	if err != nil {
		return nil // there is none, or the engine says so
	}
	return checkTTL("the backend URL's ttl", ttl)
}

// secretIn is the name of a parameter that has a password, or "". Drivers of databases take such.
func secretIn(backendURL string) string {
	_, query, _ := strings.Cut(backendURL, "?")
	values, _ := url.ParseQuery(query) // the engine tells of errors
	for _, name := range []string{"password", "sslpassword"} {
		if values.Has(name) {
			return name
		}
	}
	return ""
}

func schemeOf(backendURL string) string {
	scheme, _, _ := strings.Cut(backendURL, ":")
	return scheme
}

// name is the backend's URL as it can be shown: without user, password, and parameters other than cluster's.
func (b backend) name() string {
	name, _ := backendurl.CutUser(b.url)
	name, _, _ = strings.Cut(name, "?")
	if _, err := url.Parse(name); err == nil {
		return name + b.cluster()
	}
	// It may have several servers, each with a port. Anything else could be a part of a
	// password.
	_, rest, _ := strings.Cut(name, "://")
	servers, _, _ := strings.Cut(rest, "/")
	for server := range strings.SplitSeq(servers, ",") {
		if _, err := url.Parse("//" + server); err != nil {
			return schemeOf(name) + "://..."
		}
	}
	return name
}

// cluster is the parameter that tells namespaces of one name in Kubernetes apart, with its "?", or "".
func (b backend) cluster() string {
	_, query, _ := strings.Cut(b.url, "?")
	values, _ := url.ParseQuery(query) // the engine tells of errors
	for _, name := range []string{"context", "kubeconfig"} {
		if values.Has(name) && schemeOf(b.url) == "k8s" {
			return "?" + name + "=" + values.Get(name)
		}
	}
	return ""
}

// called is the name that the user gave it, or else its URL as it can be shown.
func (b backend) called() string { return cmp.Or(b.given, b.name()) }

// open connects to the backend. The error says what to start if nothing answers
// at the default address.
func (b backend) open(ctx context.Context, o dialOptions) (service, error) {
	if o.allRecipes && b.engine.locksOnly {
		if o.feature != "" {
			return nil, usageError("%s does not support %s: this command requires etcd or ZooKeeper", b.name(), o.feature)
		}
		return nil, usageError("%s supports only locks and elections: this command requires etcd or ZooKeeper", b.name())
	}
	o.warn = b.warn
	client, err := b.engine.dial(ctx, b.url, o)
	if b.isDefault && errors.Is(err, recipes.ErrUnavailable) && ctx.Err() == nil {
		return nil, &exit{exitUnavailable, fmt.Errorf("%w; start a local backend with \"lockctl dev\", or set --backend or LOCKCTL_BACKEND", err)}
	}
	return client, err
}
