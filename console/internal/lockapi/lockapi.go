// Package lockapi serves locks and rate limits over HTTP. openapi.json specifies it.
//
// A lock is a detached hold, whose whole state is in the backend, so any replica can renew or release it. This package
// only translates requests and errors, and applies permissions and limits.
package lockapi

import (
	"context"
	_ "embed" // for the OpenAPI document
	"encoding/json"
	"fmt"
	"iter"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/lockctl/lockctl/console/access"
	"github.com/lockctl/lockctl/internal/concurrency/lifetime"
	"github.com/lockctl/lockctl/internal/detach"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

// requestTimeout limits the time that a request spends on the backend, apart from waiting for a lock.
const requestTimeout = 10 * time.Second

// Spec is the OpenAPI document.
//
//go:embed openapi.json
var Spec []byte

// Config configures a [Handler]. Its functions are called concurrently.
type Config struct {
	Path     string // the prefix of the API's paths, which ends with "/"
	Backends []Backend
	// Authenticate identifies the sender of a request, or returns a [*Problem].
	Authenticate func(*http.Request) (Caller, error)
	// Address returns the IP address of a request's sender.
	Address func(*http.Request) string
	// Warn receives the errors that no caller does.
	Warn func(problem string)
}

// A Backend is one of the console's backends.
type Backend struct {
	Name, Former string
	Identity     string // see recipes.DetachedOptions.Backend
	// Open opens the client that all requests share. It is nil if the API does not serve the backend.
	Open func(context.Context) (*recipes.Client, error)
	// History returns the latest recorded holds of a lock. It is nil if there is no history database.
	History func(ctx context.Context, name string) iter.Seq2[record.Hold, error]
}

// A Caller is the sender of a request. The zero Caller is anonymous, and has all permissions.
type Caller struct {
	Name   string // of the API token
	Rights *access.Rights
}

// check returns a problem unless the caller has a permission on the named object.
func (c Caller) check(verb access.Verb, backend, name string) error {
	if c.Rights == nil || c.Rights.May(verb, backend, name) {
		return nil
	}
	detail := fmt.Sprintf("No access rule grants the API token %q the “%s” permission for %q.", c.Name, verb, name)
	if !slices.ContainsFunc(access.Verbs(), func(v access.Verb) bool { return !c.Rights.May(v, backend, name) }) {
		detail += " “all” does not include that permission."
	}
	return &Problem{Status: http.StatusForbidden, Code: Denied, Detail: detail}
}

// A Handler serves the API. It is safe for concurrent use.
type Handler struct {
	config   Config
	backends []*backend // those that the API serves
	waiters  waiterCounts

	stopping context.Context // canceled when Run is about to return
	stop     context.CancelFunc
	active   lifetime.Group // requests and their goroutines
}

// New returns a handler, which does not contact the backends until it is used. Call [Handler.Run] once.
func New(config Config) *Handler {
	h := &Handler{config: config}
	h.stopping, h.stop = context.WithCancel(context.Background())
	for _, b := range config.Backends {
		if b.Open != nil {
			h.backends = append(h.backends, &backend{Backend: b, handler: h})
		}
	}
	return h
}

// Run connects to the backends, so that a mistake is reported at once. When ctx is done, it ends the waits, lets the other
// requests finish, and closes the clients. Holds are unaffected.
func (h *Handler) Run(ctx context.Context) {
	var wg sync.WaitGroup
	for _, b := range h.backends {
		wg.Go(func() {
			if _, err := b.connect(ctx); err != nil && ctx.Err() == nil {
				h.config.Warn(fmt.Sprintf("the lock API cannot use %s yet, and will retry for each request: %v", b.Name, err))
			}
		})
	}
	wg.Wait()
	<-ctx.Done()
	h.stop()
	<-h.active.Close()
	for _, b := range h.backends {
		wg.Go(b.close)
	}
	wg.Wait()
}

// Serves reports whether a request is for the API.
func (h *Handler) Serves(r *http.Request) bool { return strings.HasPrefix(r.URL.Path, h.config.Path) }

// A call is one request for an operation.
type call struct {
	w        http.ResponseWriter
	r        *http.Request
	received time.Time
	caller   Caller
	backend  *backend
	body     body
}

// An operation is one of the API's POST routes.
type operation struct {
	fields []string // of the body
	run    func(*Handler, *call) (response any, err error)
}

var operations = map[string]operation{
	"acquire": {[]string{"name", "ttl", "wait", "poll", "id", "label", "host", "link", "backend"}, (*Handler).acquire},
	"renew":   {[]string{"key", "ttl", "backend"}, (*Handler).renew},
	"release": {[]string{"key", "name", "id", "backend"}, (*Handler).release},
	"take":    {[]string{"name", "key", "tokens", "backend"}, (*Handler).take},
}

const specPath = "openapi.json"

// ServeHTTP responds to a request that the handler [Handler.Serves].
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c := &call{w: w, r: r, received: time.Now()}
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	if response, err := h.route(c); err != nil {
		p, withheld := problemFor(err)
		if withheld {
			c.logFailure(err)
		}
		p.write(w)
	} else {
		writeJSON(w, http.StatusOK, "application/json", response)
	}
}

