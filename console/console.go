package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"net/netip"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/labstack/echo/v4"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/lockctl/lockctl/console/access"
	"github.com/lockctl/lockctl/console/internal/action"
	"github.com/lockctl/lockctl/console/internal/alerts"
	"github.com/lockctl/lockctl/console/internal/blockers"
	"github.com/lockctl/lockctl/console/internal/history"
	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/console/internal/lockapi"
	"github.com/lockctl/lockctl/console/internal/metrics"
	"github.com/lockctl/lockctl/console/internal/stream"
	"github.com/lockctl/lockctl/console/internal/ui"
	"github.com/lockctl/lockctl/operate"
	"github.com/lockctl/lockctl/problems"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

const (
	defaultTitle      = "lockctl"
	defaultMaxViewers = 1000

	catchUpTimeout = 15 * time.Second // for the history writer, before past elections are restored
	bodyTimeout    = 10 * time.Second // for reading the body of a request
	stallTimeout   = time.Minute      // for writing a chunk of a response
)

// A Watcher is the client interface that the console requires. [recipes.Client], [recipes.LeaseClient] and
// [recipes.UnfencedClient] implement it.
type Watcher interface {
	// Engine returns the name of the store, such as "etcd".
	Engine() string
	// Watch reports all objects and their changes. See [recipes.Client.Watch].
	Watch(ctx context.Context, filter recipes.Filter) iter.Seq2[recipes.Change, error]
}

// A LateWatcher is a [Watcher] that connects lazily, for a backend that may be unreachable when the console starts.
type LateWatcher interface {
	Watcher
	// Connected blocks until the underlying client is connected or ctx is done. The console uses that client to read
	// the audit log and queue items, and does not close it. If it is a [*recipes.Client], the console ignores
	// Backend.LocksOnly from then on.
	Connected(ctx context.Context) (Watcher, error)
}

// awaitClient waits for the client that w stands in for, or returns w itself.
func awaitClient(ctx context.Context, w Watcher) (Watcher, error) {
	if late, ok := w.(LateWatcher); ok {
		return late.Connected(ctx)
	}
	return w, nil
}

// A Backend is a backend that the console displays.
type Backend struct {
	// Name identifies the backend in pages and URLs. It must be 1 to 64 bytes of printable text without "/".
	Name string
	// Former is an optional alias that URLs may use for the backend, such as its name before it was renamed.
	Former string
	// Client is used only to watch and read. The console does not close it. To record the backend's history, it must
	// implement [record.Follower], as the clients of package recipes do.
	Client Watcher
	// Recorded is the backend's name in the history database. Consoles that share a database should use the same name.
	// Defaults to Name.
	Recorded string
	// URL is an optional URL without secrets that selects the backend's data. The console shows it in equivalent commands,
	// and the history API accepts it as a name. Defaults to Recorded.
	URL string
	// Address is an optional shorter form of URL that the history API also accepts. Backends may share an address.
	Address string
	// Identity is an optional canonical form of URL, by which the history API recognizes other spellings of it. The lock API
	// uses it to recognize a key from another backend.
	Identity string
	// Act opens a client for one operator action. The client should use by as its owner, so that the action is
	// attributed to the user. The console closes the client afterward. If Act is nil, the backend is read-only.
	Act func(ctx context.Context, by recipes.Owner) (*operate.Client, error)
	// LockAPI enables the lock API for the backend, through which programs acquire locks and take rate-limit tokens over
	// HTTP; see docs/reference/lock-api.md. It opens the client that all requests share. The console calls it again after an
	// error, and closes the client when [Console.Run] returns.
	//
	// With Options.Access, callers need an API token and [access.Lock] or [access.Take]. Without it, the API accepts any
	// request that comes directly from a loopback address.
	LockAPI func(ctx context.Context) (*recipes.Client, error)
	// LocksOnly marks a lease client, for which waiters are unknown and breaking a lock is the only action. [New] sets it
	// if Client is a [*recipes.LeaseClient] or a [*recipes.UnfencedClient]. Set it for any wrapper of such a client.
	// Otherwise, pages report that there are no waiters and offer actions that fail. See also [LateWatcher].
	LocksOnly bool
}

// withDefaults fills in what follows from the client's type.
func (b Backend) withDefaults() Backend {
	switch b.Client.(type) {
	case *recipes.LeaseClient, *recipes.UnfencedClient:
		b.LocksOnly = true
	}
	return b
}

