package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"net/netip"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/labstack/echo/v4"
	"github.com/labstack/echo/v4/middleware"

	"github.com/lockctl/lockctl/console/access"
	"github.com/lockctl/lockctl/operate"
	"github.com/lockctl/lockctl/problems"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

const (
	defaultTitle      = "lockctl"
	defaultMaxViewers = 1000
	maxBackendName    = 64
)

// A Watcher is what the console needs of a client: recipes.Client has it, and so have
// recipes.LeaseClient and recipes.UnfencedClient.
type Watcher interface {
	// Engine is the name of the service.
	Engine() string
	// Watch reports all objects and their changes, see recipes.Client.Watch.
	Watch(ctx context.Context, filter recipes.Filter) iter.Seq2[recipes.Change, error]
}

// A LateWatcher is a Watcher that connects while it is watched, for a service that may be away when the console starts.
type LateWatcher interface {
	Watcher
	// Connected waits until there is a client, or the context ends. The console reads acts and items of queues through that
	// client, and does not close it.
	Connected(ctx context.Context) (Watcher, error)
}

// connected returns the client that w stands for.
func connected(ctx context.Context, w Watcher) (Watcher, error) {
	if late, ok := w.(LateWatcher); ok {
		return late.Connected(ctx)
	}
	return w, nil
}

