package reach_test

import (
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

	"github.com/lockctl/lockctl/internal/freeport"
	"github.com/lockctl/lockctl/internal/reach"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// listen serves connections by the function, until the test ends.
func listen(t *testing.T, serve func(net.Conn)) string {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { _ = listener.Close() })
	go func() { // ends with the listener
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			go func() { // ends with the connection, which the client closes
				defer conn.Close()
				serve(conn)
			}()
		}
	}()
	return listener.Addr().String()
}

// replying is a server that answers what begins so, and closes the connection otherwise.
func replying(t *testing.T, to, answer string) string {
	return listen(t, func(conn net.Conn) {
		said := make([]byte, len(to))
		if _, err := io.ReadFull(conn, said); err == nil && string(said) == to {
			_, _ = io.WriteString(conn, answer) // the client misses it if it fails
		}
	})
}

// never is a connection that only time ends.
func never(ctx context.Context) error {
	<-ctx.Done()
	return ctx.Err()
}

// late is a connection that was not made in time.
func late(context.Context) error { return context.DeadlineExceeded }

// TestConnect has servers of all kinds at the address.
func TestConnect(t *testing.T) {
	t.Parallel()
	nobody, err := freeport.Addr()
	require.NoError(t, err)
	web := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(web.Close)
	secure := httptest.NewUnstartedServer(http.NotFoundHandler())
	secure.Config.ErrorLog = log.New(io.Discard, "", 0)
	secure.StartTLS()
	t.Cleanup(secure.Close)
	address := func(s *httptest.Server) string { return s.Listener.Addr().String() }
	redis := replying(t, "GET ", "-NOAUTH Authentication required.\r\n")
	for name, c := range map[string]struct {
		reach.Service
		says string // with the address for @
	}{
		"nobody":           {reach.Service{Protocol: reach.Etcd, Servers: []string{nobody}, FailFast: true}, "cannot reach @: connection refused"},
		"two":              {reach.Service{Protocol: reach.Etcd, Servers: []string{nobody, redis}, FailFast: true}, "cannot reach @: connection refused; " + redis + " is Redis, not etcd: use a URL that starts with redis://"},
		"silence":          {reach.Service{Protocol: reach.Etcd, Servers: []string{listen(t, func(c net.Conn) { _, _ = io.Copy(io.Discard, c) })}}, "@ accepts connections but does not respond"},
		"ZooKeeper":        {reach.Service{Protocol: reach.Etcd, Servers: []string{replying(t, "srvr", "Zookeeper version: 3.8.0")}}, "@ is ZooKeeper, not etcd: use a URL that starts with zk://"},
		"PostgreSQL":       {reach.Service{Protocol: reach.ZooKeeper, Servers: []string{replying(t, "\x00\x00\x00\x08", "N")}}, "@ is PostgreSQL, not ZooKeeper: use a URL that starts with postgres://"},
		"MySQL":            {reach.Service{Protocol: reach.Redis, Servers: []string{replying(t, "", "N\x00\x00\x00\x0a8.4.0")}}, "@ is MySQL, not Redis: use a URL that starts with mysql://"},
		"a web server":     {reach.Service{Protocol: reach.Redis, Servers: []string{address(web)}}, "@ is a web server, not Redis"},
		"TLS":              {reach.Service{Protocol: reach.ZooKeeper, Servers: []string{address(secure)}, WithTLS: "tls=true"}, "@ requires TLS: add tls=true to the URL"},
		"no TLS":           {reach.Service{Protocol: reach.Redis, Servers: []string{redis}, TLS: true}, "@ does not use TLS, but the URL requires it"},
		"as it should be":  {reach.Service{Protocol: reach.Redis, Servers: []string{redis}}, "Redis at @: no response within 5s"},
		"the caller's own": {reach.Service{Protocol: reach.Redis, Servers: []string{nobody}, Given: true}, "Redis at @: no response within 5s"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			err := c.Connect(t.Context(), 0, late)
			require.EqualError(t, err, strings.ReplaceAll(c.says, "@", c.Servers[0]))
			require.ErrorIs(t, err, recipes.ErrUnavailable)
			require.ErrorIs(t, err, context.DeadlineExceeded)
		})
	}
}

// TestFailFast has nobody at the address, while the client waits in vain.
func TestFailFast(t *testing.T) {
	t.Parallel()
	nobody, err := freeport.Addr()
	require.NoError(t, err)
	s := reach.Service{Protocol: reach.Etcd, Servers: []string{nobody}, FailFast: true}
	err = s.Connect(t.Context(), time.Hour, never)
	require.ErrorIs(t, err, recipes.ErrUnavailable)
	require.ErrorIs(t, err, context.DeadlineExceeded)
	require.NotErrorIs(t, err, context.Canceled, "nobody has cancelled it")
}

// TestLateService has a service that is being started, and one of three that is away: nothing gives up.
func TestLateService(t *testing.T) {
	t.Parallel()
	nobody, err := freeport.Addr()
	require.NoError(t, err)
	silent := listen(t, func(c net.Conn) { _, _ = io.Copy(io.Discard, c) })
	var connecting sync.WaitGroup
	for _, s := range []reach.Service{
		{Protocol: reach.Etcd, Servers: []string{nobody}},
		{Protocol: reach.Etcd, Servers: []string{nobody, silent}, FailFast: true},
	} {
		connecting.Go(func() {
			err := s.Connect(t.Context(), time.Minute, func(ctx context.Context) error {
				select {
				case <-ctx.Done():
					return ctx.Err()
				case <-time.After(1500 * time.Millisecond): // it has been looked at by then
					return nil
				}
			})
			if err != nil {
				t.Error(err)
			}
		})
	}
	connecting.Wait()
}

// TestAnswers has errors of the service's, which nobody looks behind.
func TestAnswers(t *testing.T) {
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
	require.EqualError(t, connect(reach.Answered(refusal, "too many clients")), "Redis at nowhere: too many clients")
	require.ErrorIs(t, connect(driver.ErrClosed), recipes.ErrClosed)
	wrong := &recipes.InvalidError{Field: "URL", Problem: "is wrong"}
	require.Equal(t, wrong, connect(wrong))
}
