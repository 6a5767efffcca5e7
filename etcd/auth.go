package etcd

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/connect/reload"
	"github.com/lockctl/lockctl/recipes/driver"
)

// An authenticator corrects five things in the client library's password authentication.
//
//   - The library logs in while it is being created, when the driver cannot yet leave a failed member. The
//     authenticator skips that call, and dial repeats it.
//   - The library logs in for every new stream. Each login costs a slow hash and a commit, so the clients of a failed
//     member would overload the others. The authenticator logs in only if etcd no longer accepts the current token.
//   - The library keeps the password that it was created with. The authenticator sends the current one.
//   - The library attaches its token to every call, and etcd 3.4 rejects an Authenticate call that carries an
//     expired token, so the client could never get a new one. The authenticator keeps the token from the
//     library and attaches it to all other calls.
//   - A token names the raft index at which it was issued. After a restore from a backup, etcd does not reject
//     such a token, but holds each call until it has reached that index again. So after a call goes
//     unanswered, the authenticator makes the library request a token, which tests the current one.
type authenticator struct {
	store    *store
	user     string
	password *reload.Password
	started  atomic.Bool // the client has been created
	token    atomic.Pointer[string]
	suspect  atomic.Pointer[string] // the token of the last call that went unanswered

	mu      sync.Mutex
	pending *tokenRefresh // nil unless a refresh is running
}

// A tokenRefresh is shared by all calls that need a token. It outlives them, because etcd finishes hashing the password
// even if the call is canceled, so starting over would only add to its load.
type tokenRefresh struct {
	done chan struct{}
	err  error
}

// A sender sends one request without the client library's retries.
type sender func(ctx context.Context, method string, req, reply any) error

type (
	withoutLoginKey struct{}
	withoutTokenKey struct{}
)

// withoutLogin returns a context whose streams use the current token without testing it.
func withoutLogin(ctx context.Context) context.Context {
	return context.WithValue(ctx, withoutLoginKey{}, true)
}

// unansweredAfter is how long a call must have waited before it was canceled to cast doubt on its token.
const unansweredAfter = 500 * time.Millisecond

func (a *authenticator) intercept(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	login, ok := req.(*pb.AuthenticateRequest)
	switch {
	case !a.started.Load():
		return nil
	case isHealthCheck(ctx):
		err := invoke(ctx, method, req, reply, conn, opts...)
		if err != nil && isStaleToken(err) {
			return errCheckRejected // the member responds, so the library need not log in
		}
		return err
	case !ok:
		token, start := a.token.Load(), time.Now()
		if token != nil && a.suspect.Load() == token {
			return rpctypes.ErrGRPCInvalidAuthToken // the library requests a token, and retries
		}
		err := invoke(ctx, method, req, reply, conn, opts...)
		if err != nil && ctx.Err() != nil && time.Since(start) >= unansweredAfter {
			a.suspect.Store(token)
		}
		return err
	case a.token.Load() == nil:
		return a.login(ctx, login.Name, func(ctx context.Context, method string, req, reply any) error {
			return invoke(ctx, method, req, reply, conn, opts...)
		})
	case ctx.Value(withoutLoginKey{}) != nil:
		return nil
	}
	refresh := a.startRefresh(login.Name, func(ctx context.Context, method string, req, reply any) error {
		return invoke(ctx, method, req, reply, conn, grpc.WaitForReady(true)) // opts must not outlive this call
	})
	select {
	case <-refresh.done:
		return refresh.err
	case <-ctx.Done():
		return status.FromContextError(ctx.Err()).Err()
	}
}

// startRefresh returns the running refresh, or starts one. A refresh logs in unless the current token is valid.
func (a *authenticator) startRefresh(user string, send sender) *tokenRefresh {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.pending != nil {
		return a.pending
	}
	refresh, health := &tokenRefresh{done: make(chan struct{})}, a.store.health
	started := health.running.Go(func() {
		ctx, cancel := a.store.limit(health.ctx, 4*a.store.requestTimeout)
		defer cancel()
		valid, err := a.testToken(ctx, send)
		if valid {
			a.suspect.Store(nil)
		} else if err == nil {
			err = a.login(clientv3.WithRequireLeader(ctx), user, send)
		}
		a.mu.Lock()
		defer a.mu.Unlock()
		a.pending, refresh.err = nil, err
		close(refresh.done)
	})
	if started {
		a.pending = refresh
	} else {
		refresh.err = driver.ErrClosed
		close(refresh.done)
	}
	return refresh
}

// testToken reports whether the member accepts the current token. If the member holds the call, but answers a later
// one that has no token, the token was issued before a restore.
func (a *authenticator) testToken(ctx context.Context, send sender) (bool, error) {
	read := func(ctx context.Context) error {
		return send(ctx, pb.KV_Range_FullMethodName, localRead(a.store.root+"/"), new(pb.RangeResponse))
	}
	test, cancel := context.WithCancel(ctx)
	var control sync.WaitGroup
	defer control.Wait()
	defer cancel()
	control.Go(func() {
		if retry.Sleep(test, unansweredAfter) != nil {
			return
		}
		if err := read(context.WithValue(test, withoutTokenKey{}, true)); err == nil || isDenied(serverError(err)) {
			_ = retry.Sleep(test, unansweredAfter) // replies can arrive out of order
			cancel()
		}
	})
	err := read(test)
	if err != nil && (isDenied(serverError(err)) || test.Err() != nil && ctx.Err() == nil) {
		return false, nil
	}
	return err == nil, err
}

func (a *authenticator) login(ctx context.Context, user string, send sender) error {
	var granted pb.AuthenticateResponse
	err := send(ctx, pb.Auth_Authenticate_FullMethodName, &pb.AuthenticateRequest{Name: user, Password: a.password.Current()}, &granted)
	if err == nil || errors.Is(rpctypes.Error(err), rpctypes.ErrAuthNotEnabled) {
		a.token.Store(&granted.Token)
	}
	return err
}

// GetRequestMetadata implements credentials.PerRPCCredentials.
func (a *authenticator) GetRequestMetadata(ctx context.Context, _ ...string) (map[string]string, error) {
	token := a.token.Load()
	call, _ := credentials.RequestInfoFromContext(ctx)
	if token == nil || *token == "" || call.Method == pb.Auth_Authenticate_FullMethodName || ctx.Value(withoutTokenKey{}) != nil {
		return nil, nil
	}
	return map[string]string{rpctypes.TokenFieldNameGRPC: *token}, nil
}

// RequireTransportSecurity implements credentials.PerRPCCredentials. Dial checks whether the URL allows a password without TLS.
func (a *authenticator) RequireTransportSecurity() bool { return false }

// detectOldServer sets cannotLogIn and warns if a user-supplied client, which has no authenticator, uses a password with etcd 3.4.
func (s *store) detectOldServer(ctx context.Context, warn func(string)) {
	if s.client.Username == "" {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	server, err := pb.NewMaintenanceClient(s.client.ActiveConnection()).Status(ctx, &pb.StatusRequest{})
	old := err == nil && strings.HasPrefix(server.Version, "3.4.")
	s.cannotLogIn.Store(old)
	if old && warn != nil {
		warn("the etcd client may be unable to replace an expired auth token on etcd " + server.Version +
			", and its calls then time out: use etcd.Dial instead of etcd.Open, or upgrade etcd")
	}
}
