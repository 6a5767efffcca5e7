package console

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"math"
	"net/http"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/labstack/echo/v4"

	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/console/internal/ui"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/internal/text/termtext"
	"github.com/lockctl/lockctl/problems"
	"github.com/lockctl/lockctl/recipes"
)

// Health is the response of /healthz. Future versions may add fields, but will not rename a field or change its
// meaning.
type Health struct {
	// Status is "ok" if all backends are live, and "degraded" otherwise.
	Status string `json:"status"`
	// Backends is empty if the request's host name is not allowed or if authentication is enabled.
	Backends []BackendStatus `json:"backends"`
}

// BackendStatus describes the connection to one backend.
type BackendStatus struct {
	Name   string `json:"name"`
	Engine string `json:"engine"` // the store, such as "etcd", "zookeeper" or "memory"
	// State is "connecting" until the backend is first reached, "live" while it is reachable, and "lost" while it is
	// unreachable. The objects of a lost backend may be out of date.
	State string    `json:"state"`
	Since time.Time `json:"since"` // when State last changed, by the console's clock
	Error string    `json:"error,omitempty"`
}

// Snapshot is the state of all objects at one revision. It is the response of /api/objects, which sets Objects, and of
// /api/locks, which sets Locks. Future versions may add fields, but will not rename a field or change its meaning.
//
// Strings written by other processes are converted to valid UTF-8 but otherwise unchanged. Escape them before you
// display them.
type Snapshot struct {
	Epoch    string          `json:"epoch"`    // identifies one run of the console
	Revision uint64          `json:"revision"` // increases with every change within an epoch
	Now      time.Time       `json:"now"`      // the current time by the console's clock
	Backends []BackendStatus `json:"backends"`

	Locks   *[]ObjectStatus `json:"locks,omitempty"`   // locks only, sorted by name and then by backend
	Objects *[]ObjectStatus `json:"objects,omitempty"` // all objects, in the same order
}

// ObjectStatus describes a held lock or any other existing object.
type ObjectStatus struct {
	Backend   string    `json:"backend"`
	Name      string    `json:"name"`
	Stale     bool      `json:"stale"`      // whether the backend is unreachable
	HeldSince time.Time `json:"held_since"` // for locks; see [recipes.Object.HeldSince]
	Waiting   int       `json:"waiting"`    // the number of waiters, unless WaitersUnknown is set
	Queue     []Place   `json:"queue"`      // the holders, followed by the waiters in queue order
	Kind      string    `json:"kind"`       // see [recipes.Object.Kind]
	Word      string    `json:"state"`      // "held", "free", "open", "closed", "set", "present", or "unknown" if malformed
	Summary   string    `json:"summary"`

	// WaitersUnknown is set if the backend has no wait queue. Waiting is then 0, even if clients are waiting.
	WaitersUnknown bool `json:"waiters_unknown,omitempty"`

	statejson.State // the stored state, as described in docs/reference/json.md
}

// Place is a queue entry: one holder of or waiter for an object.
type Place struct {
	State   string        `json:"state"` // "holder" or "waiting"
	ID      string        `json:"id"`
	Session string        `json:"session"`
	Kind    string        `json:"kind"`  // the recipe; empty if the entry was not created by lockctl
	Owner   recipes.Owner `json:"owner"` // zero if the entry was not created by lockctl
	Since   time.Time     `json:"since"` // when the owner joined the queue, by the owner's clock
	// Token is the fencing token in decimal. It is a string because it can exceed JavaScript's integer range. For a
	// waiter, it is a lower bound on the token that the waiter will get.
	Token     string          `json:"token"`
	Value     []byte          `json:"value,omitempty"` // the raw value of an entry not created by lockctl, in base64
	Part      string          `json:"part,omitempty"`  // the item or key that the entry refers to
	Published json.RawMessage `json:"published,omitempty"`
	Mode      string          `json:"mode,omitempty"`    // "shared" for a shared hold
	Permits   int             `json:"permits,omitempty"` // the number of semaphore permits
	Frozen    bool            `json:"frozen,omitempty"`  // the owner waits for a freeze to end
	Expires   time.Time       `json:"expires,omitzero"`  // of a detached hold
	HoldID    string          `json:"hold_id,omitempty"` // see recipes.DetachedOptions
	Build     uint64          `json:"build,omitempty"`   // see recipes.MutexOptions
	// TTL is the owner's current TTL in seconds, if it is adaptive.
	TTL float64 `json:"ttl_seconds,omitempty"`
}

