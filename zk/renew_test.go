package zk

import (
	"context"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
	"github.com/lockctl/lockctl/zk/internal/wire"
)

const modelTimeout = 64 * time.Second

// A followerModel is a transport to a follower, in a synctest bubble. The follower reports the session's activity
// whenever the leader pings it, and the leader restarts the session's timer at each report and each attach.
type followerModel struct {
	wire.Transport
	halfTick   time.Duration
	nextPing   time.Time
	unreported bool
	timerStart time.Time // on the leader
	attached   time.Time
	reconnects int
}

// newModelSession returns a session that has just been opened. The first ping follows after phase.
func newModelSession(own bool, halfTick, phase time.Duration) (*zkSession, *followerModel) {
	now := time.Now()
	f := &followerModel{halfTick: halfTick, nextPing: now.Add(phase), unreported: true, timerStart: now, attached: now}
	z := &zkSession{conn: &conn{}, ttl: effectiveTTL(modelTimeout)}
	if own {
		z.conn.transport = f
	}
	z.activity.reset(now)
	return z, f
}

func (f *followerModel) sleep(d time.Duration) {
	time.Sleep(d)
	for ; !f.nextPing.After(time.Now()); f.nextPing = f.nextPing.Add(f.halfTick) {
		if f.unreported {
			f.timerStart, f.unreported = f.nextPing, false
		}
	}
}

func (f *followerModel) Reattach(_ context.Context, start time.Time) error {
	if !f.attached.After(start) {
		f.sleep(time.Millisecond)
		f.attached, f.timerStart = time.Now(), time.Now()
		f.unreported = true // the client restores its watches
		f.reconnects++
	}
	return nil
}

// renew makes a renewal whose request takes latency to reach the follower.
func (f *followerModel) renew(ctx context.Context, z *zkSession, latency time.Duration) error {
	start := time.Now()
	f.sleep(latency)
	f.unreported = true
	return z.confirmRenewal(ctx, start)
}

// After any confirmed renewal, the follower can crash and the client can be partitioned.
func TestDeadlinePrecedesExpiry(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ minPause, maxPause, maxLatency time.Duration }{
		"a quarter of the TTL": {12 * time.Second, 20 * time.Second, 1},
		"any spacing":          {0, 24 * time.Second, 1},
		"frequent":             {0, 12 * time.Second, 1},
		"slow requests":        {0, 4 * time.Second, 12 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				for seed := range uint64(500) {
					random := rand.New(rand.NewPCG(seed, 0))
					below := func(d time.Duration) time.Duration { return time.Duration(random.Int64N(int64(d))) }
					halfTick := modelTimeout/4 - below(modelTimeout*9/40) // the timeout is 2 to 20 ticks
					z, f := newModelSession(seed%2 == 0, halfTick, below(halfTick))
					for range 20 {
						f.sleep(c.minPause + below(c.maxPause-c.minPause))
						deadline := time.Now().Add(z.ttl * 7 / 8)
						if f.renew(t.Context(), z, below(c.maxLatency)) == nil {
							require.Positive(t, f.timerStart.Add(modelTimeout).Sub(deadline), "seed %d, half a tick is %v", seed, halfTick)
						}
					}
				}
			})
		})
	}
}

func TestRenewalsAfterGap(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		gap         time.Duration // between two of the renewals, which are otherwise 4 s apart
		failover    bool          // the session attaches to another server at the end of the gap
		reconnects  int
		unconfirmed int // on a user's connection
	}{
		"on time":   {gap: 4 * time.Second},
		"short gap": {gap: 11 * time.Second},
		"long gap":  {gap: 15 * time.Second, reconnects: 1, unconfirmed: 2},
		"outage":    {gap: 24 * time.Second, reconnects: 1, unconfirmed: 5},
		"failover":  {gap: 24 * time.Second, failover: true, unconfirmed: 5},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const latency = 100 * time.Millisecond
				run := func(own bool) (reconnects, unconfirmed int) {
					z, f := newModelSession(own, time.Second, 0)
					for i := range 20 {
						pause := (&session{zk: z}).RenewalInterval()
						if i == 5 {
							pause = c.gap
						}
						f.sleep(pause - latency)
						if i == 5 && c.failover {
							f.attached = time.Now()
						}
						if f.renew(t.Context(), z, latency) != nil {
							unconfirmed++
						}
					}
					return f.reconnects, unconfirmed
				}
				reconnects, unconfirmed := run(true)
				require.Equal(t, c.reconnects, reconnects)
				require.Zero(t, unconfirmed)
				_, unconfirmed = run(false)
				require.Equal(t, c.unconfirmed, unconfirmed)
			})
		})
	}
}

// testRenewConfirmsAfterSuspension renews a session whose machine has just been suspended for a whole TTL.
func testRenewConfirmsAfterSuspension(t *testing.T, s *zkserver.Server) {
	renewAfterSuspension := func(sess *session) error {
		require.NoError(t, sess.Renew(testCtx(t)))
		now := time.Now()
		sess.zk.activity.unreported = []gap{{begin: now, end: now, reportedBy: now.Add(sess.TTL()), suspended: sess.TTL()}}
		return sess.Renew(testCtx(t))
	}
	dialed := newSession(t, s, rootFor(t), quiet.TTL)
	dials := dialed.zk.dials()
	require.NoError(t, renewAfterSuspension(dialed))
	require.Greater(t, dialed.zk.dials(), dials, "the session must attach again, which the leader confirms")

	opened, err := openStore(t, connectTo(t, s), rootFor(t)).Connect(testCtx(t))
	require.NoError(t, err)
	require.ErrorIs(t, renewAfterSuspension(opened.(*session)), errUnconfirmed)
	require.NoError(t, opened.Close(testCtx(t)))
}
