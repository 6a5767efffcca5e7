package etcd

import (
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/lockctl/lockctl/internal/testing/quiet"
)

func TestMemberClockIsCached(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const latency = 100 * time.Millisecond
		readings, fail := 0, false
		c := memberClock{start: func(report func(time.Time)) {
			readings++
			date := time.Now().Add(time.Hour + latency)
			if fail {
				date = time.Time{}
			}
			time.AfterFunc(latency, func() { report(date) })
		}}
		check := func(known bool, wait time.Duration, wantReadings int) {
			t.Helper()
			start := time.Now()
			date, ok := c.now(t.Context())
			require.Equal(t, known, ok)
			require.True(t, !ok || time.Until(date) == time.Hour)
			require.Equal(t, wait, time.Since(start))
			require.Equal(t, wantReadings, readings)
		}
		check(true, latency, 1)
		time.Sleep(4 * time.Minute)
		check(true, 0, 1)
		time.Sleep(2 * time.Minute)
		check(true, 0, 2) // refreshed in the background

		time.Sleep(11 * time.Minute)
		fail = true
		check(false, latency, 3)
		check(false, 0, 3)
		time.Sleep(2 * time.Minute)
		fail = false
		check(false, 0, 4)
		time.Sleep(time.Second)
		check(true, 0, 4)
	})
}

func TestMemberClockEndpoints(t *testing.T) {
	t.Parallel()
	date := time.Date(2020, 1, 2, 3, 4, 5, 0, time.UTC)
	respond := func(status int) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Date", date.Format(http.TimeFormat))
			w.WriteHeader(status)
		})
	}
	serve := func(h http.Handler) string {
		server := httptest.NewServer(h)
		t.Cleanup(server.Close)
		return server.Listener.Addr().String()
	}
	member, proxy := serve(respond(http.StatusOK)), serve(respond(http.StatusBadGateway))
	silent := serve(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }))

	dir, err := os.MkdirTemp("", "etcd") // t.TempDir can be too long for a socket
	require.NoError(t, err)
	defer func() { require.NoError(t, os.RemoveAll(dir)) }()
	socket, err := net.Listen("unix", filepath.Join(dir, "etcd"))
	require.NoError(t, err)
	local := &httptest.Server{Listener: socket, Config: &http.Server{Handler: respond(http.StatusOK), ReadHeaderTimeout: quiet.Timeout}}
	local.Start()
	defer local.Close()

	read := func(timeout time.Duration, endpoints ...string) bool {
		s := newStore(Options{})
		s.requestTimeout = timeout
		s.client, err = clientv3.New(clientv3.Config{Endpoints: endpoints, Logger: zap.NewNop()})
		require.NoError(t, err)
		defer s.client.Close()
		defer func() { require.NoError(t, s.Close()) }()
		got, ok := s.clock.now(t.Context())
		require.True(t, !ok || got.Sub(date).Abs() < time.Minute)
		return ok
	}
	require.True(t, read(quiet.Timeout, silent, proxy, member))
	require.True(t, read(quiet.Timeout, "http://"+member))
	require.True(t, read(quiet.Timeout, "unix://"+socket.Addr().String()))
	require.False(t, read(quiet.Timeout, proxy))
	require.False(t, read(60*time.Millisecond, silent))
}
