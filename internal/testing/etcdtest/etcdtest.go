// Package etcdtest runs etcd servers for tests and benchmarks, and counts their requests. The servers are embedded in
// the test process, unless ProgramEnv selects a binary.
package etcdtest

import (
	"bytes"
	"cmp"
	"context"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/stats"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/lockctl/lockctl/internal/server/etcdserver"
	"github.com/lockctl/lockctl/internal/testing/testserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
)

// startTimeout is long enough for a server to start on a busy machine.
const startTimeout = time.Minute

// A Server is an etcd server for one test.
type Server struct {
	options  etcdserver.Options
	external *external // nil for an embedded server
	server   member    // nil while the server is stopped
	counter  counter
	clients  []*clientv3.Client
}

// A member is a running server: an *etcdserver.Server or an *external.
type member interface {
	Kill()
	IsLeader() bool
	HasClusterVersion() bool
}

// Start runs a server with Options until the test ends.
func Start(t testing.TB) *Server {
	return StartWith(t, Options())
}

// Options returns the default options for test servers. They allow leases as short as 1 s.
func Options() etcdserver.Options {
	return etcdserver.Options{NoSync: true, Tick: 50 * time.Millisecond}
}

// StartWith is like Start with the given options. It always uses a temporary data directory.
func StartWith(t testing.TB, o etcdserver.Options) *Server {
	t.Helper()
	s := newServer(t, o)
	const attempts = 5 // another process can take the free port first
	for attempt := 1; ; attempt++ {
		err := s.start()
		if err == nil {
			testserver.ReportVersion(t, s.version)
			return s
		}
		if attempt == attempts || o.Listen != "" || !strings.Contains(err.Error(), "address already in use") {
			require.NoError(t, err)
		}
		s.options.Dir = t.TempDir()
	}
}

// newServer prepares a server that is not started yet.
func newServer(t testing.TB, o etcdserver.Options) *Server {
	t.Helper()
	s := &Server{options: o}
	s.options.Dir = t.TempDir()
	s.options.GRPC = append(slices.Clone(o.GRPC), grpc.StatsHandler(&s.counter))
	if program := testserver.Selected(t, ProgramEnv); program != "" {
		s.external = newExternal(t, program, &s.options)
	}
	t.Cleanup(func() {
		for _, c := range s.clients {
			_ = c.Close() // the test may have closed it
		}
		s.Stop()
		http.DefaultClient.CloseIdleConnections()
	})
	return s
}

func (s *Server) start() error {
	ctx, cancel := context.WithTimeout(context.Background(), startTimeout)
	defer cancel()
	if s.external != nil {
		if err := s.external.start(ctx); err != nil {
			return err
		}
		s.server = s.external
		return nil
	}
	server, err := etcdserver.Start(ctx, s.options)
	if err != nil {
		return err
	}
	s.server = server
	s.options.Listen = server.Addr() // reuse the address after a restart
	return nil
}

// Version returns the version that a server without TLS reports, such as "3.4.23".
func (s *Server) Version(t testing.TB) string {
	t.Helper()
	version, err := s.version()
	require.NoError(t, err)
	return strings.TrimPrefix(version, "etcd ")
}

// version returns the name and version that the server reports, or "" if it uses TLS.
func (s *Server) version() (string, error) {
	if s.options.CertFile != "" {
		return "", nil
	}
	var v versions
	err := get(s.DirectAddr(), "/version", &v)
	return "etcd " + v.Server, err
}

// Start starts a server that was stopped, with the same data and address.
func (s *Server) Start(t testing.TB) {
	t.Helper()
	s.awaitFreePorts(t)
	require.NoError(t, s.start())
}

// awaitFreePorts waits until a stopped server can listen on its client and peer addresses again.
func (s *Server) awaitFreePorts(t testing.TB) {
	t.Helper()
	testwait.Refused(t, s.Addr())
	if peer, ok := s.options.Members[s.options.Name]; ok {
		testwait.Refused(t, peer)
	}
}

// Stop kills the server, if it is running, without notifying its peers, and waits for it to stop.
func (s *Server) Stop() {
	if s.server != nil {
		s.server.Kill()
		s.server = nil
	}
}

// Addr returns the server's client address.
func (s *Server) Addr() string { return s.options.Listen }

// DirectAddr is like Addr, but bypasses the relay of an external server, which forwards only gRPC. Requests to it may
// not be counted.
func (s *Server) DirectAddr() string {
	if s.external != nil && s.options.CertFile == "" {
		return s.external.direct
	}
	return s.Addr()
}

// Restart stops the server and starts it again with the same data and address.
func (s *Server) Restart(t testing.TB) {
	t.Helper()
	s.Stop()
	s.Start(t)
}

// Backup stops the server, copies its data and starts it again. restore restarts the server with that copy.
func (s *Server) Backup(t testing.TB) (restore func()) {
	t.Helper()
	backup := t.TempDir()
	s.Stop()
	require.NoError(t, os.CopyFS(backup, os.DirFS(s.options.Dir)))
	s.Start(t)
	return func() {
		s.Stop()
		require.NoError(t, os.RemoveAll(s.options.Dir))
		require.NoError(t, os.CopyFS(s.options.Dir, os.DirFS(backup)))
		s.Start(t)
	}
}