func (c *Console) health(ec echo.Context) error {
	h := Health{Status: "ok", Backends: backendStatuses(c.model.Backends())}
	for _, b := range h.Backends {
		if b.State != string(live.StateLive) {
			h.Status = "degraded"
		}
	}
	if !c.guard.allowsHost(ec.Request().Host) || c.opts.Access != nil {
		h.Backends = []BackendStatus{}
	}
	return ec.JSON(http.StatusOK, h)
}

// Readiness is the response of /readyz. Future versions may add fields, but will not rename a field or change its
// meaning.
type Readiness struct {
	// Status is "ready" (HTTP 200), "starting" or "stopped" (both HTTP 503). The console is starting until at least one
	// backend has responded or is known to be unreachable, and stopped after its Run method has returned.
	Status string `json:"status"`
}

// ready reports whether the console can serve requests. An unreachable backend does not affect readiness, because
// pages report the outage.
func (c *Console) ready(ec echo.Context) error {
	if _, stopped := c.stream.Clients(); stopped {
		return ec.JSON(http.StatusServiceUnavailable, Readiness{"stopped"})
	}
	if !slices.ContainsFunc(c.model.Backends(), func(b live.Backend) bool { return b.State != live.StateConnecting }) {
		return ec.JSON(http.StatusServiceUnavailable, Readiness{"starting"})
	}
	return ec.JSON(http.StatusOK, Readiness{"ready"})
}

func backendStatuses(backends []live.Backend) []BackendStatus {
	all := make([]BackendStatus, 0, len(backends))
	for _, b := range backends {
		all = append(all, BackendStatus{
			Name: b.Name, Engine: b.Engine, State: string(b.State), Since: b.Since.UTC(), Error: b.Error,
		})
	}
	return all
}

func (c *Console) apiLocks(ec echo.Context) error {
	query, err := parseListQuery(ec)
	if err != nil {
		return err
	}
	query.Kind = cmp.Or(query.Kind, recipes.KindLock)
	for kind := range strings.SplitSeq(string(query.Kind), ",") {
		if !live.IsLock(recipes.Kind(kind)) {
			return badParameter("kind", kind, "it is not a kind of lock; use /api/objects")
		}
	}
	return writeObjects(ec, query, "locks")
}

func (c *Console) apiObjects(ec echo.Context) error {
	query, err := parseListQuery(ec)
	if err != nil {
		return err
	}
	return writeObjects(ec, query, "objects")
}

// writeObjects responds with a Snapshot that has its objects in the given field. There can be many, so each is written
// as soon as it is encoded.
func writeObjects(ec echo.Context, query ui.ListQuery, field string) error {
	query.Order = live.ByName
	model := principalOf(ec).pages.Model
	now := model.Now()
	snapshot := Snapshot{Epoch: model.Epoch, Now: now.UTC()}
	var rows []*live.Snapshot
	model.View(func(tx live.Tx) {
		rows, _ = tx.Find(query.Filter(), math.MaxInt)
		snapshot.Revision, snapshot.Backends = tx.Revision, backendStatuses(tx.Backends())
	})
	head, err := json.Marshal(snapshot)
	if err != nil {
		return err
	}
	ec.Response().Header().Set(echo.HeaderContentType, echo.MIMEApplicationJSON)
	ec.Response().WriteHeader(http.StatusOK)
	w := bufio.NewWriterSize(ec.Response(), writeChunk/2)
	fmt.Fprintf(w, "%s,%q:[", bytes.TrimSuffix(head, []byte("}")), field)
	pretty := wantsPretty(ec)
	separator := ""
	for _, row := range rows {
		data := encodeObject(principalOf(ec).withAllItems(ec.Request().Context(), row), now)
		if pretty {
			data = indentJSON(data)
		}
		_, _ = w.WriteString(separator)
		if _, err := w.Write(data); err != nil {
			return err // the client has disconnected
		}
		separator = ","
	}
	_, _ = w.WriteString("]}\n")
	return w.Flush()
}

