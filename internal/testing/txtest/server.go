package txtest

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/faultlink"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/recipetest"
)

// A Database is a running server and its driver. A namespace is a short identifier of lowercase letters and digits, which
// can serve as a table name or key prefix. The functions fail the test on any error.
type Database struct {
	// Addr is the server's address, for links and proxies.
	Addr string
	// Create prepares a namespace. It is called once for each. It may be nil.
	Create func(t testing.TB, namespace string)
	// Backend returns a backend as the driver's Dial would create it, and sends no requests. It connects through
	// link, which is nil for a direct connection.
	Backend func(t testing.TB, namespace string, link recipetest.Link) txstore.Backend
	// Link returns a new link. If it is nil, links are of type TCPLink.
	Link func(t testing.TB) recipetest.Link
	// Restart restarts the server with its data.
	Restart func(t testing.TB)
	// Guard, if not nil, calls the driver's Guard for each hold in one transaction. If they all succeed, it returns a
	// function that commits. Otherwise it rolls back, and returns the error.
	Guard func(t testing.TB, namespace string, holds ...*recipes.Hold) (commit func(), err error)
	// GuardBlocksWrites means that a guarded transaction blocks every other write to the database.
	GuardBlocksWrites bool
	// TwoCommitsPerExchange means that the database acknowledges items before it takes the next ones, and ignores Take.Until.
	TwoCommitsPerExchange bool
	// InProcess means that the database does no I/O. Each test then gets its own, and runs in simulated time.
	InProcess bool
}

// A TCPLink implements recipetest.Link with a proxy.
type TCPLink struct{ *faultlink.Link }

// StallRequests implements recipetest.Link.
func (l TCPLink) StallRequests() { l.Stall(faultlink.Requests) }

// StallReplies implements recipetest.Link.
func (l TCPLink) StallReplies() { l.Stall(faultlink.Replies) }

// StallBoth implements recipetest.Link.
func (l TCPLink) StallBoth() { l.Stall(faultlink.Both) }

// AddrOf returns the address at which a client reaches the server through link, which is nil or a TCPLink.
func AddrOf(server string, link recipetest.Link) string {
	if link == nil {
		return server
	}
	return link.(TCPLink).Addr()
}

// A Server implements recipetest.Server. It counts the operations of its clients, rather than asking the database.
type Server struct {
	Database

	mu       sync.Mutex
	created  map[string]*sync.Once // by namespace
	sessions map[string]string     // the namespace of each session
	cost     recipetest.Cost
}

// NewServer returns the recipetest.Server for d.
func NewServer(d Database) *Server {
	return &Server{Database: d, created: map[string]*sync.Once{}, sessions: map[string]string{}}
}

// Simulated implements simtime.Server.
func (s *Server) Simulated() bool { return s.InProcess }

// namespace returns the namespace for a root, and creates it if necessary.
func (s *Server) namespace(t testing.TB, root string) string {
	t.Helper()
	sum := sha256.Sum256([]byte(root))
	name := fmt.Sprintf("t%x", sum[:8])
	s.mu.Lock()
	if s.created[name] == nil {
		s.created[name] = &sync.Once{}
	}
	once := s.created[name]
	s.mu.Unlock()
	if s.Create != nil {
		once.Do(func() { s.Create(t, name) })
	}
	return name
}

// Open implements recipetest.Server.
func (s *Server) Open(t testing.TB, o recipetest.Options) *recipes.Client {
	t.Helper()
	return s.OpenWith(t, o, func(*txstore.Backend, *recipes.LeaseOptions) {})
}

// OpenWith is like Open, but lets change modify the backend and the options.
func (s *Server) OpenWith(t testing.TB, o recipetest.Options, change func(*txstore.Backend, *recipes.LeaseOptions)) *recipes.Client {
	t.Helper()
	namespace := s.namespace(t, o.Root)
	backend := s.Backend(t, namespace, o.Link)
	backend.Ops = sessionRecorder{intercepted{backend.Ops, s.count}, s, namespace}
	options := &recipes.LeaseOptions{TTL: cmp.Or(o.TTL, quiet.SessionTTL(t, 0))}
	options.Client = recipes.ClientOptions{Owner: recipes.Owner{Label: o.Label}, Trace: o.Trace}
	options.Client.ConnectTimeout, options.Client.CloseTimeout = quiet.Timeout, quiet.Timeout
	if tier.IsRealTime(t) {
		options.Client.ConnectTimeout = 15 * time.Second // also limits each request
	}
	change(&backend, options)
	c, err := txstore.NewClient(backend, options)
	require.NoError(t, err)
	return c
}

// A sessionRecorder remembers the namespace of each session.
type sessionRecorder struct {
	intercepted
	server    *Server
	namespace string
}

