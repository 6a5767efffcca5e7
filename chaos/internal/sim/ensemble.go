package sim

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"maps"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/batch"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
)

// forever outlasts any run.
const forever = 365 * 24 * time.Hour

// memoryStore and memorySession list the interfaces of package memory. Their methods fail only as the server decides, and only
// those that wait for a change block.
type (
	memoryStore interface {
		driver.Store
		driver.AdaptiveStore
		driver.BatchDeleter
		driver.Counter
		driver.Detacher
		batch.Store
	}
	memorySession interface {
		driver.Session
		driver.Surveyor
		driver.Claimer
		driver.DetachableEnterer
	}
)

// An ensemble is the backend for stores with sessions. It is a server of package memory, which behaves as its profile specifies.
type ensemble struct {
	profile
	server *memory.Server
	store  memoryStore
	admin  memorySession // never expires
	clock  wallClock     // of the leader

	mu       sync.Mutex // makes a request of several steps atomic, and guards the profile's state
	sessions map[string]driver.Session
	aliases  map[string]string // see etcdStore.CreateEntry
	elected  time.Time         // when the last election took place
}

// A profile is what distinguishes one store and its driver. The caller of extend, remove, timeLeft and restartExpiries must hold
// ensemble.mu.
type profile interface {
	// wrapStore and wrapSession add the driver's optional interfaces.
	wrapStore(linkedStore) driver.Store
	wrapSession(*linkedSession) driver.Session
	// present returns a stored entry as the driver reports it.
	present(driver.Entry) driver.Entry

	// extend and remove apply the requests of a driver.Detacher.
	extend(current driver.Entry, x extension) error
	remove(driver.Entry) error
	// timeLeft returns how long a driver.Reaper must spare a detachable entry.
	timeLeft(driver.Entry, witness) time.Duration
	// restartExpiries does to detached holds what a leader election does.
	restartExpiries()
}

func newEnsemble(s Scenario) *ensemble {
	e := &ensemble{server: memory.NewServer(), sessions: map[string]driver.Session{}, aliases: map[string]string{}}
	e.store = must(memory.NewStore(e.server, &memory.Options{TTL: forever})).(memoryStore)
	e.admin = must(e.store.Connect(context.Background())).(memorySession)
	switch s.store {
	case etcd:
		e.profile = newEtcdProfile(e)
	case zooKeeper:
		e.profile = &zkProfile{ensemble: e}
	default:
		e.profile = bareProfile{e}
	}
	return e
}

// must returns the result of a call to package memory that cannot fail.
func must[T any](result T, err error) T {
	if err != nil {
		panic(err)
	}
	return result
}

func (e *ensemble) open(l *link, o recipes.LeaseOptions) (*recipes.Client, error) {
	return recipes.NewClient(e.wrapStore(linkedStore{e, l, o}), &o.Client)
}

func (*ensemble) openLeases(*link, recipes.LeaseOptions) (*recipes.LeaseClient, error) {
	return nil, errors.ErrUnsupported
}

func (e *ensemble) expire(session string) error {
	e.server.Expire(session)
	return nil
}

func (e *ensemble) stepClock(step time.Duration) { e.clock.step(step) }

// close also ends the sessions of notices whose senders were killed. Closing cannot fail.
func (e *ensemble) close() {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, session := range e.sessions {
		_ = session.Close(context.Background())
	}
	_ = e.admin.Close(context.Background())
}

func (e *ensemble) connect(ttl time.Duration) memorySession {
	session := must(e.store.ConnectFor(context.Background(), ttl))
	e.mu.Lock()
	defer e.mu.Unlock()
	e.sessions[session.ID()] = session
	return session.(memorySession)
}

// electLeader aborts all waits, and restarts every session with its full TTL.
func (e *ensemble) electLeader() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.elected = time.Now()
	e.server.Restart()
	maps.DeleteFunc(e.sessions, func(_ string, s driver.Session) bool { return s.Renew(context.Background()) != nil })
	e.restartExpiries()
}

// sinceElection returns the time since the last election, which is very long if there has been none.
func (e *ensemble) sinceElection() time.Duration {
	e.mu.Lock()
	defer e.mu.Unlock()
	return time.Since(e.elected)
}

func (e *ensemble) list(scope driver.Scope) []driver.Entry {
	entries := must(e.store.List(context.Background(), scope))
	for i := range entries {
		entries[i] = e.present(entries[i])
	}
	return entries
}

func (e *ensemble) locks() []driver.Entry {
	return e.list(driver.Scope{Space: driver.SpaceLock, Prefix: true})
}

func (e *ensemble) waiters() []driver.Entry {
	return append(e.locks(), e.list(driver.Scope{Space: driver.SpaceWait, Prefix: true})...)
}

// withCurrent calls f with the current state of an entry, and holds e.mu meanwhile. It returns driver.ErrGone if there is none.
func (e *ensemble) withCurrent(entry driver.Entry, f func(current driver.Entry) error) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	current, err := e.admin.Read(context.Background(), entry.Queue, cmp.Or(e.aliases[entry.ID], entry.ID))
	if err != nil {
		return err
	}
	return f(current)
}

// ifUnchanged is like withCurrent, but returns driver.ErrConflict if the entry has another version.
func (e *ensemble) ifUnchanged(entry driver.Entry, f func(current driver.Entry) error) error {
	return e.withCurrent(entry, func(current driver.Entry) error {
		if current.Version != entry.Version {
			return driver.ErrConflict
		}
		return f(current)
	})
}

// checkIdle returns the result that detach.Finder.RemoveIdle has if it must not remove current, or nil.
func (e *ensemble) checkIdle(want, current driver.Entry) error {
	switch inbox := (driver.Scope{Space: driver.SpaceInbox, Name: e.present(current).Session}); {
	case want.Revision != 0 && want.Revision != current.Revision:
		return driver.ErrGone
	case want.Version != 0 && want.Version != current.Version, len(e.list(inbox)) > 0:
		return driver.ErrConflict
	}
	return nil
}

// leftovers omits the entries that the next client would reap, and the notices of breaks, which expire only after an hour.
func (e *ensemble) leftovers(sessions bool) (left []string, err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	entries := e.list(driver.Scope{Prefix: true})
	notices := 0 // each can have a session
	for _, entry := range entries {
		switch {
		case entry.Queue.Space == driver.SpaceInbox && bytes.Contains(entry.Value, []byte(`"kind":"break"`)):
			notices++
		case !isDetachable(entry) || e.timeLeft(entry, witness{now: time.Now()}) > 0:
			left = appendLeftover(left, entry.Queue, entry.Value)
		}
	}
	records := e.list(driver.Scope{Space: driver.SpaceRecord, Prefix: true})
	if sessions && len(e.server.Left("")) > len(entries)+len(records)+notices+1 { // 1 is e.admin
		left = append(left, "a session")
	}
	return left, nil
}
