package etcd

import (
	"context"
	"errors"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// After a reconnect, the client library resumes each watch at its last event. For a session's key, that can be days ago, and etcd
// would scan every change since (see backlog.go). So the driver's own client ends those watches instead, and their users start over
// from the current state.

// streamKey is the metadata key that marks the streams of the client library's watches. See onStream.
const streamKey = "lockctl-stream"

// preventResume is a grpc.StreamClientInterceptor.
func (s *store) preventResume(
	ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption,
) (grpc.ClientStream, error) {
	stream, err := open(ctx, desc, conn, method, opts...)
	if md, _ := metadata.FromOutgoingContext(ctx); err == nil && md[streamKey] != nil {
		stream = finalStream{stream, s.health}
	}
	return stream, err
}

// A finalStream replaces the errors after which the client library would open another stream.
type finalStream struct {
	grpc.ClientStream
	health *healthChecker
}

// RecvMsg implements grpc.ClientStream.
func (f finalStream) RecvMsg(m any) error {
	err := f.ClientStream.RecvMsg(m)
	if code := status.Code(err); (code == codes.Unavailable || code == codes.Internal) && !errors.Is(serverError(err), rpctypes.ErrNoLeader) {
		f.health.restartWatches()
		return status.Errorf(codes.Aborted, "the watch was interrupted: %v", err)
	}
	return err
}
