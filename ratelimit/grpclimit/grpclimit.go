// Package grpclimit rate-limits a gRPC server with a limiter that all processes share.
//
//	limit, err := grpclimit.New(limiter, &grpclimit.Options{Key: byTenant})
//	…
//	server := grpc.NewServer(
//		grpc.ChainUnaryInterceptor(limit.Unary()),
//		grpc.ChainStreamInterceptor(limit.Stream()),
//	)
//
// Each unary call and each new stream costs one token. A call over the limit fails with the status code
// ResourceExhausted, and its "retry-after" trailer contains the number of seconds to wait. A call that
// is rejected because the backend is unreachable has the same trailer, but the code Unavailable. If the
// limiter returns an error instead of a decision, the call fails with Unavailable and has no trailer.
//
// Calls to the standard health service, grpc.health.v1.Health, are exempt by default, so that a
// busy server does not fail its liveness probe. See [Options] to change which calls are exempt.
package grpclimit

import (
	"context"
	"math"
	"strconv"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/ratelimit/internal/errlog"
	"github.com/lockctl/lockctl/recipes"
)

// healthService is the prefix of the standard health service's methods: Check, List and Watch.
const healthService = "/grpc.health.v1.Health/"

// A KeyFunc returns the key whose budget a call is charged to. The method has the form
// "/package.Service/Method". The key "" is the limiter's own budget.
type KeyFunc func(ctx context.Context, method string) string

// Options configure the interceptors. A nil *Options selects all defaults. The functions are called
// concurrently, from the goroutines that serve calls.
type Options struct {
	// Key returns the key of a call. By default, all calls share the limiter's own budget.
	Key KeyFunc
	// Exempt reports whether a call bypasses the limiter. The method has the form
	// "/package.Service/Method". An exempt call takes no token and is served even if the limiter is
	// closed or the backend is unreachable. Key is not called for it. Setting Exempt does not remove
	// the exemption for health checks. By default, no other call is exempt.
	Exempt func(ctx context.Context, method string) bool
	// LimitHealthChecks treats calls to grpc.health.v1.Health like any other call: they are limited
	// unless Exempt returns true. By default, they are always exempt.
	LimitHealthChecks bool
}

// A Limit provides the interceptors that apply one limiter to a server. Create one with [New]. It is
// safe for concurrent use.
type Limit struct {
	limiter *ratelimit.Limiter
	opts    Options
	errors  errlog.Log
}

// New returns a Limit with the given options. It returns recipes.ErrInvalid if limiter is nil.
func New(limiter *ratelimit.Limiter, opts *Options) (*Limit, error) {
	if limiter == nil {
		return nil, &recipes.InvalidError{Field: "limiter", Problem: "is nil"}
	}
	l := &Limit{limiter: limiter}
	if opts != nil {
		l.opts = *opts
	}
	return l, nil
}

// Unary returns an interceptor that limits unary calls, except health checks. If key is nil, all
// calls share the limiter's own budget. Use [New] to change which calls are exempt.
func Unary(limiter *ratelimit.Limiter, key KeyFunc) grpc.UnaryServerInterceptor {
	return (&Limit{limiter: limiter, opts: Options{Key: key}}).Unary()
}

// Stream is like [Unary], but limits the creation of streams.
func Stream(limiter *ratelimit.Limiter, key KeyFunc) grpc.StreamServerInterceptor {
	return (&Limit{limiter: limiter, opts: Options{Key: key}}).Stream()
}

// Unary returns an interceptor that limits unary calls.
func (l *Limit) Unary() grpc.UnaryServerInterceptor {
	return func(ctx context.Context, request any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
		trailer, err := l.admit(ctx, info.FullMethod)
		if err != nil {
			if trailer != nil {
				_ = grpc.SetTrailer(ctx, trailer) // the status message also contains the delay
			}
			return nil, err
		}
		return handler(ctx, request)
	}
}

// Stream returns an interceptor that limits the creation of streams. Messages on an open stream
// are not limited.
func (l *Limit) Stream() grpc.StreamServerInterceptor {
	return func(server any, stream grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
		trailer, err := l.admit(stream.Context(), info.FullMethod)
		if err != nil {
			if trailer != nil {
				stream.SetTrailer(trailer)
			}
			return err
		}
		return handler(server, stream)
	}
}

func (l *Limit) exempt(ctx context.Context, method string) bool {
	if !l.opts.LimitHealthChecks && strings.HasPrefix(method, healthService) {
		return true
	}
	return l.opts.Exempt != nil && l.opts.Exempt(ctx, method)
}

// admit returns a nil error if the call may proceed. Otherwise it returns the call's status and,
// if a retry can succeed, its trailer.
func (l *Limit) admit(ctx context.Context, method string) (metadata.MD, error) {
	if l.exempt(ctx, method) {
		return nil, nil
	}
	key := ""
	if l.opts.Key != nil {
		key = l.opts.Key(ctx, method)
	}
	d, err := l.limiter.Allow(ctx, key)
	switch {
	case ctx.Err() != nil:
		return nil, status.FromContextError(ctx.Err()).Err()
	case err != nil:
		l.errors.Report(ctx, err)
		return nil, status.Error(codes.Unavailable, "the rate limit can't be checked")
	case d.OK:
		return nil, nil
	case d.RetryAfter == ratelimit.Never:
		return nil, status.Error(codes.ResourceExhausted, "the call costs more tokens than the rate limit allows at once")
	}
	wait := int64(max(math.Ceil(d.RetryAfter.Seconds()), 1))
	trailer := metadata.Pairs("retry-after", strconv.FormatInt(wait, 10))
	if d.Degraded {
		return trailer, status.Errorf(codes.Unavailable, "the rate limit can't be checked: try again after %d s", wait)
	}
	return trailer, status.Errorf(codes.ResourceExhausted, "too many calls: try again after %d s", wait)
}
