package reach_test

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/lockctl/lockctl/internal/connect/reach"
	"github.com/lockctl/lockctl/internal/server/freeport"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// listen starts a server that calls serve for each connection until the test ends, and returns its address.
func listen(t *testing.T, serve func(net.Conn)) string {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { _ = listener.Close() })
	go func() { // exits when the listener is closed
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			go func() { // exits when the client closes the connection
				defer conn.Close()
				serve(conn)
			}()
		}
	}()
	return listener.Addr().String()
}

// serveResponse starts a server that responds to requests that start with prefix, and closes other connections.
func serveResponse(t *testing.T, prefix, response string) string {
	return listen(t, func(conn net.Conn) {
		request := make([]byte, len(prefix))
		if _, err := io.ReadFull(conn, request); err == nil && string(request) == prefix {
			_, _ = io.WriteString(conn, response) // a failure shows up on the client's side
		}
	})
}

// blockUntilCanceled simulates a connection attempt that hangs.
func blockUntilCanceled(ctx context.Context) error {
	<-ctx.Done()
	return ctx.Err()
}

// timeOut simulates a connection attempt that has timed out.
func timeOut(context.Context) error { return context.DeadlineExceeded }

func TestConnectDiagnosesServer(t *testing.T) {
	t.Parallel()
	unused, err := freeport.Addr()
	require.NoError(t, err)
	web := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(web.Close)
	secure := httptest.NewUnstartedServer(http.NotFoundHandler())
	secure.Config.ErrorLog = log.New(io.Discard, "", 0)
	secure.StartTLS()
	t.Cleanup(secure.Close)
	address := func(s *httptest.Server) string { return s.Listener.Addr().String() }
	redis := serveResponse(t, "GET ", "-NOAUTH Authentication required.\r\n")
	for name, c := range map[string]struct {
		reach.Service
		wantErr string // @ stands for the first server's address
	}{
		"refused":             {reach.Service{Protocol: reach.Etcd, Servers: []string{unused}, FailFast: true}, "cannot reach @: connection refused"},
		"two problems":        {reach.Service{Protocol: reach.Etcd, Servers: []string{unused, redis}, FailFast: true}, "cannot reach @: connection refused; " + redis + " is Redis, not etcd: use a URL that starts with redis://"},
		"unresponsive":        {reach.Service{Protocol: reach.Etcd, Servers: []string{listen(t, func(c net.Conn) { _, _ = io.Copy(io.Discard, c) })}}, "@ accepts connections but does not respond"},
		"ZooKeeper":           {reach.Service{Protocol: reach.Etcd, Servers: []string{serveResponse(t, "srvr", "Zookeeper version: 3.8.0")}}, "@ is ZooKeeper, not etcd: use a URL that starts with zk://"},
		"PostgreSQL":          {reach.Service{Protocol: reach.ZooKeeper, Servers: []string{serveResponse(t, "\x00\x00\x00\x08", "N")}}, "@ is PostgreSQL, not ZooKeeper: use a URL that starts with postgres://"},
		"MySQL":               {reach.Service{Protocol: reach.Redis, Servers: []string{serveResponse(t, "", "N\x00\x00\x00\x0a8.4.0")}}, "@ is MySQL, not Redis: use a URL that starts with mysql://"},
		"a web server":        {reach.Service{Protocol: reach.Redis, Servers: []string{address(web)}}, "@ is a web server, not Redis"},
		"TLS":                 {reach.Service{Protocol: reach.ZooKeeper, Servers: []string{address(secure)}, TLSParam: "tls=true"}, "@ requires TLS: add tls=true to the URL"},
		"no TLS":              {reach.Service{Protocol: reach.Redis, Servers: []string{redis}, TLS: true}, "@ does not use TLS, but the URL requires it"},
		"expected protocol":   {reach.Service{Protocol: reach.Redis, Servers: []string{redis}}, "Redis at @: no response within 5s"},
		"supplied connection": {reach.Service{Protocol: reach.Redis, Servers: []string{unused}, CallerSupplied: true}, "Redis at @: no response within 5s"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			err := c.Connect(t.Context(), 0, timeOut)
			require.EqualError(t, err, strings.ReplaceAll(c.wantErr, "@", c.Servers[0]))
			require.ErrorIs(t, err, recipes.ErrUnavailable)
			require.ErrorIs(t, err, context.DeadlineExceeded)
		})
	}
}

func TestFailFastAbortsWhenNothingListens(t *testing.T) {
	t.Parallel()
	unused, err := freeport.Addr()
	require.NoError(t, err)
	s := reach.Service{Protocol: reach.Etcd, Servers: []string{unused}, FailFast: true}
	err = s.Connect(t.Context(), time.Hour, blockUntilCanceled)
	require.ErrorIs(t, err, recipes.ErrUnavailable)
	require.ErrorIs(t, err, context.DeadlineExceeded)
	require.NotErrorIs(t, err, context.Canceled, "the caller did not cancel the attempt")
}

// TestConnectWaitsWhileAServerMayRecover covers a server that is still starting, and a cluster that is partly down.
func TestConnectWaitsWhileAServerMayRecover(t *testing.T) {
	t.Parallel()
	unused, err := freeport.Addr()
	require.NoError(t, err)
	silent := listen(t, func(c net.Conn) { _, _ = io.Copy(io.Discard, c) })
	var wg sync.WaitGroup
	for _, s := range []reach.Service{
		{Protocol: reach.Etcd, Servers: []string{unused}},
		{Protocol: reach.Etcd, Servers: []string{unused, silent}, FailFast: true},
	} {
		wg.Go(func() {
			err := s.Connect(t.Context(), time.Minute, func(ctx context.Context) error {
				select {
				case <-ctx.Done():
					return ctx.Err()
				case <-time.After(1500 * time.Millisecond): // longer than the probe interval
					return nil
				}
			})
			if err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
}

func TestConnectWaitsForFreeSlot(t *testing.T) {
	t.Parallel()
	full := errors.New("too many clients")
	s := reach.Service{Protocol: reach.PostgreSQL, CallerSupplied: true, Full: func(err error) bool { return errors.Is(err, full) }}
	connect := func(timeout time.Duration, refusals int) error {
		return s.Connect(t.Context(), timeout, func(ctx context.Context) error {
			refusals--
			if refusals < 0 {
				return nil
			}
			return cmp.Or(ctx.Err(), reach.StoreError(full, full.Error()))
		})
	}
	require.NoError(t, connect(time.Minute, 2))
	err := connect(100*time.Millisecond, 1000)
	require.ErrorIs(t, err, recipes.ErrUnavailable)
	require.ErrorIs(t, err, full)
}

func TestStoreErrorsAreNotDiagnosed(t *testing.T) {
	t.Parallel()
	s := reach.Service{Protocol: reach.Redis, Servers: []string{"nowhere"}}
	refusal := errors.New("no such user")
	connect := func(err error) error {
		return s.Connect(t.Context(), time.Minute, func(context.Context) error { return err })
	}
	require.NoError(t, connect(nil))
	err := connect(reach.Denied(refusal, refusal.Error()))
	require.EqualError(t, err, "Redis at nowhere: access denied: no such user")
	require.ErrorIs(t, err, recipes.ErrDenied)
	require.ErrorIs(t, err, refusal)
	require.EqualError(t, connect(reach.StoreError(refusal, "too many clients")), "Redis at nowhere: too many clients")
	require.ErrorIs(t, connect(driver.ErrClosed), recipes.ErrClosed)
	wrong := &recipes.InvalidError{Field: "URL", Problem: "is wrong"}
	require.Equal(t, wrong, connect(wrong))
}