// indentJSON pretty-prints JSON, unless the result would exceed 1 MiB.
func indentJSON(data []byte) []byte {
	const maxSize = 1 << 20
	if indented := termtext.IndentJSON(data, maxSize); len(indented) < maxSize {
		return append([]byte("\n"), indented...)
	}
	return data
}

// encodeObject encodes an ObjectStatus as valid UTF-8 JSON. If the stored data cannot be encoded, the result
// contains only the object's identity and the error.
func encodeObject(row *live.Snapshot, now time.Time) []byte {
	marshal := func(s ObjectStatus) []byte {
		data, err := json.Marshal(s)
		if err != nil {
			panic(err)
		}
		if !utf8.Valid(data) { // stored JSON is copied verbatim and may be invalid UTF-8
			data = bytes.ToValidUTF8(data, []byte(string(utf8.RuneError)))
		}
		return data
	}
	return live.Recover(func() []byte { return marshal(objectStatus(row, now)) }, func(problem string) []byte {
		return marshal(ObjectStatus{
			Backend: row.Backend.Name, Name: row.Object.Name, Stale: row.Stale, Queue: []Place{}, Kind: string(row.Object.Kind),
			Word: "unknown", Summary: "malformed data: " + problem,
		})
	})
}

func objectStatus(row *live.Snapshot, now time.Time) ObjectStatus {
	o := row.Object
	s := ObjectStatus{
		Backend: row.Backend.Name, Name: o.Name, Stale: row.Stale, HeldSince: statejson.Time(o.HeldSince), Waiting: len(o.Waiters()),
		Queue: []Place{}, Kind: string(o.Kind), Word: statejson.Status(o), Summary: human.Summary(o, now), State: statejson.New(o.State, now),
		WaitersUnknown: row.Backend.Leases,
	}
	for i := range o.Entries {
		e := statejson.NewEntry(o.Entries[i])
		p := Place{
			State: "waiting", ID: e.ID, Session: e.Session, Kind: e.Kind, Owner: e.Owner, Since: e.Since,
			Token: e.Token, Value: e.Value, Part: e.Part, Published: e.Published, Mode: e.Mode, Permits: e.Permits, Frozen: e.Frozen,
			Expires: e.Expires, HoldID: e.HoldID, Build: e.Build, TTL: e.TTL,
		}
		if i < o.Holding {
			p.State = "holder"
		}
		s.Queue = append(s.Queue, p)
	}
	return s
}

// Problems is the response of /api/problems. Future versions may add fields, but will not rename a field or change its
// meaning.
type Problems struct {
	Now      time.Time          `json:"now"` // the current time by the console's clock
	Backends []BackendStatus    `json:"backends"`
	Problems []problems.Problem `json:"problems"` // sorted with the most urgent first
	// Unknown lists the reasons why Problems may be incomplete, for example just after startup. An empty Problems means
	// that nothing is wrong only if Unknown is empty and all Backends are live.
	Unknown []string `json:"unknown,omitempty"`
}

func (c *Console) apiProblems(ec echo.Context) error {
	pages, prefix, assessment := principalOf(ec).pages, ec.QueryParam("prefix"), c.alerts.Assess()
	backend, err := parseBackendFilter(ec)
	if err != nil {
		return err
	}
	backends := pages.Model.BackendNames()
	if backend != "" {
		backends = []string{backend}
	}
	include := func(p problems.Problem) bool {
		return strings.HasPrefix(p.Name, prefix) && (backend == "" || p.Backend == backend) && pages.MaySee(p)
	}
	response := Problems{
		Now: c.opts.Now().UTC(), Backends: backendStatuses(pages.Model.Backends()), Problems: []problems.Problem{},
		Unknown: assessment.Unknown(backends, include),
	}
	for _, p := range assessment.Problems {
		if include(p) {
			response.Problems = append(response.Problems, c.withErrorsFrom(pages.Model, p))
		}
	}
	if wantsPretty(ec) {
		return ec.JSONPretty(http.StatusOK, response, "  ")
	}
	return ec.JSON(http.StatusOK, response)
}
