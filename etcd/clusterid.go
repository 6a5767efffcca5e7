package etcd

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/metadata"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/connect/onecluster"
	"github.com/lockctl/lockctl/recipes"
)

// etcd derives a cluster's ID from its peer URLs and token, so all servers with default settings have the same one. The driver
// therefore marks a cluster with a permanent lease whose TTL is a random number. Unlike a key, a lease needs no permission.
const (
	markLease  = stopwatchLease + 1
	minMarkTTL = 1 << 32 // in seconds; twice this is still below etcd's maximum
)

// readClusterID returns a name that is the same for all members of a cluster, and for no other server. It marks the cluster if
// necessary. If etcd refuses that, as it does when it is out of space, the name has only etcd's own ID.
func readClusterID(ctx context.Context, conn grpc.ClientConnInterface) (string, error) {
	ctx, leases := clientv3.WithRequireLeader(ctx), pb.NewLeaseClient(conn)
	for backoff := (retry.Backoff{}); ; backoff.Wait(ctx) {
		mark, err := leases.LeaseTimeToLive(ctx, &pb.LeaseTimeToLiveRequest{ID: markLease})
		if err != nil {
			return "", serverError(err)
		}
		id := fmt.Sprintf("cluster %x", mark.Header.GetClusterId())
		if mark.GrantedTTL > 0 {
			return fmt.Sprintf("%s-%x", id, mark.GrantedTTL), nil
		}
		ttl := minMarkTTL + rand.Int64N(minMarkTTL)
		_, err = leases.LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: markLease, TTL: ttl})
		if err == nil {
			return fmt.Sprintf("%s-%x", id, ttl), nil
		}
		if err = serverError(err); isAny(err, rpctypes.ErrNoSpace, rpctypes.ErrPermissionDenied) {
			return id, nil
		} else if !errors.Is(err, rpctypes.ErrLeaseExist) {
			return "", err
		}
	}
}

// An idSurvey implements onecluster.Survey. It asks all servers at once, each on a connection of its own.
type idSurvey struct {
	cancel  context.CancelFunc
	asking  sync.WaitGroup
	answers map[string]*idAnswer
	anchor  string // the anchor's cluster ID
}

type idAnswer struct {
	conn atomic.Pointer[grpc.ClientConn]
	done chan struct{} // closed when id and err are set
	id   string
	err  error
}

// startSurvey starts asking the servers for their cluster's ID.
func (c *connection) startSurvey() onecluster.Survey {
	ctx, cancel := context.WithCancel(context.Background())
	s := &idSurvey{cancel: cancel, answers: map[string]*idAnswer{}}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, server := range c.servers {
		a := &idAnswer{done: make(chan struct{})}
		s.answers[server] = a
		s.asking.Go(func() {
			defer close(a.done)
			conn, err := c.dialSide(server)
			if err != nil {
				a.err = err
				return
			}
			defer func() { _ = conn.Close() }()
			a.conn.Store(conn)
			a.id, a.err = c.auth.readClusterID(ctx, conn)
		})
	}
	return s
}

func (s *idSurvey) await(ctx context.Context, server string) (string, error) {
	a := s.answers[server]
	if a == nil {
		return "", fmt.Errorf("%s is not in the URL", server)
	}
	select {
	case <-a.done:
		return a.id, a.err
	case <-ctx.Done():
		return "", ctx.Err()
	}
}

func (s *idSurvey) Anchor(ctx context.Context, server string) (_ string, err error) {
	s.anchor, err = s.await(ctx, server)
	return s.anchor, err
}

func (s *idSurvey) Matches(ctx context.Context, server string) (bool, error) {
	id, err := s.await(ctx, server)
	return id == s.anchor, err
}

func (s *idSurvey) Alive(server string) bool {
	conn := s.answers[server].conn.Load()
	return conn != nil && conn.GetState() == connectivity.Ready
}

