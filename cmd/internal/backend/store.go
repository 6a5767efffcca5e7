package backend

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/redis/go-redis/v9/logging"

	"github.com/lockctl/lockctl/dynamodb"
	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/checkup"
	"github.com/lockctl/lockctl/internal/connect/backendurl"
	"github.com/lockctl/lockctl/internal/connect/kubeapi"
	"github.com/lockctl/lockctl/k8s"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/redis"
	"github.com/lockctl/lockctl/sqldb"
	"github.com/lockctl/lockctl/sqldb/mysql"
	"github.com/lockctl/lockctl/sqldb/postgres"
	"github.com/lockctl/lockctl/sqldb/sqlite"
	"github.com/lockctl/lockctl/zk"
	_ "github.com/lockctl/lockctl/zk/kerberos" // enables sasl=gssapi
)

// A Store is a system that lockctl can keep locks in, such as etcd or PostgreSQL.
type Store struct {
	Name       string   // for messages
	Schemes    []string // URL schemes; the first identifies the store in output
	Guarantees Guarantees
	Caveat     string // what a user must know before choosing the store; may be empty

	features  Feature
	timeout   time.Duration // replaces RequestTimeout if a failover takes longer than that
	dial      dialFunc
	diagnose  func(ctx context.Context, url string, r *checkup.Report) error
	hasVoters bool      // Guarantees.Failover depends on the number of members, which diagnose reports
	database  *database // nil unless the store has both a lease client, which dial returns, and a full client
	leases    bool      // the store is a database, as its lease client sees it

	identify   func(url string) (backendurl.Identity, error)
	locate     func(ctx context.Context, url string) (string, error) // resolves an identity that has a Login; may be nil
	rootInPath bool                                                  // no parameter selects other data, so Backend.Address is unambiguous
}

type dialFunc func(ctx context.Context, url string, o Options) (Client, error)

// A database describes the full client of a SQL database or Redis, which needs more storage than the lease client.
type database struct {
	dial         dialFunc                  // returns a *recipes.Client
	ddl          func(table string) string // nil if the store has no schema
	missing      string                    // says that the full client's storage does not exist
	leaseWakeUp  string                    // Guarantees.WakeUp of the lease client
	syncReplicas bool                      // a commit that times out can be visible before a synchronous replica has it
}

// missingTables is database.missing for a SQL database.
const missingTables = "the tables do not exist yet"

// Recipes summarizes which recipes the store runs.
func (s Store) Recipes() string {
	switch {
	case s.features&Recipes != 0:
		return "all"
	case s.features&Elections != 0:
		return "locks, elections"
	}
	return "locks"
}

// HasLeases reports whether the store's locks are leases, with or without a wait queue.
func (s Store) HasLeases() bool { return s.database != nil || s.features&WaitQueue == 0 }

// leasesOnly returns the store as its lease client sees it.
func (s Store) leasesOnly() Store {
	if s.database != nil {
		s.features, s.Guarantees.Order, s.Guarantees.WakeUp = fencedFeatures, "unordered", s.database.leaseWakeUp
		s.leases = true
	}
	return s
}

// Guarantees summarize a store for a user who is choosing one.
type Guarantees struct {
	Consistency string `json:"consistency"` // the store's consistency model
	Order       string `json:"order"`       // the order in which waiters acquire a lock
	Fencing     string `json:"fencing"`     // whether holds have fencing tokens
	WakeUp      string `json:"wake_up"`     // which waiters a release wakes
	Failover    string `json:"failover"`    // what a failover can lose
}

// Stores returns the supported stores.
func Stores() []Store { return slices.Clone(stores) }