// open calls Act and checks the result, so that an incomplete client causes an error instead of a panic.
func (b Backend) open(ctx context.Context, by recipes.Owner) (*operate.Client, error) {
	client, err := b.Act(ctx, by)
	switch {
	case err != nil:
		return nil, err
	case client == nil || isNil(client.Service):
		return nil, fmt.Errorf("the Act function of backend %q returned no client; it must return operate.New(client)", b.Name)
	}
	return client, nil
}

// source returns the backend's configuration for the model.
func (b Backend) source() live.Source {
	s := live.Source{Name: b.Name, Alias: b.Former, Leases: b.LocksOnly, Client: b.Client}
	if late, ok := b.Client.(LateWatcher); ok {
		s.Connected = func(ctx context.Context) (live.Client, error) { return late.Connected(ctx) }
	}
	return s
}

// isNil reports whether v is nil or holds a nil pointer.
func isNil(v any) bool {
	value := reflect.ValueOf(v)
	return !value.IsValid() || value.Kind() == reflect.Pointer && value.IsNil()
}

func (b Backend) recordedName() string { return cmp.Or(b.Recorded, b.Name) }

func (b Backend) url() string { return cmp.Or(b.URL, b.recordedName()) }

// A Recorder is a history database that the console reads and writes, usually a [*record.Record].
//
// A Recorder may also have a method Problem() error that returns the reason why writes are currently failing. The
// console uses it for the lockctl_console_recorded metric. The contention page and the overview's charts require a
// method like [record.Record.Contention], and the search of past names requires one like [record.Record.SearchNames].
// The timeline page requires [record.Record.Timeline], and [record.Record.Deadlocks] to show deadlocks. Without
// [record.Record.Coverage], only the periods that this console has observed since it started count as recorded.
type Recorder interface {
	record.Source
	// Follow records the events of a backend until ctx is done.
	Follow(ctx context.Context, backend string, client record.Follower) error
}

// Options configures a [Console]. A nil *Options selects the defaults.
type Options struct {
	// BasePath is the path under which the console is mounted, such as "/locks". Request paths must include it.
	// Defaults to the root.
	BasePath string
	// AllowedHosts lists the host names (or host:port pairs) that the console accepts in addition to localhost and IP
	// addresses. Include the names that users and proxies use. Pages on these hosts may also open the update stream.
	AllowedHosts []string
	// Title is displayed in the page header. Defaults to "lockctl".
	Title string
	// Version, if set, is displayed in the page footer.
	Version string
	// ShowValues grants [access.SeeValues] to anyone who can reach the console. It has no effect if Access is set.
	ShowValues bool
	// AllowChanges grants all actions and values to requests that come directly from a loopback address, and so to every user
	// of the machine. It has no effect if Access is set.
	AllowChanges bool
	// Access enables authentication and role-based access control. Users are identified by headers from trusted proxies,
	// and programs by API tokens. Unauthenticated clients can see only the console's health status. Use
	// [Console.SetAccess] to replace the policy. If Access is nil, all callers are anonymous, and have only [access.See].
	Access *access.Policy
	// TrustedProxies lists the addresses of the proxies whose headers the console trusts: the user and group headers
	// (see [access.Policy]) and X-Forwarded-Host. By default, no proxy is trusted.
	TrustedProxies []netip.Prefix
	// MaxViewers limits the number of concurrent connections to the update stream. Additional browsers get a static
	// page. Defaults to 1,000.
	MaxViewers int
	// Rules define what counts as a problem. Defaults to [problems.Defaults].
	Rules []problems.Rule
	// OnProblem is called when problems start or are resolved. Calls are sequential and must return quickly. A problem is
	// reported again, with the same ID, when the console restarts, when it is acknowledged (with Acknowledged set), and
	// when the acknowledgement ends. Problem texts omit the errors of jobs and queue items; see [Console.WithErrors].
	OnProblem func([]problems.Change)
	// OnProblemUpdate is called with the active problems whose Text, Since or Cause has changed since they were reported, for
	// example because a lock has a new holder. Calls are sequential with those to OnProblem, and must return quickly.
	OnProblemUpdate func([]problems.Problem)
	// Metrics, if set, supplies additional metrics for the console to serve at /metrics.
	Metrics prometheus.Gatherer
	// Record is the history database for the history page and API. The console writes to it while running and does not
	// close it. If Record is nil, history is disabled.
	Record Recorder
	// Warn, if set, receives non-fatal errors, such as a failure to write to the history database. It also receives the
	// reasons for refused WebSockets, failed authentication and failed requests to the lock API, at most once a minute for
	// each cause, and one line each when a backend becomes unreachable and when it recovers. It may be called
	// concurrently.
	Warn func(problem string)
	// Now returns the current time. Defaults to [time.Now].
	Now func() time.Time
}

