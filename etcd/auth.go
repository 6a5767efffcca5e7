package etcd

import (
	"context"
	"errors"
	"sync/atomic"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/lockctl/lockctl/internal/reload"
)

// An authenticator corrects two things in the client library's password authentication. The library still
// decides when to fetch an auth token.
//
//   - The library keeps the password that it was created with. The authenticator sends the current one.
//   - The library attaches its token to every call, and etcd 3.4 rejects an Authenticate call that carries an
//     expired token, so the client could never get a new one. The authenticator keeps the token from the
//     library and attaches it to all other calls.
type authenticator struct {
	password *reload.Password
	token    atomic.Pointer[string]
}

// intercept is a grpc.UnaryClientInterceptor.
func (a *authenticator) intercept(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	login, ok := req.(*pb.AuthenticateRequest)
	if !ok {
		return invoke(ctx, method, req, reply, conn, opts...)
	}
	var granted pb.AuthenticateResponse
	err := invoke(ctx, method, &pb.AuthenticateRequest{Name: login.Name, Password: a.password.Now()}, &granted, conn, opts...)
	if err == nil || errors.Is(rpctypes.Error(err), rpctypes.ErrAuthNotEnabled) {
		a.token.Store(&granted.Token)
	}
	return err
}

// GetRequestMetadata implements credentials.PerRPCCredentials.
func (a *authenticator) GetRequestMetadata(ctx context.Context, _ ...string) (map[string]string, error) {
	token := a.token.Load()
	if call, _ := credentials.RequestInfoFromContext(ctx); token == nil || *token == "" || call.Method == pb.Auth_Authenticate_FullMethodName {
		return nil, nil
	}
	return map[string]string{rpctypes.TokenFieldNameGRPC: *token}, nil
}

// RequireTransportSecurity implements credentials.PerRPCCredentials. Dial warns about a password without TLS.
func (a *authenticator) RequireTransportSecurity() bool { return false }
