package etcd

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/lockctl/lockctl/internal/connect/backendurl"
	"github.com/lockctl/lockctl/internal/connect/reach"
)

// Bounds on connection attempts and the delay between them. gRPC's defaults, a delay of up to 2 min and 20 s per attempt, are
// longer than a session lasts.
const (
	minReconnectDelay = 100 * time.Millisecond
	maxReconnectDelay = time.Second
	dialTimeout       = 3 * time.Second
)

// readRetryDelay is how long the client library waits before it retries a read that a member rejected. The default of
// 25 ms puts too much load on members that have no leader.
const readRetryDelay = 200 * time.Millisecond

// flowControlWindow is the HTTP/2 window size in bytes, and the largest that gRPC would choose by itself. Automatic
// sizing sends a ping after each reply, which adds about 10% to the latency of a lock.
const flowControlWindow = 16 << 20

// dial creates the etcd client, unless an earlier attempt has done so, and logs in.
func (s *store) dial(ctx context.Context, servers []string, o Options) error {
	if s.client == nil {
		if err := s.createClient(servers, o); err != nil {
			return err
		}
	}
	if o.User == "" {
		return nil
	}
	err := s.retryFrom(ctx, s.requestTimeout, func(ctx context.Context) error { // password hashing is slow
		_, err := s.client.Authenticate(ctx, o.User, o.Password)
		return err
	})
	disabled := errors.Is(err, rpctypes.ErrAuthNotEnabled) // clients need their credentials before an operator can enable it
	if err != nil && !disabled {
		return err
	}
	check, cancel := context.WithTimeout(ctx, 2*s.health.stallAfter())
	defer cancel()
	switch {
	case !disabled && s.checkProxy(check):
		return errProxyWithPassword
	case disabled && o.Warn != nil:
		o.Warn(`etcd has authentication disabled, so any client can modify every lock: the password has no effect until you run "etcdctl auth enable"`)
	}
	return nil
}

// createClient creates the etcd client that the store owns, without waiting for a connection.
func (s *store) createClient(servers []string, o Options) error {
	auth := &authenticator{store: s, user: o.User, password: o.password}
	options := []grpc.DialOption{
		grpc.WithChainUnaryInterceptor(retryOnLearner, s.recordError, auth.intercept), grpc.WithPerRPCCredentials(auth),
		grpc.WithChainStreamInterceptor(s.preventResume),
		grpc.WithStaticStreamWindowSize(flowControlWindow), grpc.WithStaticConnWindowSize(flowControlWindow),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: minReconnectDelay, Multiplier: 1.6, Jitter: 0.2, MaxDelay: maxReconnectDelay},
			MinConnectTimeout: dialTimeout,
		}),
	}
	creds, probeCreds := insecure.NewCredentials(), insecure.NewCredentials()
	if o.tls != nil {
		creds = newTLSCredentials(o.tls.Config, func(err error) { s.tlsAlert.Store(&err) })
		probeCreds = newTLSCredentials(o.tls.Config, func(error) {})
	}
	if len(servers) > 1 {
		options = append(options, grpc.WithDisableServiceConfig()) // selects gRPC's default policy, pick_first
	}
	conn := newConnection(endpoints(servers))
	conn.probeCredentials, conn.auth = probeCreds, auth
	options = append(options, grpc.WithTransportCredentials(&trackingCredentials{creds, conn}))
	client, err := clientv3.New(clientv3.Config{
		Endpoints:            conn.servers,
		BackoffWaitBetween:   readRetryDelay,
		DialKeepAliveTime:    cmp.Or(o.pingInterval, pingInterval),
		DialKeepAliveTimeout: pingTimeout,
		DialOptions:          options,
		TLS:                  o.tls.Config(),
		Username:             o.User,
		Password:             o.Password,
		Logger:               zap.NewNop(),
	})
	if err != nil {
		return classifyError(err)
	}
	s.client, s.conn, conn.setEndpoints = client, conn, client.SetEndpoints
	auth.started.Store(true)
	return nil
}

// endpoints returns the client library's names for a URL's servers.
func endpoints(servers []string) []string {
	if backendurl.Network(servers[0]) == "unix" {
		return []string{"unix://" + servers[0]}
	}
	return servers
}

// recordError is a gRPC interceptor that saves the latest request error. Once the context is done, the client library
// returns the context's error instead, which hides why the connection failed.
func (s *store) recordError(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	err := invoke(ctx, method, req, reply, conn, opts...)
	if err != nil && !isHealthCheck(ctx) {
		s.lastError.Store(&err)
		s.health.observeError(err)
	}
	return err
}

// lastRequestError returns the error that recordError saved, or nil.
func (s *store) lastRequestError() error {
	if err := s.lastError.Load(); err != nil {
		return rpctypes.Error(*err)
	}
	return nil
}

// explainConnectError adds advice to an authentication error, and replaces a timeout with the reason for the connection
// failure if that is known.
func (s *store) explainConnectError(err error) error {
	if errors.Is(err, rpctypes.ErrUserEmpty) {
		return reach.Denied(err, err.Error()+": add a user to the URL, and "+backendurl.PasswordHint)
	}
	if errors.Is(err, rpctypes.ErrPermissionDenied) {
		return reach.Denied(err, err.Error()+"; check the root in the URL and the user's role")
	}
	// The last attempt may also have failed because the client left an unusable member.
	leftMember := err != nil && grpcCode(err) == codes.Unavailable && s.conn.summary() != ""
	if reason := s.connectFailureReason(); reason != "" && (leftMember || errors.Is(err, context.DeadlineExceeded)) {
		return &reach.Error{Text: reason, Kind: context.DeadlineExceeded, Cause: errors.Join(err, s.tlsError())}
	}
	return err
}

// tlsError returns the error from the latest TLS handshake, or nil.
func (s *store) tlsError() error {
	if alert := s.tlsAlert.Load(); alert != nil {
		return *alert
	}
	return nil
}

// connectFailureReason returns why the members that the client reached were unusable, or else why the latest connection
// attempt failed. It returns "" if that is unknown.
func (s *store) connectFailureReason() string {
	if summary := s.conn.summary(); summary != "" {
		return summary
	}
	if alert := s.tlsError(); alert != nil {
		return alert.Error()
	}
	err := s.lastRequestError()
	if err == nil {
		return ""
	}
	// The gRPC library wraps the reason twice.
	_, reason, _ := strings.Cut(status.Convert(err).Message(), "latest balancer error: ")
	if inner, found := strings.CutPrefix(reason, "connection error: desc = "); found {
		reason = strings.ReplaceAll(strings.Trim(inner, `"`), `\"`, `"`)
	}
	return strings.TrimPrefix(reason, "transport: ")
}
