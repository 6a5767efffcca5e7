package reach_test

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/connect/reach"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
)

func serveSilence(t *testing.T) string {
	return listen(t, func(conn net.Conn) { _, _ = io.Copy(io.Discard, conn) })
}

func serveLeaderless(t *testing.T) string {
	return serveResponse(t, "srvr", "This ZooKeeper instance is not currently serving requests\n")
}

func TestDownTimeout(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		other   string
		timeout time.Duration
		want    error // why the attempt ends
	}{
		"all servers are silent": {serveSilence(t), testwait.Timeout, context.Canceled},
		"one server responds":    {serveLeaderless(t), 4 * time.Second, context.DeadlineExceeded},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := reach.Service{Protocol: reach.ZooKeeper, Servers: []string{serveSilence(t), c.other}, DownTimeout: time.Millisecond}
			var ended error
			connect := func(ctx context.Context) error {
				ended = blockUntilCanceled(ctx)
				return ended
			}
			require.ErrorIs(t, s.Connect(t.Context(), c.timeout, connect), recipes.ErrUnavailable)
			require.ErrorIs(t, ended, c.want)
		})
	}
}

// serverErrors implements reach.ServerErrors for one server.
type serverErrors struct{ server string }

func (e serverErrors) Error() string     { return e.server + ": failed" }
func (e serverErrors) Servers() []string { return []string{e.server} }

func TestProbesDoNotRepeatServerErrors(t *testing.T) {
	t.Parallel()
	silent, leaderless := serveSilence(t), serveLeaderless(t)
	redis := serveResponse(t, "", "-ERR unknown command\r\n")
	for name, c := range map[string]struct{ probed, listed, want string }{
		"the driver covers the server": {silent, silent, "ZooKeeper at " + silent + ": failed"},
		"the driver has not tried it": {silent, leaderless,
			silent + " accepts connections but does not respond; ZooKeeper at " + leaderless + ": failed"},
		"the probe knows more": {redis, redis,
			redis + " is Redis, not ZooKeeper: use a URL that starts with redis://; ZooKeeper at " + redis + ": failed"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := reach.Service{Protocol: reach.ZooKeeper, Servers: []string{c.probed, leaderless}}
			require.EqualError(t, s.Connect(t.Context(), time.Minute, func(context.Context) error { return serverErrors{c.listed} }), c.want)
		})
	}
}

func TestServersWithSameProblemAreListedTogether(t *testing.T) {
	t.Parallel()
	a, b := serveSilence(t), serveSilence(t)
	s := reach.Service{Protocol: reach.ZooKeeper, Servers: []string{a, b}, DownTimeout: time.Millisecond}
	require.ErrorContains(t, s.Connect(t.Context(), time.Minute, blockUntilCanceled), "each of "+a+", "+b+" accepts connections but")
}

func TestConnectReturnsAtTimeout(t *testing.T) {
	t.Parallel()
	for timeout, want := range map[time.Duration]time.Duration{0: 5 * time.Second, time.Second: time.Second, time.Hour: time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			s, start := reach.Service{Protocol: reach.Etcd, CallerSupplied: true}, time.Now()
			require.ErrorContains(t, s.Connect(t.Context(), timeout, blockUntilCanceled), "no response within "+want.String())
			require.Equal(t, want, time.Since(start))
		})
	}
}

func TestSlowProbeDoesNotHideCertificateError(t *testing.T) {
	t.Parallel()
	s := reach.Service{Protocol: reach.ZooKeeper, Servers: []string{serveSilence(t)}, TLS: true}
	rejected := &tls.CertificateVerificationError{Err: errors.New("wrong fingerprint")}
	err := s.Connect(t.Context(), testwait.Timeout, func(context.Context) error { return rejected })
	require.ErrorContains(t, err, "wrong fingerprint")
	require.NotContains(t, err.Error(), "does not respond")
}
