// Package etcdserver runs an embedded etcd member for development, tests and benchmarks. By default, it listens
// only on the loopback interface.
package etcdserver

import (
	"context"
	"crypto/fips140"
	"errors"
	"fmt"
	"net/url"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/version"
	"go.etcd.io/etcd/server/v3/embed"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"google.golang.org/grpc"

	"github.com/lockctl/lockctl/internal/server/freeport"
)

const minBcryptCost = 4 // bcrypt.MinCost

// Options configure a Server.
type Options struct {
	// Dir is the data directory. It is required.
	Dir string
	// Listen is the client address. Defaults to a free port on 127.0.0.1.
	Listen string
	// LogFile receives the server's warnings and errors. By default, they are discarded.
	LogFile string
	// Tick is the heartbeat interval. The minimum lease TTL is about 15 ticks. Defaults to 100 ms.
	Tick time.Duration
	// Name is this member's key in Members. Defaults to "lockctl".
	Name string
	// Members maps the name of each member of a new cluster, including this one, to its peer address.
	// Defaults to a single member on a free port on 127.0.0.1.
	Members map[string]string
	// ListenPeer is the address to listen on for peers, if it differs from the address advertised in Members.
	ListenPeer string
	// CertFile and KeyFile contain the certificate that the server presents to clients. By default, TLS is disabled.
	CertFile, KeyFile string
	// ClientCAFile contains the CA that verifies client certificates. By default, clients need no certificate.
	ClientCAFile string
	// TokenTTL is the time after which an unused authentication token expires, in whole seconds.
	// Defaults to 5 minutes.
	TokenTTL time.Duration
	// Quota is the database size in bytes above which etcd rejects writes. Defaults to 2 GB.
	Quota int64
	// Retention is the minimum time for which old revisions are retained, so that watches can catch up. If it is set,
	// revisions from earlier runs are compacted at startup. By default, all revisions are retained.
	Retention time.Duration
	// NoSync disables fsync and minimizes the cost of password hashing. It is for tests that need neither
	// durability nor security.
	NoSync bool
	// GRPC contains additional options for the gRPC server.
	GRPC []grpc.ServerOption
}

// A Server is a running etcd member.
type Server struct {
	etcd    *embed.Etcd
	addr    string
	grpc    atomic.Pointer[grpc.Server]
	clients *trackingListener // nil only if Start fails
}

// Start starts a server and waits until it is ready or ctx is canceled. A member of a cluster becomes ready
// once a majority of the members have started.
func Start(ctx context.Context, o Options) (*Server, error) {
	if o.Dir == "" {
		return nil, errors.New("etcd server: a data directory is required")
	}
	o, err := o.withDefaults()
	if err != nil {
		return nil, fmt.Errorf("etcd server: %w", err)
	}
	config, err := o.config()
	if err != nil {
		return nil, fmt.Errorf("etcd server: %w", err)
	}
	s, tracking := &Server{addr: o.Listen}, make(chan struct{})
	config.ServiceRegister = func(server *grpc.Server) { // etcd calls this on another goroutine, before it accepts clients
		s.grpc.Store(server)
		<-tracking
	}
	fips140.WithoutEnforcement(func() { s.etcd, err = embed.StartEtcd(config) }) // etcd derives its IDs with SHA-1
	if err != nil {
		return nil, fmt.Errorf("etcd server on %s: %w", o.Listen, err)
	}
	s.clients, err = trackConnections(s.etcd.Clients[0])
	close(tracking)
	if err == nil {
		err = s.awaitReady(ctx)
	}
	if err == nil && o.Retention != 0 {
		err = s.compactAtStartup(ctx)
	}
	if err != nil {
		s.Kill() // Close would wait for the server to become ready
		return nil, fmt.Errorf("etcd server on %s: %w", o.Listen, err)
	}
	return s, nil
}