func (s *idSurvey) Close() {
	s.cancel()
	s.asking.Wait()
}

// readClusterID calls the function of that name with the client's auth token. Another cluster rejects that token, or holds the
// call (see authenticator), and only then does it pay for a login.
func (a *authenticator) readClusterID(ctx context.Context, conn *grpc.ClientConn) (string, error) {
	read := func(ctx context.Context, token string) (string, error) {
		return readClusterID(metadata.AppendToOutgoingContext(ctx, rpctypes.TokenFieldNameGRPC, token), conn)
	}
	if token := a.token.Load(); token != nil && *token != "" {
		conn.Connect()
		for state := conn.GetState(); state < connectivity.Ready && conn.WaitForStateChange(ctx, state); {
			state = conn.GetState()
		}
		attempt, cancel := context.WithTimeout(ctx, unansweredAfter)
		defer cancel()
		if id, err := read(attempt, *token); err == nil || !isDenied(err) && !hasTimedOut(attempt) {
			return id, err
		}
	} else if id, err := readClusterID(ctx, conn); err == nil || !isDenied(err) || a.user == "" {
		return id, err
	}
	login, err := pb.NewAuthClient(conn).Authenticate(ctx, &pb.AuthenticateRequest{Name: a.user, Password: a.password.Current()})
	switch {
	case err == nil:
		return read(ctx, login.Token)
	case errors.Is(serverError(err), rpctypes.ErrAuthNotEnabled):
		return readClusterID(ctx, conn)
	}
	return "", serverError(err)
}

// probeCluster calls probe, and meanwhile checks that all servers of the URL belong to one cluster.
func (s *store) probeCluster(ctx context.Context) error {
	if s.conn == nil || s.conn.guard == nil {
		return s.probe(ctx)
	}
	for limit, backoff := s.requestTimeout/3, (retry.Backoff{}); ; limit *= 2 {
		survey := s.conn.startSurvey()
		err := s.probe(ctx)
		if err != nil {
			survey.Close()
			return err
		}
		err = s.checkCluster(ctx, survey, limit)
		survey.Close()
		if err == nil || errors.Is(err, recipes.ErrInvalid) || isPermanent(err) || ctx.Err() != nil {
			return err
		}
		backoff.Wait(ctx) // the survey may have preceded an election, or the start of the server
	}
}

var errDisconnected = errors.New("the connection to etcd was lost")

// checkCluster compares the servers with the connected one, which has limit to answer.
func (s *store) checkCluster(ctx context.Context, survey onecluster.Survey, limit time.Duration) error {
	conn := s.conn.current()
	if conn == nil {
		return errDisconnected
	}
	attempt, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	if _, err := survey.Anchor(attempt, conn.server); err != nil {
		return classifyError(err)
	}
	if err := s.conn.guard.Check(ctx, survey, conn.server); err != nil {
		return err
	}
	conn.verified.Store(true)
	return s.conn.verify(ctx) // the client may have moved to a server that was late
}

// verify checks the server of the current connection, once per connection, and disconnects from one of another cluster.
func (c *connection) verify(ctx context.Context) error {
	if c == nil || !c.guard.Checked() {
		return nil
	}
	conn := c.current()
	if conn == nil {
		return errDisconnected
	}
	if conn.verified.Load() {
		return nil
	}
	err := c.guard.Verify(ctx, conn.server)
	if errors.Is(err, onecluster.ErrForeign) {
		c.leave(conn, c.alternatives(conn.server)[0], err.Error())
		return fmt.Errorf("%s %w", conn.server, err)
	}
	conn.verified.Store(err == nil)
	return err
}

// admit returns nil if the client may connect to server.
func (c *connection) admit(ctx context.Context, server string) error {
	err := c.guard.Admit(ctx, server)
	if errors.Is(err, onecluster.ErrForeign) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.problems[server] = problem{err.Error(), time.Now()}
	}
	return err
}
