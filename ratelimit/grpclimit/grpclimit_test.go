package grpclimit_test

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/ratelimit/grpclimit"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// The application's service has the health service's methods under a similar name, which must
// not make it exempt.
const (
	appService = "grpc.health.v1.HealthRecords"
	appUnary   = "/" + appService + "/Check"
	appStream  = "/" + appService + "/Watch"
)

// burstOfTwo lists the results of consecutive calls that share a new budget.
var burstOfTwo = []codes.Code{codes.OK, codes.OK, codes.ResourceExhausted}

func newLimiter(t *testing.T) (*ratelimit.Limiter, *memory.Link) {
	link := &memory.Link{}
	client, err := memory.Open(memory.NewServer(), &memory.Options{Link: link})
	require.NoError(t, err)
	l, err := ratelimit.New(client, "api", &ratelimit.Options{
		Config: ratelimit.Config{Rate: ratelimit.Rate{Tokens: 1, Per: time.Hour}, Burst: 2}, Timeout: time.Minute,
	})
	require.NoError(t, err)
	t.Cleanup(func() {
		link.Resume()
		require.NoError(t, l.Close(context.Background()))
		require.NoError(t, client.Close())
	})
	return l, link
}

// A caller is a client of a real server that has the health service and the application's service.
type caller struct {
	t    *testing.T
	conn *grpc.ClientConn
}

func serve(t *testing.T, unary grpc.UnaryServerInterceptor, stream grpc.StreamServerInterceptor) caller {
	server := grpc.NewServer(grpc.UnaryInterceptor(unary), grpc.StreamInterceptor(stream))
	checks := health.NewServer()
	healthpb.RegisterHealthServer(server, checks)
	server.RegisterService(&grpc.ServiceDesc{
		ServiceName: appService,
		Streams:     healthpb.Health_ServiceDesc.Streams,
		Methods:     []grpc.MethodDesc{{MethodName: "Check", Handler: handleAppUnary}},
		HandlerType: (*healthpb.HealthServer)(nil),
	}, checks)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	done := make(chan error, 1)
	go func() { done <- server.Serve(listener) }()
	conn, err := grpc.NewClient(listener.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(t, err)
	t.Cleanup(func() {
		require.NoError(t, conn.Close())
		server.Stop()
		require.NoError(t, <-done)
	})
	return caller{t, conn}
}

// handleAppUnary replaces the generated handler, which hardcodes the health service's method name.
func handleAppUnary(_ any, ctx context.Context, _ func(any) error, intercept grpc.UnaryServerInterceptor) (any, error) { //nolint:revive // gRPC's signature
	return intercept(ctx, nil, &grpc.UnaryServerInfo{FullMethod: appUnary}, func(context.Context, any) (any, error) {
		return &healthpb.HealthCheckResponse{}, nil
	})
}

func serveWith(t *testing.T, l *ratelimit.Limiter, opts *grpclimit.Options) caller {
	limit, err := grpclimit.New(l, opts)
	require.NoError(t, err)
	return serve(t, limit.Unary(), limit.Stream())
}

// expect calls a method and checks the status and the trailer.
func (c caller) expect(method string, want codes.Code) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), 20*time.Second)
	defer cancel()
	var trailer metadata.MD
	var err error
	switch method {
	case appStream, healthpb.Health_Watch_FullMethodName:
		var stream grpc.ClientStream
		stream, err = c.conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, method)
		require.NoError(c.t, err)
		_ = stream.SendMsg(&healthpb.HealthCheckRequest{}) // RecvMsg returns the status
		require.NoError(c.t, stream.CloseSend())
		if err = stream.RecvMsg(&healthpb.HealthCheckResponse{}); err != nil {
			trailer = stream.Trailer()
		}
	case healthpb.Health_List_FullMethodName:
		_, err = healthpb.NewHealthClient(c.conn).List(ctx, &healthpb.HealthListRequest{}, grpc.Trailer(&trailer))
	default:
		err = c.conn.Invoke(ctx, method, &healthpb.HealthCheckRequest{}, &healthpb.HealthCheckResponse{}, grpc.Trailer(&trailer))
	}
	require.Equal(c.t, want, status.Code(err), "%s: %v", method, err)
	if want != codes.ResourceExhausted {
		require.Empty(c.t, trailer.Get("retry-after"))
		return
	}
	require.Len(c.t, trailer.Get("retry-after"), 1)
	require.Regexp(c.t, `^\d+$`, trailer.Get("retry-after")[0])
}