// stores is the only place that lists the stores and their features. To support another store, add an entry. A store
// with Recipes must dial a *recipes.Client, or have a database that does.
var stores = []Store{
	{
		Name: "etcd", Schemes: []string{"etcd"}, features: allFeatures, diagnose: etcd.Diagnose, hasVoters: true,
		identify: etcd.Identify, rootInPath: true,
		Guarantees: Guarantees{"consensus", "FIFO", "yes", "next waiter", "nothing"},
		dial: func(ctx context.Context, url string, o Options) (Client, error) {
			return asClient(etcd.Dial(ctx, url, &etcd.Options{TTL: o.TTL.Min, MaxTTL: o.TTL.Max, FailFast: true, Warn: o.warn, Client: o.client()}))
		},
	},
	{
		Name: "ZooKeeper", Schemes: []string{"zk"}, features: allFeatures, diagnose: zk.Diagnose, hasVoters: true,
		identify: zk.Identify, rootInPath: true,
		timeout:    zk.DefaultDialTTL / 2,
		Guarantees: Guarantees{"consensus", "FIFO", "yes", "next waiter", "nothing"},
		dial: func(ctx context.Context, url string, o Options) (Client, error) {
			client := o.client()
			client.ConnectTimeout = 0 // the driver's default outlasts a failover, but not a wrong address
			return asClient(zk.Dial(ctx, url, &zk.Options{TTL: o.TTL.Min, MaxTTL: o.TTL.Max, Warn: o.warn, Client: client}))
		},
	},
	{
		Name: "Kubernetes", Schemes: []string{"k8s"}, features: fencedFeatures, diagnose: diagnoseKubernetes,
		identify: k8s.Identify, locate: func(_ context.Context, url string) (string, error) { return k8s.Locate(url) },
		Guarantees: Guarantees{"consensus", "unordered", "yes", "all waiters (watch)", "nothing"},
		dial: func(ctx context.Context, url string, o Options) (Client, error) {
			if err := backendurl.CheckTypos(url); err != nil {
				return nil, err
			}
			kubeapi.DisableLogging()
			return asClient(k8s.Dial(ctx, url, &k8s.Options{Lease: o.lease()}))
		},
	},
	{
		Name: "PostgreSQL", Schemes: []string{"postgres", "postgresql"}, features: databaseFeatures, diagnose: postgres.Diagnose,
		identify: postgres.Identify, locate: postgres.Locate,
		Guarantees: Guarantees{"single primary", "FIFO", "yes", "next waiter (NOTIFY)", "unreplicated writes"},
		dial: func(ctx context.Context, url string, o Options) (Client, error) {
			return asClient(postgres.DialLeases(ctx, url, &postgres.Options{Options: o.database()}))
		},
		database: &database{
			ddl: postgres.RecipesDDL, missing: missingTables, leaseWakeUp: "all waiters (NOTIFY)", syncReplicas: true,
			dial: func(ctx context.Context, url string, o Options) (Client, error) {
				return asClient(postgres.Dial(ctx, url, &postgres.Options{Options: o.database()}))
			},
		},
	},
	{
		Name: "MySQL", Schemes: []string{"mysql"}, features: databaseFeatures, diagnose: mysql.Diagnose,
		identify:   mysql.Identify,
		Guarantees: Guarantees{"single primary", "FIFO", "yes", "polling", "unreplicated writes"},
		dial: func(ctx context.Context, url string, o Options) (Client, error) {
			options := o.database()
			return asClient(mysql.DialLeases(ctx, url, &options))
		},
		database: &database{
			ddl: mysql.RecipesDDL, missing: missingTables, leaseWakeUp: "polling", syncReplicas: true,
			dial: func(ctx context.Context, url string, o Options) (Client, error) {
				return asClient(mysql.Dial(ctx, url, new(o.database())))
			},
		},
	},
	{
		Name: "DynamoDB", Schemes: []string{"dynamodb"}, features: fencedFeatures, diagnose: diagnoseDynamoDB,
		identify:   dynamodb.Identify,
		Guarantees: Guarantees{"strong per item", "unordered", "yes", "polling", "nothing"},
		dial: func(ctx context.Context, url string, o Options) (Client, error) {
			if err := backendurl.CheckTypos(url); err != nil {
				return nil, err
			}
			return asClient(dynamodb.Dial(ctx, url, &dynamodb.Options{Existing: o.NoCreate, AllowMissing: o.AllowMissing, Lease: o.lease()}))
		},
	},
	{
		Name: "Redis", Schemes: []string{"redis", "rediss"}, features: databaseFeatures, diagnose: diagnoseRedis,
		identify:   redis.Identify,
		Guarantees: Guarantees{"single server", "FIFO", "yes", "next waiter (pub/sub)", "acknowledged writes"},
		Caveat: "On Redis, a failover or restart can undo acknowledged writes: a job can run twice, a queue item can vanish, " +
			"and a lock can have two holders. Redis Cluster needs a hash tag in the prefix, or leases=true.",
		dial: func(ctx context.Context, url string, o Options) (Client, error) {
			options := o.redis()
			return asClient(redis.DialLeases(ctx, url, &options))
		},
		database: &database{
			missing: "the keys for this database and prefix do not exist yet", leaseWakeUp: "all waiters (pub/sub)",
			dial: func(ctx context.Context, url string, o Options) (Client, error) {
				options := o.redis()
				options.Existing = o.NoCreate
				return asClient(redis.Dial(ctx, url, &options))
			},
		},
	},
	{
		Name: "Redlock", Schemes: []string{"redlock", "redlocks"}, diagnose: diagnoseRedis,
		identify:   redis.Identify,
		Guarantees: Guarantees{"server majority", "unordered", "no", "all waiters (pub/sub)", "unpersisted writes"},
		dial: func(ctx context.Context, url string, o Options) (Client, error) {
			return asClient(redis.DialRedlock(ctx, url, &redis.RedlockOptions{Options: o.redis()}))
		},
	},
	{
		Name: "SQLite", Schemes: []string{"sqlite"}, features: databaseFeatures, diagnose: sqlite.Diagnose,
		identify:   sqlite.Identify,
		Guarantees: Guarantees{"local file", "FIFO", "yes", "polling", "no failover"},
		dial: func(ctx context.Context, url string, o Options) (Client, error) {
			options := o.database()
			return asClient(sqlite.DialLeases(ctx, url, &options))
		},
		database: &database{
			ddl: sqlite.RecipesDDL, missing: missingTables, leaseWakeUp: "polling",
			dial: func(ctx context.Context, url string, o Options) (Client, error) {
				return asClient(sqlite.Dial(ctx, url, new(o.database())))
			},
		},
	},
}

