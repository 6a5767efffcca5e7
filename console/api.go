package console

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"math"
	"net/http"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/labstack/echo/v4"

	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/internal/termtext"
	"github.com/lockctl/lockctl/recipes"
)

// Health is what /healthz answers. Fields may be added, none is renamed or
// changes its meaning.
type Health struct {
	// Status is "ok" when all backends are live, "degraded" otherwise.
	Status string `json:"status"`
	// Backends is empty for who asks under a host name that is not allowed, and where people have to say who they are.
	Backends []BackendStatus `json:"backends"`
}

// BackendStatus is the state of one backend.
type BackendStatus struct {
	Name   string `json:"name"`
	Engine string `json:"engine"` // "etcd", "zookeeper", "memory"
	// State is "live"; "connecting" before the service was reached for the first
	// time; or "lost" while it can't be reached, so that its locks may be out of date.
	State string    `json:"state"`
	Since time.Time `json:"since"` // of the state, by the console's clock
	Error string    `json:"error,omitempty"`
}

// Snapshot is what /api/objects answers, and with Locks instead of Objects what
// /api/locks answers: the picture at one revision. Fields may be added, none is renamed
// or changes its meaning. Texts that come from other processes are as those wrote them, but
// in UTF-8: escape what you show.
type Snapshot struct {
	Epoch    string          `json:"epoch"`    // one life of the console
	Revision uint64          `json:"revision"` // grows with every change, within the epoch
	Now      time.Time       `json:"now"`      // by the console's clock
	Backends []BackendStatus `json:"backends"`

	Locks   *[]ObjectStatus `json:"locks,omitempty"`   // the locks alone
	Objects *[]ObjectStatus `json:"objects,omitempty"` // all that exists; both by name and then backend
}

// ObjectStatus is one lock that somebody holds, or another object that exists.
type ObjectStatus struct {
	Backend   string    `json:"backend"`
	Name      string    `json:"name"`
	Stale     bool      `json:"stale"`      // its backend is lost
	HeldSince time.Time `json:"held_since"` // of a lock, see recipes.Object.HeldSince
	Waiting   int       `json:"waiting"`
	Queue     []Place   `json:"queue"` // those who take part: the holders, then who waits, in order
	Kind      string    `json:"kind"`  // see recipes.Object.Kind
	Word      string    `json:"state"` // "held" or "free", "open" or "closed", "set", "present"; "unknown" if it can't be shown
	Summary   string    `json:"summary"`

	statejson.State // what is stored, as docs/reference/json.md has it
}

// Place is one who takes part in an object.
type Place struct {
	State   string        `json:"state"` // "holder" or "waiting"
	ID      string        `json:"id"`
	Session string        `json:"session"`
	Kind    string        `json:"kind"`  // the recipe; "" for another program's entry
	Owner   recipes.Owner `json:"owner"` // zero for another program's entry
	Since   time.Time     `json:"since"` // when it joined the queue, by its own clock
	// Token is a decimal number, as a string: it can exceed what JavaScript's
	// numbers hold. For who waits it is the least that the token will be.
	Token     string          `json:"token"`
	Value     []byte          `json:"value,omitempty"` // of another program's entry, in base64
	Part      string          `json:"part,omitempty"`  // the item or the key that it is for
	Published json.RawMessage `json:"published,omitempty"`
	Mode      string          `json:"mode,omitempty"`    // "shared"
	Permits   int             `json:"permits,omitempty"` // of a semaphore
}

func (c *Console) health(ec echo.Context) error {
	h := Health{Status: "ok", Backends: statuses(c.hub.states())}
	for _, b := range h.Backends {
		if b.State != string(stateLive) {
			h.Status = "degraded"
		}
	}
	if !c.guard.answers(ec.Request().Host) || c.opts.Access != nil {
		h.Backends = []BackendStatus{}
	}
	return ec.JSON(http.StatusOK, h)
}

// Readiness is what /readyz answers. Fields may be added, none is renamed or changes its meaning.
type Readiness struct {
	// Status is "ready", with the code 200; or, with 503, "starting" until a backend has answered or is known
	// to be away, and "stopped" after Run.
	Status string `json:"status"`
}

// ready says whether the console can serve, also while it can't reach backends: its pages say so.
func (c *Console) ready(ec echo.Context) error {
	if _, stopped := c.following(); stopped {
		return ec.JSON(http.StatusServiceUnavailable, Readiness{"stopped"})
	}
	if !slices.ContainsFunc(c.hub.states(), func(b backendView) bool { return b.State != stateConnecting }) {
		return ec.JSON(http.StatusServiceUnavailable, Readiness{"starting"})
	}
	return ec.JSON(http.StatusOK, Readiness{"ready"})
}