// probe calls every method of the health service.
func (c caller) probe(want codes.Code) {
	c.t.Helper()
	c.expect(healthpb.Health_Check_FullMethodName, want)
	c.expect(healthpb.Health_List_FullMethodName, want)
	c.expect(healthpb.Health_Watch_FullMethodName, want)
}

func TestEachMethodHasItsOwnBudget(t *testing.T) {
	t.Parallel()
	l, _ := newLimiter(t)
	byMethod := func(_ context.Context, method string) string { return method }
	c := serve(t, grpclimit.Unary(l, byMethod), grpclimit.Stream(l, byMethod))
	for _, want := range burstOfTwo {
		c.expect(appUnary, want)
		c.expect(appStream, want)
	}
	require.NoError(t, l.Close(t.Context()))
	c.expect(appUnary, codes.Unavailable)
	c.expect(appStream, codes.Unavailable)
}

// TestHealthChecksAreExempt probes while the store is unreachable, while tokens remain, after they
// are spent, and after the limiter is closed.
func TestHealthChecksAreExempt(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(*testing.T, *ratelimit.Limiter) caller{
		"Unary and Stream": func(t *testing.T, l *ratelimit.Limiter) caller {
			return serve(t, grpclimit.Unary(l, nil), grpclimit.Stream(l, nil))
		},
		"New": func(t *testing.T, l *ratelimit.Limiter) caller { return serveWith(t, l, nil) },
		"New with Exempt": func(t *testing.T, l *ratelimit.Limiter) caller {
			return serveWith(t, l, &grpclimit.Options{Exempt: func(context.Context, string) bool { return false }})
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l, link := newLimiter(t)
			c := start(t, l)
			link.StallBoth()
			c.probe(codes.OK)
			link.Resume()
			for _, want := range burstOfTwo {
				c.probe(codes.OK)
				c.expect(appUnary, want)
			}
			require.NoError(t, l.Close(t.Context()))
			c.probe(codes.OK)
		})
	}
}

func TestLimitHealthChecks(t *testing.T) {
	t.Parallel()
	l, _ := newLimiter(t)
	c := serveWith(t, l, &grpclimit.Options{LimitHealthChecks: true})
	for _, want := range burstOfTwo {
		c.expect(healthpb.Health_Check_FullMethodName, want)
	}
	c.probe(codes.ResourceExhausted)
}

func TestExempt(t *testing.T) {
	t.Parallel()
	for exempt, limited := range map[string]string{
		appUnary: appStream, appStream: appUnary, healthpb.Health_Check_FullMethodName: healthpb.Health_Watch_FullMethodName,
	} {
		l, link := newLimiter(t)
		c := serveWith(t, l, &grpclimit.Options{
			LimitHealthChecks: true,
			Exempt:            func(_ context.Context, method string) bool { return method == exempt },
			Key: func(_ context.Context, method string) string {
				assert.NotEqual(t, exempt, method, "Key was called for an exempt call")
				return ""
			},
		})
		link.StallBoth()
		c.expect(exempt, codes.OK)
		link.Resume()
		for _, want := range burstOfTwo {
			c.expect(exempt, codes.OK)
			c.expect(limited, want)
		}
		require.NoError(t, l.Close(t.Context()))
		c.expect(exempt, codes.OK)
	}
}

func TestNilLimiter(t *testing.T) {
	t.Parallel()
	_, err := grpclimit.New(nil, nil)
	require.ErrorIs(t, err, recipes.ErrInvalid)
}

func TestOutageIsNotAnExceededLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, link := newLimiter(t)
		link.StallBoth()
		_, err := handleAppUnary(nil, t.Context(), nil, grpclimit.Unary(l, nil))
		require.Equal(t, codes.Unavailable, status.Code(err))
		require.ErrorContains(t, err, "try again after")
	})
}