// A Console watches backends and serves the web console. Create one with [New], and keep [Console.Run] running while
// it serves requests. Its methods are safe for concurrent use.
type Console struct {
	opts     Options
	backends map[string]Backend // by name
	names    backendNames
	policy   atomic.Pointer[access.Policy] // Options.Access, or its replacement
	started  atomic.Bool

	// The components, in the order in which data flows through them. See build.
	watchers []*live.Watcher
	writers  map[string]*history.Writer // by backend name; empty if history is disabled
	model    *live.Model
	counters *metrics.Counters
	leaders  live.PastLeaders
	alerts   *alerts.Evaluator
	pages    *ui.Pages // for users who may see everything
	scopes   *scopes   // for all other users
	stream   *stream.Server
	actions  *action.Runner
	prober   *blockers.Prober
	lockAPI  *lockapi.Handler
	trends   trendCache

	queueReads chan struct{} // full while the API or a search reads a whole queue, which is expensive

	refusals   *refusalLog
	handshakes refusedHandshakes

	guard  hostGuard
	assets *ui.Assets
	router *echo.Echo

	catchUpTimeout, bodyTimeout, stallTimeout time.Duration // tests change them
}

// New returns a console for one or more backends. A nil opts selects the defaults. The console does not contact the
// backends until [Console.Run] is called. New returns [recipes.ErrInvalid] if a backend or an option is invalid.
func New(backends []Backend, opts *Options) (*Console, error) {
	o, err := opts.withDefaults()
	if err != nil {
		return nil, err
	}
	if err := validateBackends(backends); err != nil {
		return nil, err
	}
	guard, err := newHostGuard(o.AllowedHosts, o.TrustedProxies)
	if err != nil {
		return nil, err
	}
	assets, err := ui.LoadAssets()
	if err != nil {
		return nil, fmt.Errorf("load the console's assets: %w", err)
	}
	c := &Console{
		opts: o, guard: guard, assets: assets, backends: map[string]Backend{}, writers: map[string]*history.Writer{},
		refusals: newRefusalLog(o.Warn, o.Now), catchUpTimeout: catchUpTimeout, bodyTimeout: bodyTimeout, stallTimeout: stallTimeout,
		queueReads: make(chan struct{}, 1),
	}
	c.policy.Store(o.Access)
	c.build(backends)
	c.router, c.lockAPI = c.routes(), c.newLockAPI(backends)
	return c, nil
}

// build creates and connects the components. A change in a store flows through them in one direction:
//
//	live.Watcher ─▶ live.Model ─┬─────────────────────────────▶ ui.Pages ─▶ stream.Server ─▶ browser
//	                            ├─▶ live.Mirror (per scope) ──▶    ▲
//	                            └─▶ alerts.Evaluator ──────────────┘
//
// The metrics and the JSON API read the model and the evaluator on request. Actions write to the store, and their
// effects return through the watcher. They call package operate, as the CLI does.
//
// Access control precedes rendering: a restricted user reads a mirror. The history database has no mirror, so each
// handler that reads it must filter its own queries.
//
// Each internal package may import only those after it: stream, ui, metrics, action, history, lockapi, alerts, blockers,
// redact, live.
func (c *Console) build(backends []Backend) {
	o := c.opts
	var sources []live.Source
	for _, b := range backends {
		c.backends[b.Name] = b.withDefaults()
		sources = append(sources, c.backends[b.Name].source())
	}
	c.model, c.counters = live.New(sources, o.Now), metrics.NewCounters()
	c.names = newBackendNames(backends, c.model)
	c.alerts = alerts.New(c.model, alerts.Config{
		Rules: o.Rules, OnProblem: o.OnProblem, OnUpdate: o.OnProblemUpdate, Restores: o.Record != nil,
	})

	hooks := live.Hooks{OnChange: c.counters.OnChange, OnAuditLog: c.alerts.ApplyAuditLog, Log: o.Warn}
	hooks.OnChange = c.leaders.Observe(hooks.OnChange)
	if c.alerts.NeedsHolds() {
		hooks.OnHold = c.alerts.ApplyHold
	}
	config := ui.Config{Site: c.site(), Alerts: c.alerts}
	for _, b := range backends {
		c.watchers = append(c.watchers, live.NewWatcher(c.model, b.Name, c.withLockAPI(hooks, b)))
		if follower, _ := b.Client.(record.Follower); o.Record != nil {
			c.writers[b.Name] = history.NewWriter(history.WriterConfig{
				Backend: b.Name, HistoryName: b.recordedName(), Client: follower, Database: o.Record, Alerts: c.alerts, Now: o.Now, Warn: o.Warn,
			})
		}
	}
	c.pages = ui.NewPages(c.model, config)
	c.scopes = newScopes(c.pages, config, o.Access == nil)
	c.stream, c.actions = stream.NewServer(o.MaxViewers, c.assets.Version), action.NewRunner()
	c.prober = c.newProber()
}

