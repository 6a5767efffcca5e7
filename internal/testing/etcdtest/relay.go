package etcdtest

import (
	"context"
	"errors"
	"io"
	"math"
	"net"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
)

// A relay is a gRPC server that forwards each call of etcd's API to another server, with its messages and status
// unchanged.
type relay struct {
	upstream *grpc.ClientConn
	server   *grpc.Server
	wg       sync.WaitGroup
}

func newRelay(upstream string, options []grpc.ServerOption) (*relay, error) {
	conn, err := grpc.NewClient("passthrough:///"+upstream, grpc.WithNoProxy(), grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(math.MaxInt32)))
	if err != nil {
		return nil, err
	}
	r := &relay{upstream: conn, server: grpc.NewServer(append([]grpc.ServerOption{
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: time.Second}), // as in the embedded server
		grpc.WaitForHandlers(true),
	}, options...)...)}
	services := pb.File_rpc_proto.Services()
	for i := range services.Len() {
		r.server.RegisterService(r.describe(services.Get(i)), nil)
	}
	return r, nil
}

// listen serves at addr until the relay is closed.
func (r *relay) listen(addr string) error {
	listener, err := net.Listen("tcp", addr)
	if err != nil {
		return err
	}
	r.wg.Go(func() { _ = r.server.Serve(listener) }) // fails if close comes first
	return nil
}

func (r *relay) close() {
	r.server.Stop()
	_ = r.upstream.Close() // fails only if it is already closed
	r.wg.Wait()
}

func (r *relay) describe(service protoreflect.ServiceDescriptor) *grpc.ServiceDesc {
	desc := &grpc.ServiceDesc{ServiceName: string(service.FullName())}
	for i := range service.Methods().Len() {
		m := service.Methods().Get(i)
		name := string(m.Name())
		c := call{relay: r, path: "/" + desc.ServiceName + "/" + name, request: messageType(m.Input()), response: messageType(m.Output())}
		if m.IsStreamingServer() {
			desc.Streams = append(desc.Streams, grpc.StreamDesc{StreamName: name, ClientStreams: true, ServerStreams: true, Handler: c.stream})
		} else {
			desc.Methods = append(desc.Methods, grpc.MethodDesc{MethodName: name, Handler: c.unary})
		}
	}
	return desc
}

func messageType(d protoreflect.MessageDescriptor) protoreflect.MessageType {
	t, err := protoregistry.GlobalTypes.FindMessageByName(d.FullName())
	if err != nil {
		panic(err) // package pb registers all of its messages
	}
	return t
}

// A call forwards one method.
type call struct {
	*relay
	path              string
	request, response protoreflect.MessageType
}

// outgoing copies the metadata that etcd reads from an incoming call.
func outgoing(ctx context.Context) context.Context {
	md := metadata.MD{}
	for _, key := range []string{rpctypes.TokenFieldNameGRPC, rpctypes.MetadataRequireLeaderKey, rpctypes.MetadataClientAPIVersionKey} {
		md.Set(key, metadata.ValueFromIncomingContext(ctx, key)...)
	}
	return metadata.NewOutgoingContext(ctx, md)
}

//nolint:revive // grpc.MethodHandler dictates the order of the parameters
func (c call) unary(_ any, ctx context.Context, decode func(any) error, intercept grpc.UnaryServerInterceptor) (any, error) {
	request := c.request.New().Interface()
	if err := decode(request); err != nil {
		return nil, err
	}
	forward := func(ctx context.Context, request any) (any, error) {
		// A request that reached the relay must reach the server, even if the client disconnects right away.
		response, done := c.response.New().Interface(), make(chan error, 1)
		c.wg.Go(func() { done <- c.upstream.Invoke(outgoing(context.WithoutCancel(ctx)), c.path, request, response) })
		select {
		case err := <-done:
			return response, err
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	if intercept == nil {
		return forward(ctx, request)
	}
	return intercept(ctx, request, &grpc.UnaryServerInfo{FullMethod: c.path}, forward)
}

func (c call) stream(_ any, client grpc.ServerStream) error {
	server, err := c.upstream.NewStream(outgoing(client.Context()), &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, c.path)
	if err != nil {
		return err
	}
	c.wg.Go(func() { // exits when this handler returns, which cancels both streams
		_ = copyMessages(server.SendMsg, client.RecvMsg, c.request) // the other direction reports the status
		_ = server.CloseSend()                                      // always nil
	})
	return copyMessages(client.SendMsg, server.RecvMsg, c.response)
}

func copyMessages(send, receive func(any) error, t protoreflect.MessageType) error {
	for {
		message := t.New().Interface()
		err := receive(message)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err == nil {
			err = send(message)
		}
		if err != nil {
			return err
		}
	}
}