// storeFor returns the store that a URL selects, or the zero Store.
func storeFor(url string) Store {
	for _, store := range stores {
		if !slices.Contains(store.Schemes, Scheme(url)) {
			continue
		}
		if leases, _ := backendurl.SelectsLeases(url); leases { // the driver reports errors
			return store.leasesOnly()
		}
		return store
	}
	return Store{}
}

// asClient converts the results of a driver's Dial, so that a nil pointer does not become a non-nil interface.
func asClient[C Client](client C, err error) (Client, error) {
	if err != nil {
		return nil, err
	}
	return client, nil
}

func (o Options) client() recipes.ClientOptions {
	renewals := cmp.Or(o.RenewalsPerTTL, RenewalsPerTTL)
	return recipes.ClientOptions{Owner: o.Owner, ConnectTimeout: RequestTimeout, RenewalsPerTTL: renewals, Trace: o.trace}
}

func (o Options) database() sqldb.Options {
	return sqldb.Options{Existing: o.NoCreate, AllowMissing: o.AllowMissing, Warn: o.warn, MaxConns: o.MaxConns, Lease: o.lease()}
}

// disableRedisLogging keeps go-redis from logging errors that the driver also returns, with more context.
var disableRedisLogging = sync.OnceFunc(logging.Disable)

func (o Options) redis() redis.Options {
	disableRedisLogging()
	return redis.Options{Lease: o.lease(), Warn: o.warn}
}

func (o Options) lease() recipes.LeaseOptions {
	return recipes.LeaseOptions{TTL: o.TTL.Min, MaxTTL: o.TTL.Max, Client: o.client()}
}
