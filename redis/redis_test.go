package redis_test

import (
	"cmp"
	"context"
	"strings"
	"testing"

	goredis "github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/server/freeport"
	"github.com/lockctl/lockctl/internal/testing/faultlink"
	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/redisserver"
	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/leasetest"
	"github.com/lockctl/lockctl/redis"
)

func TestMain(m *testing.M) {
	leasetest.Main(m, func(ctx context.Context, url string, o leasetest.Options) (leasetest.Client, error) {
		if strings.HasPrefix(url, "redlock:") {
			return openRedlock(ctx, url, o)
		}
		c, err := redis.DialLeases(ctx, url, options(o))
		if err != nil {
			return nil, err
		}
		return leasetest.Fenced(c), nil
	})
}

func TestConformance(t *testing.T) {
	t.Parallel()
	t.Run("dialed", func(t *testing.T) {
		t.Parallel()
		leasetest.Run(t, func(t testing.TB) leasetest.Server {
			return &singleServer{server: redisserver.Start(t), prefix: "dialed:", open: func(t testing.TB, addr string, o *redis.Options) (*recipes.LeaseClient, error) {
				return redis.DialLeases(t.Context(), "redis://"+addr+"?prefix=dialed:", o)
			}}
		})
	})
	// A user-supplied client with go-redis's defaults, which retry commands and ignore contexts.
	t.Run("opened", func(t *testing.T) {
		t.Parallel()
		subset := []string{
			"Exclusion", "CancelWhileWaiting", "EndedContext", "Close", "LossComesFirst", "LostReplyToLock", "LostReplyThenCancel",
			"LostReplyThenClose", "InLineWhileAway", "LostReplyToUnlock", "LostReplyToRenewal", "UnlockAfterLoss",
		}
		leasetest.RunOnly(t, func(t testing.TB) leasetest.Server {
			return &singleServer{server: redisserver.Start(t), prefix: "opened:", open: func(t testing.TB, addr string, o *redis.Options) (*recipes.LeaseClient, error) {
				own := goredis.NewClient(&goredis.Options{Addr: addr})
				t.Cleanup(func() { require.NoError(t, own.Close()) })
				o.Prefix = "opened:"
				return redis.OpenLeases(own, o)
			}}
		}, soak.Or(subset, nil)...)
	})
}

// singleServer implements leasetest.Server for one Redis server.
type singleServer struct {
	server *redisserver.Server
	prefix string
	open   func(t testing.TB, addr string, o *redis.Options) (*recipes.LeaseClient, error)
}

func (s *singleServer) Open(t testing.TB, o leasetest.Options) leasetest.Client {
	t.Helper()
	addr := s.server.Addr()
	if o.Link != nil {
		addr = o.Link.(*link).addr()
	}
	c, err := s.open(t, addr, options(o))
	require.NoError(t, err)
	return leasetest.Fenced(c)
}

func (s *singleServer) URL() string { return "redis://" + s.server.Addr() + "?prefix=" + s.prefix }

func options(o leasetest.Options) *redis.Options { return &redis.Options{Lease: o.Lease()} }

func (s *singleServer) Link(t testing.TB) leasetest.Link { return newLink(t, s.server) }

func (s *singleServer) Restart(t testing.TB) bool {
	s.server.Restart(t)
	return true
}

// A link is a set of faultlinks, one per server, that fail together.
type link struct{ links []*faultlink.Link }

func newLink(t testing.TB, servers ...*redisserver.Server) *link {
	t.Helper()
	l := &link{}
	for _, s := range servers {
		l.links = append(l.links, linkTo(t, s.Addr()))
	}
	return l
}

func (l *link) addr() string { return l.links[0].Addr() }

func (l *link) each(do func(*faultlink.Link)) {
	for _, fl := range l.links {
		do(fl)
	}
}

func (l *link) StallRequests() { l.each(func(l *faultlink.Link) { l.Stall(faultlink.Requests) }) }
func (l *link) StallReplies()  { l.each(func(l *faultlink.Link) { l.Stall(faultlink.Replies) }) }
func (l *link) StallBoth()     { l.each(func(l *faultlink.Link) { l.Stall(faultlink.Both) }) }
func (l *link) Refuse()        { l.each((*faultlink.Link).Refuse) }
func (l *link) Abandon()       { l.each((*faultlink.Link).Abandon) }
func (l *link) Resume()        { l.each((*faultlink.Link).Resume) }
func (l *link) LoseReply()     { l.each((*faultlink.Link).LoseReply) }
func (l *link) Cut()           { l.each((*faultlink.Link).Cut) }

const waitTimeout = testwait.Timeout

var (
	testContext = testwait.Context
	eventually  = testwait.Eventually
)

// quietly returns a copy of o with the timers of package quiet.
func quietly(t testing.TB, url string, o *redis.Options) *redis.Options {
	t.Helper()
	copied := *cmp.Or(o, &redis.Options{})
	copied.Lease = quiet.Lease(t, url, copied.Lease)
	return &copied
}

// dial returns a client that is closed when the test ends.
func dial(t testing.TB, url string, o *redis.Options) *recipes.LeaseClient {
	t.Helper()
	c, err := redis.DialLeases(t.Context(), url, quietly(t, url, o))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return c
}

func mutex(t testing.TB, c *recipes.LeaseClient, name string) *recipes.LeaseMutex {
	t.Helper()
	m, err := c.Mutex(name, nil)
	require.NoError(t, err)
	return m
}

func fencedLock(t testing.TB, c *recipes.LeaseClient, name string) *recipes.Hold {
	t.Helper()
	return locktest.Lock(t, mutex(t, c, name).Lock)
}

// linkTo returns a link to addr that is closed when the test ends.
func linkTo(t testing.TB, addr string) *faultlink.Link {
	t.Helper()
	l, err := faultlink.New(addr)
	require.NoError(t, err)
	t.Cleanup(l.Close)
	return l
}

// unusedAddr returns an address on which nothing listens.
func unusedAddr(t testing.TB) string {
	t.Helper()
	addr, err := freeport.Addr()
	require.NoError(t, err)
	return addr
}