func (r sessionRecorder) OpenSession(ctx context.Context, session string, ttl time.Duration) error {
	r.server.mu.Lock()
	r.server.sessions[session] = r.namespace
	r.server.mu.Unlock()
	return r.intercepted.OpenSession(ctx, session, ttl)
}

func (s *Server) namespaceOf(session string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.sessions[session]
}

// count is the Interceptor that maintains s.cost.
func (s *Server) count(ctx context.Context, op string, write bool, send func(context.Context) (any, error)) (any, error) {
	reply, err := send(ctx)
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case op == "Prune": // at random, and rare
	case op == "ReadInbox": // after a notice, or all the time on a store that declares that
	case op == "Renew":
		s.cost.Renewals++
	case op == "Probe", op == "Changes", op == "PeekItems":
		s.cost.Polls++
	case write && err == nil:
		s.cost.Commits++
	default:
		s.cost.Reads++
	}
	return reply, err
}

// Cost implements recipetest.Server.
func (s *Server) Cost(testing.TB) recipetest.Cost {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.cost
}

// Link implements recipetest.Server.
func (s *Server) Link(t testing.TB) recipetest.Link {
	t.Helper()
	if s.Database.Link != nil {
		return s.Database.Link(t)
	}
	link, err := faultlink.New(s.Addr)
	require.NoError(t, err)
	t.Cleanup(link.Close)
	return TCPLink{link}
}

// withBackend calls f with a direct connection.
func (s *Server) withBackend(t testing.TB, namespace string, f func(ctx context.Context, b txstore.Backend)) {
	t.Helper()
	backend := s.Backend(t, namespace, nil)
	defer func() { require.NoError(t, backend.Leaser.Close()) }()
	ctx, cancel := context.WithTimeout(context.Background(), testwait.Timeout)
	defer cancel()
	f(ctx, backend)
}

// Expire implements recipetest.Server.
func (s *Server) Expire(t testing.TB, session string) {
	t.Helper()
	s.withBackend(t, s.namespaceOf(session), func(ctx context.Context, b txstore.Backend) {
		for done := false; !done; {
			var err error
			_, done, err = b.Ops.EndSession(ctx, session, false)
			require.NoError(t, err)
		}
	})
}

// Restart implements recipetest.Server.
func (s *Server) Restart(t testing.TB) { s.Database.Restart(t) }

// Foreign implements recipetest.Server. Other programs share only the leases, which TestBridge covers.
func (s *Server) Foreign(testing.TB, string, string) {}

// Reap implements recipetest.Server. An empty queue leaves only a released lease, which the lease suites prune.
func (s *Server) Reap(testing.TB, string, string) {}

// Remove implements recipetest.Server.
func (s *Server) Remove(t testing.TB, root, name string) {
	t.Helper()
	s.withBackend(t, s.namespace(t, root), func(ctx context.Context, b txstore.Backend) {
		snapshot, err := b.Ops.Read(ctx, driver.Scope{Space: driver.SpaceLock, Name: name})
		require.NoError(t, err)
		require.NotEmpty(t, snapshot.Rows)
		require.NoError(t, b.Ops.Leave(ctx, "", snapshot.Rows[0].Key))
	})
}

// Left implements recipetest.Server.
func (s *Server) Left(t testing.TB, root string) []string {
	t.Helper()
	return s.leftovers(t, root, true)
}

// leftovers lists the entries and leases under a root, and optionally whether there are sessions.
func (s *Server) leftovers(t testing.TB, root string, sessions bool) (left []string) {
	t.Helper()
	s.withBackend(t, s.namespace(t, root), func(ctx context.Context, b txstore.Backend) {
		snapshot, err := b.Ops.Read(ctx, driver.Scope{Prefix: true})
		require.NoError(t, err)
		for _, row := range snapshot.Rows {
			if row.Session != "" {
				left = append(left, fmt.Sprintf("entry %s of %s %q", row.ID, row.Queue.Space, row.Queue.Name))
			}
		}
		if sessions && (snapshot.Next > 0 || len(snapshot.Expired) > 0) {
			left = append(left, "a session")
		}
		leases, err := b.Leaser.List(ctx, driver.Scope{Prefix: true})
		require.NoError(t, err)
		for _, lease := range leases {
			left = append(left, fmt.Sprintf("lease %s of %q", lease.ID, lease.Name))
		}
	})
	return left
}

// A guardingServer is a Server that implements recipetest.Guarder.
type guardingServer struct{ *Server }

func (s guardingServer) GuardedWrite(t testing.TB, _ string, holds ...*recipes.Hold) bool {
	t.Helper()
	commit, err := s.Guard(t, s.namespaceOf(holds[0].SessionID()), holds...)
	if err != nil {
		require.ErrorIs(t, err, recipes.ErrLost)
		return false
	}
	commit()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cost.Commits++
	return true
}