func (h *Handler) route(c *call) (response any, err error) {
	path := strings.TrimPrefix(c.r.URL.Path, h.config.Path)
	op, known := operations[path]
	switch method := c.r.Method; {
	case len(h.backends) == 0:
		return nil, &Problem{Status: http.StatusNotFound, Code: NotFound, Detail: "The lock API is disabled. Start the console with --lock-api."}
	case path == specPath && (method == http.MethodGet || method == http.MethodHead):
		return specFor(h.config.Path), nil
	case !known:
		return nil, &Problem{Status: http.StatusNotFound, Code: NotFound, Detail: fmt.Sprintf(
			"The path %q does not exist. The operations under %s are acquire, renew, release and take; see %s there.",
			human.Clip(c.r.URL.Path, human.Short), h.config.Path, specPath)}
	case method != http.MethodPost:
		c.w.Header().Set("Allow", http.MethodPost)
		return nil, &Problem{Status: http.StatusMethodNotAllowed, Code: Invalid, Detail: "Send a POST request with a JSON object as its body."}
	}
	c.caller, err = h.config.Authenticate(c.r)
	if err != nil {
		return nil, err
	}
	c.r = c.r.WithContext(detach.WithCaller(c.r.Context(), c.caller.Name))
	c.body, err = readBody(c.r, op.fields)
	if err != nil {
		return nil, err
	}
	c.backend, err = h.selectBackend(c.body)
	if err != nil {
		return nil, err
	}
	if !h.active.Begin() {
		return nil, errStopping
	}
	defer h.active.End()
	return op.run(h, c)
}

// selectBackend returns the backend that a request names. It may omit the name if the API serves only one.
func (h *Handler) selectBackend(body body) (*backend, error) {
	name, err := body.text("backend")
	if err != nil {
		return nil, err
	}
	if name == "" && len(h.backends) == 1 {
		return h.backends[0], nil
	}
	i := slices.IndexFunc(h.backends, func(b *backend) bool { return b.Name == name })
	if i < 0 && name != "" {
		i = slices.IndexFunc(h.backends, func(b *backend) bool { return b.Former == name })
	}
	if i >= 0 {
		return h.backends[i], nil
	}
	var names []string
	for _, b := range h.backends {
		names = append(names, strconv.Quote(b.Name))
	}
	if name == "" {
		return nil, invalidField("backend", "is required, because this server has several: %s", human.JoinWords(names, "and"))
	}
	return nil, invalidField("backend", "must be %s", human.JoinWords(names, "or"))
}

func writeJSON(w http.ResponseWriter, status int, contentType string, v any) {
	w.Header().Set("Content-Type", contentType)
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(v) // fails if the caller has left
}
