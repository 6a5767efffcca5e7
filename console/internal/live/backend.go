package live

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/tidwall/btree"

	"github.com/lockctl/lockctl/recipes"
)

const maxBackendName = 64 // bytes

// A Client is the part of a recipes client that every backend provides.
type Client interface {
	Engine() string
	Watch(ctx context.Context, filter recipes.Filter) iter.Seq2[recipes.Change, error]
}

// A Source configures one backend of a model.
type Source struct {
	Name   string
	Alias  string // an alias that URLs may use; optional
	Leases bool   // the backend is a lease store, unless Connected returns a *recipes.Client
	Client Client
	// Connected, if set, waits for the client that Client stands in for. The audit log is read from that client.
	Connected func(ctx context.Context) (Client, error)
}

// A State is the state of the connection to a backend.
type State string

// The states of a backend.
const (
	StateConnecting State = "connecting" // it has not responded yet
	StateLive       State = "live"
	StateLost       State = "lost" // its objects may be out of date
)

// A Backend describes a backend and its status at one point in time.
type Backend struct {
	Name   string
	Short  string // an abbreviation that distinguishes it from the model's other backends
	Engine string
	Leases bool // it is a lease store, whose waiters are unknown
	State  State
	Since  time.Time // when State last changed to or from StateLive, or else when the console started
	Synced bool      // it has been live at least once
	Error  string    // why State is StateLost, escaped for display
	Denied bool      // that error is a denial

	freezes *[]recipes.Freeze // nil if unknown; see ActiveFreezes
	// MalformedFreeze describes a stored freeze that is malformed, if there is one.
	MalformedFreeze string
}

// IsLeaseStore is like Leases, but false for a backend that has been unreachable from the start, which may yet turn out to
// have wait queues.
func (b Backend) IsLeaseStore() bool { return b.Leases && (b.Synced || b.State != StateLost) }

// NotLive returns the backends that are connecting or lost.
func NotLive(all []Backend) []Backend {
	return slices.DeleteFunc(slices.Clone(all), func(b Backend) bool { return b.State == StateLive })
}

// CountSynced returns the number of backends that have been live at least once.
func CountSynced(all []Backend) int {
	return len(slices.DeleteFunc(slices.Clone(all), func(b Backend) bool { return !b.Synced }))
}

// backend is the model's data about one backend.
type backend struct {
	Source

	status      Backend
	shared      *Backend                 // the copy of status that snapshots point to
	acts        map[string][]recipes.Act // recent audit entries by object key, newest first
	actsVersion int                      // counts the replacements of acts, which is immutable; in a mirror, only Sync uses it
	counts      Counts
	longest     *btree.BTreeG[*Snapshot] // the objects for which isTransientHold is true, oldest hold first
	nested      map[string]*Snapshot     // the locks that have nested waits, by key
}

func newBackends(sources []Source, now time.Time) (all []*backend) {
	for i, s := range sources {
		all = append(all, &backend{
			Source: s, counts: newCounts(), longest: newTree(byAge), nested: map[string]*Snapshot{},
			status: Backend{Name: s.Name, Short: shortName(sources, i), Leases: s.Leases, State: StateConnecting, Since: now},
		})
	}
	return all
}

// current returns the backend's status. Many snapshots share the result, so it must not be modified.
func (b *backend) current() *Backend {
	b.status.Engine = b.Client.Engine()
	if b.shared == nil || *b.shared != b.status {
		b.shared = new(b.status)
	}
	return b.shared
}

// backend returns the named backend, or nil.
func (m *Model) backend(name string) *backend {
	for _, b := range m.backends {
		if b.Name == name {
			return b
		}
	}
	return nil
}

// BackendNames returns the names of the model's backends in their configured order.
func (m *Model) BackendNames() (names []string) {
	for _, b := range m.backends {
		names = append(names, b.Name)
	}
	return names
}

// Canonical resolves a backend's former name to its current name. It returns any other name unchanged.
func (m *Model) Canonical(name string) string {
	i := slices.IndexFunc(m.backends, func(b *backend) bool { return b.Alias == name })
	if name == "" || i < 0 || m.backend(name) != nil {
		return name
	}
	return m.backends[i].Name
}

// shortName abbreviates the name of sources[i] to its first word. If other names start with the same word, it appends
// the part in which the names differ.
func shortName(sources []Source, i int) string {
	first, rest, _ := strings.Cut(sources[i].Name, " ")
	common, unique := rest, true
	for j, other := range sources {
		word, otherRest, _ := strings.Cut(other.Name, " ")
		if i == j || word != first {
			continue
		}
		unique = false
		for !strings.HasPrefix(otherRest, common) {
			common = common[:len(common)-1]
		}
	}
	switch cut := strings.LastIndexAny(common, ".:/ ") + 1; {
	case unique:
		return first
	case cut > 0:
		return first + " …" + rest[cut:]
	}
	return sources[i].Name
}

// InvalidBackendNameReason returns why name is not a valid backend name, or "" if it is valid.
func InvalidBackendNameReason(name string) string {
	switch {
	case name == "":
		return "is empty"
	case len(name) > maxBackendName:
		return fmt.Sprintf("is %d bytes long; the maximum is %d", len(name), maxBackendName)
	case !utf8.ValidString(name):
		return "is not valid UTF-8"
	case strings.Contains(name, "/"):
		return `must not contain "/"`
	case strings.IndexFunc(name, func(r rune) bool { return !unicode.IsPrint(r) }) >= 0:
		return "contains unprintable characters"
	}
	return ""
}
