package etcd

import (
	"context"
	"errors"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
)

// A check is a request that a healthy member completes at once. It returns nil if the member has.
type check func(context.Context, grpc.ClientConnInterface, ...grpc.CallOption) error

// checkConnection checks the member of the driver's own connection, and reports whether the client has left it.
func (h *healthChecker) checkConnection() (moved bool) {
	s, conn := h.store, h.store.conn.current()
	if conn == nil {
		return true // gRPC is connecting
	}
	ownRead := func(ctx context.Context, own grpc.ClientConnInterface, _ ...grpc.CallOption) error {
		start := time.Now()
		term, err := s.checkRead(ctx, own)
		if err == nil {
			h.observeCheck(start, term)
		}
		return err
	}
	readAndRenew := func(ctx context.Context, other grpc.ClientConnInterface, opts ...grpc.CallOption) error {
		if _, err := s.checkRead(ctx, other, opts...); err != nil {
			return err
		}
		return s.checkRenewal(ctx, other, opts...)
	}
	return h.race(conn, ownRead, readAndRenew) || h.isRenewalStalled() && h.race(conn, s.checkRenewal, s.checkRenewal)
}

// race sends own on conn. If that takes too long, it sends others on new connections, and moves to a member that finishes first. A
// reconnect cuts off every pending request, so nothing less justifies it.
func (h *healthChecker) race(conn *trackedConn, own, others check) (moved bool) {
	c, client := h.store.conn, h.store.client.ActiveConnection()
	start, term, patience := time.Now(), h.term.Load(), h.patience(conn)
	limited, stop := context.WithTimeout(h.ctx, problemMemory)
	defer stop()
	ctx, finish := context.WithCancelCause(limited)
	var owner sync.WaitGroup
	defer owner.Wait()
	defer finish(nil)
	var refusal atomic.Value
	owner.Go(func() {
		for c.current() == conn && ctx.Err() == nil {
			if err := own(ctx, client); err == nil {
				finish(errPassed)
			} else if ctx.Err() == nil {
				refusal.Store(describeRefusal(err))
			}
			_ = retry.Sleep(ctx, h.minPause()) // the loop checks the context
		}
		finish(nil)
	})
	if retry.Sleep(ctx, patience) != nil {
		return false
	}
	problem, refused := refusal.Load().(string)
	if !refused {
		problem = conn.describeDelay(start)
	}
	c.recordProblem(conn, problem)
	server := c.findAlternative(ctx, conn, patience, others)
	// The member gets a last attempt, because all members recover from an election at about the same time.
	last, cancel := context.WithTimeout(ctx, h.minPause()/2)
	defer cancel()
	overtaken := server != "" && own(last, client) != nil
	// The client stays only while the reply keeps arriving, because the connection can still die.
	for busy := overtaken && c.isOnlyBusy(ctx, conn, start, others); busy && retry.Sleep(ctx, h.minPause()) == nil; {
		busy = conn.receivedBulkSince(time.Now().Add(-4 * h.stallAfter()))
	}
	if overtaken && ctx.Err() == nil {
		h.raisePatience(2 * patience)
		h.store.router.abortStreams(func(string) bool { return true })
		c.leave(conn, server, problem)
		h.requestCheck()
		return true
	}
	if !refused && errors.Is(context.Cause(ctx), errPassed) && h.term.Load() == term {
		h.raisePatience(2 * time.Since(start))
		c.recordProblem(conn, "responds slowly")
	}
	return false
}

var errPassed = errors.New("the member has passed its check")

func describeRefusal(err error) string {
	switch {
	case errors.Is(err, rpctypes.ErrNoLeader), errors.Is(err, rpctypes.ErrLeaderChanged):
		return "has no leader"
	case isLearner(err):
		return "is a learner"
	}
	return "rejects requests"
}

// patience returns the head start of conn's member. It is longer if the network is slow, and for a while after a search, which
// spares a slow cluster the handshakes of further ones.
func (h *healthChecker) patience(conn *trackedConn) time.Duration {
	if time.Since(h.raisedAt) > problemMemory {
		h.raisedPatience = 0
	}
	return max(h.stallAfter(), 2*time.Duration(conn.firstRead.Load()), h.raisedPatience)
}

func (h *healthChecker) raisePatience(to time.Duration) {
	h.raisedPatience, h.raisedAt = min(to, 8*h.stallAfter()), time.Now()
}

// findAlternative returns the first server that passes the check on a new connection, or "" if ctx ends first. The interval between
// its attempts doubles. It also tries conn's own server, because a load balancer or a new DNS record may lead to another member.
func (c *connection) findAlternative(ctx context.Context, conn *trackedConn, interval time.Duration, passes check) string {
	ctx, cancel := context.WithCancel(ctx)
	var attempts sync.WaitGroup
	defer attempts.Wait()
	defer cancel()
	servers, found := c.alternatives(conn.server), make(chan string)
	for i := 0; ; i, interval = i+1, 2*interval {
		server := servers[i%len(servers)]
		attempts.Go(func() {
			if c.await(ctx, server, passes) && c.admit(ctx, server) == nil {
				select {
				case found <- server:
				case <-ctx.Done():
				}
			}
		})
		select {
		case server := <-found:
			return server
		case <-time.After(interval):
		case <-ctx.Done():
			return ""
		}
	}
}

// isOnlyBusy reports whether a large reply is all that has delayed conn since start. A sick member can send much data too, so
// conn's server must also pass the check on a new connection, in as much time as has passed since start.
func (c *connection) isOnlyBusy(ctx context.Context, conn *trackedConn, start time.Time, passes check) bool {
	ctx, cancel := context.WithTimeout(ctx, time.Since(start))
	defer cancel()
	return conn.receivedBulkSince(start) && c.await(ctx, conn.server, passes)
}

// await repeats a check on a new connection to server, and reports whether it has passed before ctx is done.
func (c *connection) await(ctx context.Context, server string, passes check) bool {
	client, err := c.dialSide(server)
	if err != nil {
		return false
	}
	defer func() { _ = client.Close() }()
	for passes(ctx, client, grpc.PerRPCCredentials(c.auth)) != nil {
		if retry.Sleep(ctx, checkInterval) != nil {
			return false
		}
	}
	return true
}

// dialSide returns a separate connection to one server, which the caller must close. It connects on first use.
func (c *connection) dialSide(server string) (*grpc.ClientConn, error) {
	target := server
	if !strings.HasPrefix(server, "unix://") {
		target = "passthrough:///" + url.PathEscape(server) // the dialer resolves the name, as for the client library
	}
	return grpc.NewClient(target, grpc.WithTransportCredentials(c.probeCredentials))
}