// A Backend is one service that is shown.
type Backend struct {
	// Name tells the backends apart, in pages and addresses: 1 to 64 bytes of
	// printable text without "/".
	Name string
	// Former is another name by which addresses may still call the backend: what it was called before somebody named it.
	// Defaults to none.
	Former string
	// Client is used to watch and to read, and for nothing else. The console does not close it. If it is a record.Follower, as
	// those of package recipes are, the console can keep a record of what happens there.
	Client Watcher
	// Recorded is what a record calls the backend. Consoles that share a record should agree on it. Defaults to Name.
	Recorded string
	// Act opens a client that changes objects in the name of a person, who is shown as the one who did it. The console closes
	// it after the act. Nil: the console can't change anything there.
	Act func(ctx context.Context, by recipes.Owner) (*operate.Client, error)
	// LocksOnly marks a lease store, on which breaking a lock is the only action. New sets it if Client is a
	// *recipes.LeaseClient or a *recipes.UnfencedClient. Set it for other clients of a lease store, or pages offer actions
	// that then fail.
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

// isNil reports whether v is nil or holds a nil pointer.
func isNil(v any) bool {
	value := reflect.ValueOf(v)
	return !value.IsValid() || value.Kind() == reflect.Pointer && value.IsNil()
}

func (b Backend) recorded() string { return cmp.Or(b.Recorded, b.Name) }

// A Recorder is a record that the console reads, and writes what happens into: a *record.Record. If it also has a method
// Problem() error, which says why nothing can be written at present, the console's metrics have that.
type Recorder interface {
	record.Source
	// Follow writes down what happens on a backend until the context ends.
	Follow(ctx context.Context, backend string, client record.Follower) error
}

// Options adjust a Console. A nil *Options means all defaults.
type Options struct {
	// BasePath is the path that the console is mounted below, such as "/locks".
	// Requests are expected to have it. Defaults to "", the root.
	BasePath string
	// AllowedHosts are host names, or host:port, under which the console answers
	// besides localhost and all IP addresses. Name those that people and proxies use.
	// Pages of these hosts may open the stream too.
	AllowedHosts []string
	// Title is what the pages are headed with. Defaults to "lockctl".
	Title string
	// Version is shown at the foot of the pages. Defaults to nothing.
	Version string
	// AllowChanges lets everybody who reaches the console do all that it can, and see all values. It is for a console that
	// only its user reaches, on a loopback address. Defaults to false: it only shows.
	AllowChanges bool
	// Access says who may do what. People are known by the headers of trusted proxies, programs by tokens. Who is not known
	// sees nothing but whether the console works. Console.SetAccess replaces it. Defaults to nil: nobody is asked who they are.
	Access *access.Policy
	// TrustedProxies are the addresses of proxies whose headers are true: who somebody is, see access.Policy, and which host
	// the browser has asked for (X-Forwarded-Host). Defaults to none.
	TrustedProxies []netip.Prefix
	// MaxViewers bounds the pages that follow the stream at one time; more get the
	// static page. Defaults to 1,000.
	MaxViewers int
	// Rules say what counts as a problem. Defaults to problems.Defaults.
	Rules []problems.Rule
	// OnProblem is called when problems begin or are over, one call after the other. It must return soon. Those that
	// go on when a console starts begin anew, with the same ID, and so do those that are acknowledged, which they say then,
	// and those that are so no more. With Access, the texts omit the errors of jobs and work items.
	OnProblem func([]problems.Change)
	// Record keeps what has happened, for pages and programs to look back. The console writes into it while it runs, and
	// does not close it. Defaults to none.
	Record Recorder
	// Warn is told what does not keep the console from its work, such as a record that can't be written to. It can be
	// called from several goroutines at the same time. Defaults to nothing.
	Warn func(problem string)
	// Now is the clock. Defaults to time.Now.
	Now func() time.Time
}

// A Console serves the pages and keeps the picture that they show. Make one with
// New, and have Run at work while it serves. All methods may be called at the
// same time.
type Console struct {
	opts    Options
	guard   guard
	policy  atomic.Pointer[access.Policy] // Options.Access, or what has replaced it
	hub     *hub
	scopes  *scopes
	judge   *judge
	assets  *assets
	echo    *echo.Echo
	pace    pace
	buffers sync.Pool // of the viewers' connections
	started atomic.Bool

	mu      sync.Mutex
	closed  bool
	seats   int            // viewers now
	viewers sync.WaitGroup // their handlers

	services map[string]Backend // by name
	acting   acting

	writers     []*recording      // one for each backend that the record has
	recordNames map[string]string // what the record calls the backends, by their names and former names
	givenNames  map[string]string // the names of those that have former ones too, by what the record calls them
}

// New makes a console for at least one backend. A nil opts means all defaults. It
// sends nothing until Run. It returns recipes.ErrInvalid for input out of range.
func New(backends []Backend, opts *Options) (*Console, error) {
	o, err := opts.withDefaults()
	if err != nil {
		return nil, err
	}
	if err := validateBackends(backends); err != nil {
		return nil, err
	}
	guard, err := newGuard(o.AllowedHosts, o.TrustedProxies)
	if err != nil {
		return nil, err
	}
	assets, err := loadAssets()
	if err != nil {
		return nil, fmt.Errorf("load the console's assets: %w", err)
	}
	c := &Console{
		opts: o, guard: guard, assets: assets, pace: defaultPace,
		services: map[string]Backend{}, recordNames: map[string]string{}, givenNames: map[string]string{},
	}
	c.policy.Store(o.Access)
	c.acting.ctx, c.acting.stop = context.WithCancel(context.Background())
	c.hub = newHub(backends, site{base: o.BasePath}, o.Now)
	c.hub.discreet = o.Access == nil && !o.AllowChanges
	if c.hub.discreet {
		c.hub.acknowledges = func(problems.Problem) bool { return false }
	}
	c.judge = newJudge(c.hub, o)
	c.scopes = newScopes(c.hub, c.judge)
	c.writers = newRecordings(backends, o.Record, c.judge)
	for _, b := range backends {
		c.recordNames[b.Name], c.services[b.Name] = b.recorded(), b.withDefaults()
	}
	for _, b := range backends {
		if b.Former == "" {
			continue
		}
		c.givenNames[b.recorded()] = b.Name
		if c.recordNames[b.Former] == "" {
			c.recordNames[b.Former] = b.recorded()
		}
	}
	c.echo = c.routes()
	return c, nil
}

func (o *Options) withDefaults() (Options, error) {
	var opts Options
	if o != nil {
		opts = *o
	}
	if opts.BasePath == "/" {
		opts.BasePath = ""
	}
	if problem := pathProblem(opts.BasePath); problem != "" {
		return opts, &recipes.InvalidError{Field: "Options.BasePath", Problem: problem}
	}
	if opts.MaxViewers < 0 {
		return opts, &recipes.InvalidError{Field: "Options.MaxViewers", Problem: "is negative"}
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

// pathProblem says what is wrong with a base path, or "".
func pathProblem(path string) string {
	plain := func(r rune) bool {
		return 'a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '0' <= r && r <= '9' || strings.ContainsRune("-_.~/", r)
	}
	switch {
	case path == "":
		return ""
	case path[0] != '/':
		return `does not begin with "/"`
	case strings.HasSuffix(path, "/"):
		return `ends with "/"`
	case strings.Contains(path, "//"), strings.Contains(path, "/."):
		return `has an element that is empty or begins with "."`
	case strings.IndexFunc(path, func(r rune) bool { return !plain(r) }) >= 0:
		return `has characters other than letters, digits and "-_.~/"`
	}
	return ""
}

func validateBackends(backends []Backend) error {
	if len(backends) == 0 {
		return &recipes.InvalidError{Field: "backends", Problem: "is empty"}
	}
	seen := map[string]bool{}
	for i, b := range backends {
		problem := backendNameProblem(b.Name)
		if seen[b.Name] {
			problem = fmt.Sprintf("%q is given twice", b.Name)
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

func backendNameProblem(name string) string {
	switch {
	case name == "":
		return "is empty"
	case len(name) > maxBackendName:
		return fmt.Sprintf("is %d bytes long, more than %d", len(name), maxBackendName)
	case !utf8.ValidString(name):
		return "is not valid UTF-8"
	case strings.Contains(name, "/"):
		return `has a "/"`
	case strings.IndexFunc(name, func(r rune) bool { return !unicode.IsPrint(r) }) >= 0:
		return "has characters that can't be shown"
	}
	return ""
}

// Run watches the backends until the context ends, and then ends the streams of
// all viewers. It returns nil, after everything that the console started has
// ended, or an error at once if it was called before.
//
// A backend that can't be reached is tried again for ever, and so is one that
// refuses the credentials; pages say so meanwhile.
func (c *Console) Run(ctx context.Context) error {
	if !c.started.CompareAndSwap(false, true) {
		return errors.New("run the console: it was run before")
	}
	var beside sync.WaitGroup
	beside.Go(func() { c.judge.run(ctx) })
	beside.Go(func() { c.storeResolutions(ctx) })
	beside.Go(func() { c.recall(ctx) })
	for _, w := range c.writers {
		beside.Go(func() { w.run(ctx, c.opts.Record, c.opts.Warn) })
	}
	c.hub.run(ctx)
	c.acting.end()
	beside.Wait()
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	c.hub.end()
	c.scopes.end()
	c.viewers.Wait()
	return nil
}

// ServeHTTP implements http.Handler. An answer that nobody takes is given up after a minute without
// progress, and so is a request whose body does not come.
func (c *Console) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	steady := newSteadyWriter(w, c.pace.stall)
	if r.ContentLength != 0 { // nothing here needs a body, but net/http reads it before it answers
		_ = steady.control.SetReadDeadline(time.Now().Add(c.pace.write))
	}
	c.echo.ServeHTTP(steady, r)
}

// enter takes a seat for a viewer and reports whether there was one. leave
// gives it back.
func (c *Console) enter() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed || c.seats >= c.opts.MaxViewers {
		return false
	}
	c.seats++
	c.viewers.Add(1)
	return true
}

func (c *Console) leave() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.seats--
	c.viewers.Done()
}

// following is how many viewers there are, and whether there can be any more after Run.
func (c *Console) following() (viewers int, stopped bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.seats, c.closed
}

func (c *Console) routes() *echo.Echo {
	e := echo.New()
	e.HTTPErrorHandler = c.failed
	g := e.Group(c.opts.BasePath)
	e.Use(c.secure, c.meet, middleware.GzipWithConfig(middleware.GzipConfig{
		Skipper:   func(ec echo.Context) bool { return ec.IsWebSocket() || ec.Path() == c.opts.BasePath+metricsPath },
		MinLength: minCompressed,
	}))
	if c.opts.BasePath != "" {
		e.GET(c.opts.BasePath, func(ec echo.Context) error {
			return ec.Redirect(http.StatusMovedPermanently, c.hub.site.list())
		})
	}
	for path, handler := range map[string]echo.HandlerFunc{
		"/": c.listPage, "/object": c.objectPage, "/lock": c.objectPage, "/history": c.historyPage, "/item": c.itemPage,
		"/problems": c.problemsPage, "/acknowledge": c.acknowledgePage,
		"/api/locks": c.locks, "/api/objects": c.objects, "/api/problems": c.problems, assetPath + ":name": c.asset,
		apiPath + "history": c.history, apiPath + "stats": c.stats,
		healthPath: c.health, readyPath: c.ready, metricsPath: c.whole(c.metrics()),
	} {
		g.GET(path, handler)
		g.HEAD(path, handler)
	}
	g.GET(actPath, c.actPage)
	g.POST(actPath, c.changes(c.act))
	g.POST(apiPath+"act", c.changes(c.apiAct))
	g.POST("/acknowledge", c.changes(c.acknowledge))
	g.GET(socketPath, c.socket)
	return e
}