func (c *Console) site() ui.Site { return ui.Site{Base: c.opts.BasePath} }

// allowsActions reports whether the console may have users who can perform actions.
func (c *Console) allowsActions() bool { return c.opts.AllowChanges || c.opts.Access != nil }

func (o *Options) withDefaults() (Options, error) {
	var opts Options
	if o != nil {
		opts = *o
	}
	if opts.BasePath == "/" {
		opts.BasePath = ""
	}
	if problem := checkBasePath(opts.BasePath); problem != "" {
		return opts, &recipes.InvalidError{Field: "Options.BasePath", Problem: problem}
	}
	if opts.MaxViewers < 0 {
		return opts, &recipes.InvalidError{Field: "Options.MaxViewers", Problem: "must not be negative"}
	}
	if opts.Record != nil && isNil(opts.Record) {
		return opts, &recipes.InvalidError{Field: "Options.Record", Problem: "is a nil pointer; leave it unset to keep no history"}
	}
	opts.Version = strings.ToValidUTF8(opts.Version, "\uFFFD") // it becomes a metric label
	if opts.MaxViewers == 0 {
		opts.MaxViewers = defaultMaxViewers
	}
	if opts.Title == "" {
		opts.Title = defaultTitle
	}
	if opts.Rules == nil {
		opts.Rules = problems.Defaults()
	}
	if err := problems.Validate(opts.Rules); err != nil {
		return opts, err
	}
	if opts.Warn == nil {
		opts.Warn = func(string) {}
	}
	if opts.Now == nil {
		opts.Now = time.Now
	}
	return opts, nil
}

// checkBasePath returns why a base path is invalid, or "" if it is valid.
func checkBasePath(path string) string {
	allowed := func(r rune) bool {
		return 'a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '0' <= r && r <= '9' || strings.ContainsRune("-_.~/", r)
	}
	switch {
	case path == "":
		return ""
	case path[0] != '/':
		return `must begin with "/"`
	case strings.HasSuffix(path, "/"):
		return `must not end with "/"`
	case strings.Contains(path, "//"), strings.Contains(path, "/."):
		return `has a path segment that is empty or begins with "."`
	case strings.IndexFunc(path, func(r rune) bool { return !allowed(r) }) >= 0:
		return `may contain only letters, digits and "-_.~/"`
	}
	return ""
}

func validateBackends(backends []Backend) error {
	if len(backends) == 0 {
		return &recipes.InvalidError{Field: "backends", Problem: "is empty"}
	}
	seen := map[string]bool{}
	for i, b := range backends {
		problem := live.InvalidBackendNameReason(b.Name)
		if seen[b.Name] {
			problem = fmt.Sprintf("%q is used by more than one backend", b.Name)
		}
		if problem != "" {
			return &recipes.InvalidError{Field: fmt.Sprintf("backends[%d].Name", i), Problem: problem}
		}
		if isNil(b.Client) {
			return &recipes.InvalidError{Field: fmt.Sprintf("backends[%d].Client", i), Problem: "is nil"}
		}
		seen[b.Name] = true
	}
	return nil
}

// Run watches the backends until ctx is done. It then closes all update streams, ends the lock API's waits, waits for the console's goroutines
// to exit, and returns nil. Run may be called only once; later calls return an error immediately.
//
// If a backend is unreachable or rejects the credentials, Run retries indefinitely, and pages display the error.
func (c *Console) Run(ctx context.Context) error {
	if !c.started.CompareAndSwap(false, true) {
		return errors.New("run the console: Run may be called only once")
	}
	c.scopes.start()
	var watchers, background sync.WaitGroup
	for _, w := range c.watchers {
		watchers.Go(func() { w.Run(ctx) })
	}
	for _, w := range c.writers {
		background.Go(func() { w.Run(ctx) })
		background.Go(func() { c.restoreProblems(ctx, w) })
	}
	for _, b := range c.backends {
		background.Go(func() { c.restoreAcknowledgements(ctx, b) })
	}
	background.Go(func() { c.alerts.Run(ctx) })
	background.Go(func() { c.lockAPI.Run(ctx) })
	background.Go(func() { c.storeResolutions(ctx) })

	<-ctx.Done()
	watchers.Wait()
	c.actions.Close()
	background.Wait()
	c.stream.Close()
	c.model.Close() // ends the streams and the scopes
	c.scopes.wait()
	c.trends.wait()
	c.stream.Wait()
	return nil
}
