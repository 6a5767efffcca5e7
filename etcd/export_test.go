package etcd

import (
	"context"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/internal/connect/reach"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// NewStore returns the bare driver, on top of the test's etcd client.
func NewStore(client *clientv3.Client, root string, ttl, requestTimeout time.Duration) driver.Store {
	s := newStore(Options{Root: root, TTL: ttl})
	s.client, s.requestTimeout = client, requestTimeout
	if os.Getenv(etcdtest.ProgramEnv) != "" { // the server's relay forwards only gRPC
		s.clock.start = func(report func(time.Time)) { report(time.Now()) }
	}
	return s
}

// DialPatiently is like Dial, but waits much longer for a reply before it repeats a request.
func DialPatiently(ctx context.Context, url string, opts *Options) (*recipes.Client, error) {
	u, o, err := resolveURL(url, opts)
	if err != nil {
		return nil, err
	}
	s := newStore(o)
	s.requestTimeout = quiet.Timeout
	return open(ctx, s, o, reach.Service{Servers: u.Servers, TLS: o.tls != nil, TLSParam: "tls=true"})
}

// DialWithCheckState is like Dial, and also returns a function that reports whether health checks are running.
func DialWithCheckState(t *testing.T, url string, opts *Options) (_ *recipes.Client, checking func() bool) {
	u, o, err := resolveURL(url, opts)
	require.NoError(t, err)
	o.Client.ConnectTimeout, o.Client.CloseTimeout = quiet.Timeout, quiet.Timeout
	s := newStore(o)
	c, err := open(t.Context(), s, o, reach.Service{Servers: u.Servers})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return c, func() bool {
		s.health.mu.Lock()
		defer s.health.mu.Unlock()
		return s.health.checking
	}
}

// IsHealthCheck reports whether ctx belongs to a check of the member.
func IsHealthCheck(ctx context.Context) bool { return isHealthCheck(ctx) }

// SetReplayLimits overrides the limits of a backlog for a store from NewStore.
func SetReplayLimits(s driver.Store, revisions uint64, changes, bytes int, scanTime time.Duration) {
	s.(*store).replay = replayLimits{revisions, changes, bytes, scanTime}
}

// NewFollower returns the handler of a follower's watch, and a function that simulates a long silence.
func NewFollower(s driver.Store, sink func(driver.Event)) (handle func(*pb.WatchResponse), wait func()) {
	f := &follower{store: s.(*store), scope: driver.Scope{Prefix: true}, sink: sink}
	return func(resp *pb.WatchResponse) {
		f.handleResponse(resp)
		f.lastResponse = time.Now().Add(time.Hour) // however slow the machine is
	}, func() { f.lastResponse = time.Now().Add(-progressInterval) }
}

// MakeIdle makes a store from NewStore act as if it had received no reply for a TTL.
func MakeIdle(s driver.Store) { s.(*store).seenAt.Add(-int64(s.(*store).ttl)) }

// SetContentionWindow overrides contentionWindow, so that a slow machine still takes the fast handoff paths.
func SetContentionWindow(s driver.Store, d time.Duration) { s.(*store).contentionWindow = d }

// SetNotifyDelay overrides notifyDelay for a store from NewStore.
func SetNotifyDelay(s driver.Store, d time.Duration) { s.(*store).notifyDelay = d }

// WithoutKeepalive returns options under which gRPC keeps a silent connection open, so only the driver can replace it.
func WithoutKeepalive(o Options) *Options {
	o.pingInterval = time.Hour
	return &o
}

// ObserveRevision makes a store from NewStore believe that the cluster has reached revision.
func ObserveRevision(s driver.Store, revision int64) { s.(*store).observeRevision(revision) }

// RestartWatches interrupts the waits of a store from NewStore, as a reconnect does.
func RestartWatches(s driver.Store) { s.(*store).health.restartWatches() }

// WatchesOwnEntries reports whether a watch that Verify started is still running.
func WatchesOwnEntries(s driver.Session) bool { return !s.(*session).own.empty() }

// SetWallClock shifts the clock of a store from NewStore.
func SetWallClock(s driver.Store, offset time.Duration) {
	s.(*store).wallClock = func() time.Time { return time.Now().Add(offset) }
}

// SetMemberClock replaces the readings of the members' clocks. The zero time stands for a failure.
func SetMemberClock(s driver.Store, date time.Time) {
	s.(*store).clock = memberClock{start: func(report func(time.Time)) { report(date) }}
}

// ConfirmRenewal calls confirmRenewal on a store from NewStore.
func ConfirmRenewal(ctx context.Context, s driver.Store, lease clientv3.LeaseID, sent time.Time) error {
	return s.(*store).confirmRenewal(ctx, lease, sent)
}

// AwaitCleanups waits for the store's background requests, and prevents further ones.
func AwaitCleanups(s driver.Store) { <-s.(*store).cleanups.Close() }

// ReadMemberClock returns the clock of a member of the cluster at url.
func ReadMemberClock(t *testing.T, url string) (time.Time, bool) {
	u, o, err := resolveURL(url, nil)
	require.NoError(t, err)
	s := newStore(o)
	s.requestTimeout = quiet.Timeout
	require.NoError(t, s.createClient(u.Servers, o))
	defer func() { require.NoError(t, s.Close()) }()
	return s.clock.now(t.Context())
}

// ReconnectNow resets the connection backoff of a caller-supplied client.
var ReconnectNow = reconnectNow

// SetSweepOdds sets the average number of deletions per sweep of the tombstones.
func SetSweepOdds(s driver.Store, odds int) { s.(*store).sweepOdds = odds }

// Authorized returns the client as the driver uses it.
func Authorized(c *clientv3.Client) clientv3.KV { return authorizedAPI{etcdAPI: c} }