func (s *Server) awaitReady(ctx context.Context) error {
	select {
	case <-s.etcd.Server.ReadyNotify():
		return nil
	case err := <-s.etcd.Err():
		return err
	case <-s.etcd.Server.StopNotify():
		return errors.New("stopped during startup")
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (o Options) withDefaults() (Options, error) {
	var err error
	if o.Name == "" {
		o.Name = "lockctl"
	}
	if o.Listen == "" {
		o.Listen, err = FreeAddr()
		if err != nil {
			return o, err
		}
	}
	if o.Members == nil {
		addr, err := FreeAddr()
		if err != nil {
			return o, err
		}
		o.Members = map[string]string{o.Name: addr}
	}
	if o.Members[o.Name] == "" {
		return o, fmt.Errorf("%q is not a member of the cluster", o.Name)
	}
	return o, nil
}

func (o Options) config() (*embed.Config, error) {
	config := embed.NewConfig()
	config.Dir = o.Dir
	config.Name = o.Name
	scheme := "http"
	if o.CertFile != "" {
		scheme = "https"
	}
	clients := []url.URL{{Scheme: scheme, Host: o.Listen}}
	peers := []url.URL{{Scheme: "http", Host: o.Members[o.Name]}}
	config.ListenClientUrls, config.AdvertiseClientUrls = clients, clients
	config.ListenPeerUrls, config.AdvertisePeerUrls = peers, peers
	o.blockBrowserAccess(config, clients[0])
	if o.ListenPeer != "" {
		config.ListenPeerUrls = []url.URL{{Scheme: "http", Host: o.ListenPeer}}
	}
	var members []string
	for name, addr := range o.Members {
		members = append(members, name+"=http://"+addr)
	}
	config.InitialCluster = strings.Join(members, ",")
	config.ClientTLSInfo.CertFile, config.ClientTLSInfo.KeyFile = o.CertFile, o.KeyFile
	config.ClientTLSInfo.TrustedCAFile, config.ClientTLSInfo.ClientCertAuth = o.ClientCAFile, o.ClientCAFile != ""
	if o.TokenTTL > 0 {
		config.AuthTokenTTL = uint(o.TokenTTL / time.Second)
	}
	config.QuotaBackendBytes = o.Quota
	if o.Retention > 0 {
		config.AutoCompactionMode, config.AutoCompactionRetention = embed.CompactorModePeriodic, o.Retention.String()
		config.CompactionBatchLimit = compactionBatchLimit
	}
	if o.NoSync {
		config.UnsafeNoFsync = true
		config.BcryptCost = minBcryptCost
	}
	config.GRPCAdditionalServerOptions = o.GRPC
	config.GRPCKeepAliveMinTime = time.Second
	if o.Tick > 0 {
		config.TickMs = uint(o.Tick.Milliseconds())
		config.ElectionMs = 10 * config.TickMs
	}
	logger := zap.NewNop()
	if o.LogFile != "" {
		logging := zap.NewProductionConfig()
		logging.Level = zap.NewAtomicLevelAt(zapcore.WarnLevel)
		file, err := filepath.Abs(o.LogFile) // zap would parse a relative path as a URL
		if err != nil {
			return nil, err
		}
		logging.OutputPaths, logging.ErrorOutputPaths = []string{file}, []string{file}
		if logger, err = logging.Build(); err != nil {
			return nil, err
		}
	}
	config.ZapLoggerBuilder = embed.NewZapLoggerBuilder(logger)
	return config, nil
}

// blockBrowserAccess disables etcd's HTTP gateway, through which any web page in a local browser could read and
// write keys. The remaining HTTP endpoints, such as /metrics, reject requests for other host names, which prevents
// DNS rebinding.
func (o Options) blockBrowserAccess(config *embed.Config, self url.URL) {
	config.EnableGRPCGateway = false
	config.CORS = map[string]struct{}{self.String(): {}} // an empty map would allow every origin
	config.HostWhitelist = map[string]struct{}{self.Hostname(): {}, "localhost": {}, "127.0.0.1": {}}
}

// HasClusterVersion reports whether the cluster has agreed on its version. That takes a separate commit, which can
// occur several seconds after the server becomes ready. If a member is late, the cluster first commits version 3.0.
func (s *Server) HasClusterVersion() bool {
	v := s.etcd.Server.ClusterVersion()
	return v != nil && v.String() != version.MinClusterVersion
}

// Addr returns the client address as host:port.
func (s *Server) Addr() string { return s.addr }

// Err returns a channel that receives an error if the running server fails.
func (s *Server) Err() <-chan error { return s.etcd.Err() }

// IsLeader reports whether this member believes that it is the cluster's leader.
func (s *Server) IsLeader() bool { return s.etcd.Server.Leader() == s.etcd.Server.MemberID() }

// CutPeer drops all messages between this member and other, in both directions.
func (s *Server) CutPeer(other *Server) {
	s.etcd.Server.CutPeer(other.etcd.Server.MemberID())
	other.etcd.Server.CutPeer(s.etcd.Server.MemberID())
}

// MendPeer undoes CutPeer.
func (s *Server) MendPeer(other *Server) {
	s.etcd.Server.MendPeer(other.etcd.Server.MemberID())
	other.etcd.Server.MendPeer(s.etcd.Server.MemberID())
}

// Close stops the server and waits for it to exit. It disconnects the clients first, because etcd would
// otherwise wait several seconds for their watches to finish, and indefinitely for a silent client. It waits up to a
// second for connections to the peer port.
func (s *Server) Close() {
	if s.clients != nil {
		s.clients.disconnect()
	}
	if server := s.grpc.Load(); server != nil {
		server.Stop()
	}
	s.etcd.Close()
}

// Kill is like Close, but does not transfer leadership to another member.
func (s *Server) Kill() {
	s.etcd.Server.HardStop()
	s.Close()
}

// FreeAddr returns a free address on 127.0.0.1. An unrelated process can still bind it before the caller does.
func FreeAddr() (string, error) { return freeport.Addr() }

// BlockWrites keeps the member from applying writes until unblock is called, as a stuck disk does.
func (s *Server) BlockWrites() (unblock func()) {
	tx := s.etcd.Server.Backend().BatchTx()
	tx.Lock()
	return tx.Unlock
}