func statuses(views []backendView) []BackendStatus {
	all := make([]BackendStatus, 0, len(views))
	for _, v := range views {
		all = append(all, BackendStatus{
			Name: v.Name, Engine: v.Engine, State: string(v.State), Since: v.Since.UTC(), Error: v.Error,
		})
	}
	return all
}

// locks is the handler of /api/locks.
func (c *Console) locks(ec echo.Context) error {
	query, err := c.listQuery(ec)
	if err != nil {
		return err
	}
	query.kind = recipes.KindLock
	return c.list(ec, query, "locks")
}

// objects is the handler of /api/objects.
func (c *Console) objects(ec echo.Context) error {
	query, err := c.listQuery(ec)
	if err != nil {
		return err
	}
	return c.list(ec, query, "objects")
}

// list answers with a Snapshot whose objects are in that field. Each is written as soon as it is encoded, as
// all of them can be much.
func (c *Console) list(ec echo.Context, query listQuery, field string) error {
	query.order = order{}
	hub := c.visitor(ec).hub
	rows, _, revision := hub.find(newFilter(query), math.MaxInt)
	now := hub.now()
	head, err := json.Marshal(Snapshot{Epoch: hub.epoch, Revision: revision, Now: now.UTC(), Backends: statuses(hub.states())})
	if err != nil {
		return err
	}
	ec.Response().Header().Set(echo.HeaderContentType, echo.MIMEApplicationJSON)
	ec.Response().WriteHeader(http.StatusOK)
	w := bufio.NewWriterSize(ec.Response(), maxPiece/2)
	fmt.Fprintf(w, "%s,%q:[", bytes.TrimSuffix(head, []byte("}")), field)
	_, pretty := ec.QueryParams()["pretty"]
	separator := ""
	for _, row := range rows {
		data := encodeObject(row, now)
		if pretty {
			data = indented(data)
		}
		_, _ = w.WriteString(separator)
		if _, err := w.Write(data); err != nil {
			return err // the reader has gone
		}
		separator = ","
	}
	_, _ = w.WriteString("]}\n")
	return w.Flush()
}

// indented is JSON laid out to be read, if that does not make it very long.
func indented(data []byte) []byte {
	const most = 1 << 20
	if laid := termtext.Layout(data, most); len(laid) < most {
		return append([]byte("\n"), laid...)
	}
	return data
}

// encodeObject is an ObjectStatus as JSON in UTF-8, whatever is stored: of an object for which that can't be
// made, it has the name and what is wrong.
func encodeObject(c *card, now time.Time) []byte {
	must := func(s ObjectStatus) []byte {
		data, err := json.Marshal(s)
		if err != nil {
			panic(err)
		}
		if !utf8.Valid(data) { // what is stored as JSON is passed on as it is
			data = bytes.ToValidUTF8(data, []byte(string(utf8.RuneError)))
		}
		return data
	}
	return guarded(func() []byte { return must(objectStatus(c, now)) }, func(problem string) []byte {
		return must(ObjectStatus{
			Backend: c.backend.Name, Name: c.object.Name, Stale: c.stale, Queue: []Place{}, Kind: string(c.object.Kind),
			Word: "unknown", Summary: "can't be shown: " + problem,
		})
	})
}

func objectStatus(c *card, now time.Time) ObjectStatus {
	o := c.object
	s := ObjectStatus{
		Backend: c.backend.Name, Name: o.Name, Stale: c.stale, HeldSince: statejson.Time(o.HeldSince), Waiting: len(o.Waiters()),
		Queue: []Place{}, Kind: string(o.Kind), Word: statejson.Word(o), Summary: statejson.Summary(o, now), State: statejson.New(o.State, now),
	}
	for i := range o.Entries {
		e := statejson.NewEntry(o.Entries[i])
		p := Place{
			State: "waiting", ID: e.ID, Session: e.Session, Kind: e.Kind, Owner: e.Owner, Since: e.Since,
			Token: e.Token, Value: e.Value, Part: e.Part, Published: e.Published, Mode: e.Mode, Permits: e.Permits,
		}
		if i < o.Holding {
			p.State = "holder"
		}
		s.Queue = append(s.Queue, p)
	}
	return s
}