// Client returns a new client, which is closed when the test ends.
func (s *Server) Client(t testing.TB) *clientv3.Client {
	t.Helper()
	return s.ClientAt(t, s.Addr())
}

// ClientAt is like Client, but connects to the given addresses, such as a proxy's.
func (s *Server) ClientAt(t testing.TB, addrs ...string) *clientv3.Client {
	t.Helper()
	client, err := clientv3.New(clientv3.Config{
		Endpoints: addrs, DialTimeout: startTimeout, Logger: zap.NewNop(),
	})
	require.NoError(t, err)
	s.clients = append(s.clients, client)
	return client
}

// Counts holds the number of operations that a server has performed.
type Counts struct {
	Proposals int            // applied raft entries
	Calls     map[string]int // requests by method name; each message of a stream counts
	Events    int            // watch responses with events
}

// Calls returns Counts.Calls without sending a request to the server.
func (s *Server) Calls() map[string]int { return s.counter.counts().Calls }

// OldestWatch returns the lowest revision from which a watch has started since the previous call, or 0.
func (s *Server) OldestWatch() (revision int64) {
	s.counter.mu.Lock()
	defer s.counter.mu.Unlock()
	revision, s.counter.oldestWatch = s.counter.oldestWatch, 0
	return revision
}

// Counts returns the number of operations that the server has performed so far.
func (s *Server) Counts(t testing.TB) Counts {
	t.Helper()
	testwait.Eventually(t, "the server's own commits", s.server.HasClusterVersion)
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{s.Addr()}, Logger: zap.NewNop()})
	require.NoError(t, err)
	defer client.Close()
	ctx, cancel := context.WithTimeout(context.Background(), startTimeout)
	defer cancel()
	status, err := client.Status(ctx, s.Addr())
	for err == nil && status.RaftAppliedIndex < status.RaftIndex { // the applied index can lag behind replies
		time.Sleep(time.Millisecond)
		status, err = client.Status(ctx, s.Addr())
	}
	require.NoError(t, err)
	counts := s.counter.counts()
	counts.Proposals = int(status.RaftAppliedIndex)
	return counts
}

// counter counts messages as the gRPC server sees them.
type counter struct {
	mu     sync.Mutex
	calls  map[string]int
	events int

	oldestWatch int64
}

func (c *counter) counts() Counts {
	c.mu.Lock()
	defer c.mu.Unlock()
	calls := make(map[string]int, len(c.calls))
	for method, n := range c.calls {
		calls[method] = n
	}
	return Counts{Calls: calls, Events: c.events}
}

// HealthCheck is the method name under which the driver's checks of its member are counted, instead of "Range". Their
// number depends on the machine's load.
const HealthCheck = "HealthCheck"

// LagCheck is the method name under which the read that accompanies a holder's renewal is counted, instead of "Txn".
const LagCheck = "LagCheck"

// countsOneKey reports whether r, which may be nil, only asks if a key exists.
func countsOneKey(r *pb.RangeRequest) bool { return r.GetCountOnly() && len(r.RangeEnd) == 0 }

func isHealthCheck(r *pb.RangeRequest) bool {
	return countsOneKey(r) && r.Limit > 0 && strings.HasSuffix(string(r.Key), "/")
}

func isLagCheck(txn *pb.TxnRequest) bool {
	if len(txn.Success) != 1 {
		return false
	}
	r := txn.Success[0].GetRequestRange()
	return countsOneKey(r) && !r.Serializable && strings.Contains(string(r.Key), "/session/")
}

type methodKey struct{}

// TagRPC implements stats.Handler.
func (c *counter) TagRPC(ctx context.Context, info *stats.RPCTagInfo) context.Context {
	return context.WithValue(ctx, methodKey{}, info.FullMethodName[strings.LastIndexByte(info.FullMethodName, '/')+1:])
}

// HandleRPC implements stats.Handler.
func (c *counter) HandleRPC(ctx context.Context, s stats.RPCStats) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch s := s.(type) {
	case *stats.InPayload:
		if c.calls == nil {
			c.calls = map[string]int{}
		}
		method, _ := ctx.Value(methodKey{}).(string)
		if request, ok := s.Payload.(*pb.WatchRequest); ok {
			switch create := request.GetCreateRequest(); {
			case create.GetStartRevision() > 0:
				c.oldestWatch = min(cmp.Or(c.oldestWatch, create.StartRevision), create.StartRevision)
			case create != nil && bytes.Equal(create.Key, create.RangeEnd): // precedes the first progress request
				method = "WatchProgress"
			case request.GetCancelRequest() != nil:
				method = "WatchCancel"
			case request.GetProgressRequest() != nil:
				method = "WatchProgress"
			}
		}
		if request, ok := s.Payload.(*pb.RangeRequest); ok && isHealthCheck(request) {
			method = HealthCheck
		}
		if request, ok := s.Payload.(*pb.TxnRequest); ok && isLagCheck(request) {
			method = LagCheck
		}
		c.calls[method]++
	case *stats.OutPayload:
		if response, ok := s.Payload.(*pb.WatchResponse); ok && len(response.Events) > 0 {
			c.events++
		}
	}
}

// TagConn implements stats.Handler.
func (c *counter) TagConn(ctx context.Context, _ *stats.ConnTagInfo) context.Context { return ctx }

// HandleConn implements stats.Handler.
func (c *counter) HandleConn(context.Context, stats.ConnStats) {}
