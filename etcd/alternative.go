package etcd

import (
	"context"
	"net/url"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
)

// A slow network looks like a failed member, but a reconnect makes it worse: it cuts off the pending renewal, and adds
// several round trips to the next one. So before the client leaves a member that may only be slow, it confirms on a
// separate connection that another server responds sooner.

// searchPollInterval is how often findAlternative checks whether an alternative is still needed.
const searchPollInterval = 20 * time.Millisecond

// findAlternative returns a server that responds on a new connection, or "" if ctx ends or needed returns false first.
// It starts one attempt per interval, which doubles once it has tried each server twice. It tries conn's own server last,
// because a load balancer or a new DNS record may lead to another member.
func (c *connection) findAlternative(ctx context.Context, conn *trackedConn, interval time.Duration, needed func() bool) string {
	ctx, cancel := context.WithCancel(ctx)
	var attempts sync.WaitGroup
	defer attempts.Wait()
	defer cancel()
	poll := time.NewTicker(searchPollInterval)
	defer poll.Stop()
	servers, found := c.alternatives(conn), make(chan string)
	for due, started := time.Now(), 0; needed(); {
		if !time.Now().Before(due) {
			server := servers[started%len(servers)]
			started++
			if started > 2*len(servers) {
				interval *= 2
			}
			due = due.Add(interval)
			attempts.Go(func() {
				if c.responds(ctx, server) && c.admit(ctx, server) == nil {
					select {
					case found <- server:
					case <-ctx.Done():
					}
				}
			})
		}
		select {
		case server := <-found:
			if needed() {
				return server
			}
		case <-poll.C:
		case <-ctx.Done():
			return ""
		}
	}
	return ""
}

// responds reports whether server replies to a read on a new connection. The read carries no auth token, so a denial
// counts as a reply.
func (c *connection) responds(ctx context.Context, server string) bool {
	client, err := c.dialSide(server)
	if err != nil {
		return false
	}
	defer func() { _ = client.Close() }()
	_, err = pb.NewKVClient(client).Range(ctx, localRead(c.probeKey))
	return err == nil || isDenied(serverError(err))
}

// dialSide returns a separate connection to one server, which the caller must close. It connects on first use.
func (c *connection) dialSide(server string) (*grpc.ClientConn, error) {
	target := server
	if !strings.HasPrefix(server, "unix://") {
		target = "passthrough:///" + url.PathEscape(server) // the dialer resolves the name, as for the client library
	}
	return grpc.NewClient(target, grpc.WithTransportCredentials(c.probeCredentials))
}
