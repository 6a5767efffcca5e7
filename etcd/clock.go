package etcd

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/connect/backendurl"
	"github.com/lockctl/lockctl/internal/connect/tlsconfig"
	"github.com/lockctl/lockctl/recipes/driver"
)

const (
	// maxClockAge is how long a reading of a member's clock is used. It is refreshed after half of that time.
	maxClockAge = 10 * time.Minute
	// clockRetryDelay is how long a failure to read the clock is cached.
	clockRetryDelay = time.Minute
)

var _ driver.Clock = (*store)(nil)

// A memberClock reports the wall clock of a member. etcd's API has no clock, but its HTTP responses have a Date header.
type memberClock struct {
	// start runs a reading in the background, and calls report exactly once: with the zero time if it has failed.
	start func(report func(time.Time))

	mu      sync.Mutex
	date    time.Time     // the latest reading
	readAt  time.Time     // when date was received
	due     time.Time     // when to start the next reading
	failed  bool          // the latest reading has failed, so callers do not wait for the next
	pending chan struct{} // closed when the latest reading has finished
}

// prefetch starts a reading if one is due.
func (c *memberClock) prefetch() {
	c.mu.Lock()
	if time.Now().Before(c.due) {
		c.mu.Unlock()
		return
	}
	done := make(chan struct{})
	c.pending, c.due = done, time.Now().Add(clockRetryDelay)
	c.mu.Unlock()
	c.start(func(date time.Time) {
		defer close(done)
		c.mu.Lock()
		defer c.mu.Unlock()
		c.failed = date.IsZero()
		if !c.failed {
			c.date, c.readAt, c.due = date, time.Now(), time.Now().Add(maxClockAge/2)
		}
	})
}

// now returns the member's time, which is up to a second and a round trip behind, or false if it is unknown.
func (c *memberClock) now(ctx context.Context) (time.Time, bool) {
	c.prefetch()
	c.mu.Lock()
	defer c.mu.Unlock()
	if pending := c.pending; time.Since(c.readAt) > maxClockAge && !c.failed {
		c.mu.Unlock()
		select {
		case <-pending:
		case <-ctx.Done():
		}
		c.mu.Lock()
	}
	if age := time.Since(c.readAt); age <= maxClockAge {
		return c.date.Add(age), true
	}
	return time.Time{}, false
}

// ReadClock implements driver.Clock.
func (s *store) ReadClock(ctx context.Context) (time.Time, error) {
	if now, ok := s.memberTime(ctx); ok {
		return now, nil
	}
	return time.Time{}, ctx.Err()
}

// memberTime is like s.clock.now, but waits only briefly. A slower reading still serves later calls.
func (s *store) memberTime(ctx context.Context) (time.Time, bool) {
	ctx, cancel := context.WithTimeout(ctx, s.requestTimeout/6)
	defer cancel()
	return s.clock.now(ctx)
}

// askMembers is the start function of the store's memberClock. It asks all endpoints, and then all peers if none has answered. It
// reports the first answer.
func (s *store) askMembers(report func(time.Time)) {
	if !s.running.Go(func() {
		ctx, cancel := context.WithTimeout(s.ctx, s.requestTimeout)
		defer cancel()
		date := firstDate(ctx, s.client.Endpoints(), func(ctx context.Context, endpoint string) (time.Time, bool) {
			return readDate(ctx, endpoint, s.tls)
		})
		if date.IsZero() {
			date = firstDate(ctx, s.listPeers(ctx), func(ctx context.Context, p peerPort) (time.Time, bool) { return p.readDate(ctx, s.tls) })
		}
		report(date)
	}) {
		report(time.Time{})
	}
}

// firstDate reads the clocks of all servers concurrently. It returns the first result, or the zero time if there is none.
func firstDate[T any](ctx context.Context, servers []T, read func(context.Context, T) (time.Time, bool)) (date time.Time) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var (
		requests sync.WaitGroup
		first    sync.Once
	)
	for _, server := range servers {
		requests.Go(func() {
			if result, ok := read(ctx, server); ok {
				first.Do(func() { date = result })
				cancel()
			}
		})
	}
	requests.Wait()
	return date
}

// readDate returns the clock of one of the etcd client's endpoints. secure is nil unless the driver has TLS settings.
func readDate(ctx context.Context, endpoint string, secure *tlsconfig.Loader) (time.Time, bool) {
	addr := endpoint
	if scheme, rest, ok := strings.Cut(endpoint, "://"); ok {
		addr = rest
		switch scheme {
		case "http", "unix":
		case "https":
			secure = tlsconfig.Fixed(&tls.Config{}) // the settings of a caller-supplied client are unknown
		default:
			return time.Time{}, false
		}
	}
	date, _, ok := requestDate(ctx, addr, "/version", secure)
	return date, ok
}

// requestDate returns the date and the header of a successful response to a GET request.
func requestDate(ctx context.Context, addr, path string, secure *tlsconfig.Loader) (time.Time, http.Header, bool) {
	transport, base := memberHTTP(addr, secure)
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, base+path, nil)
	if err != nil {
		return time.Time{}, nil, false
	}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return time.Time{}, nil, false
	}
	defer response.Body.Close()
	date, err := http.ParseTime(response.Header.Get("Date"))
	return date, response.Header, err == nil && response.StatusCode == http.StatusOK
}

// memberHTTP returns the transport and the base URL for one HTTP request to a member.
func memberHTTP(addr string, secure *tlsconfig.Loader) (_ *http.Transport, base string) {
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true}
	protocol, host := "http", addr
	if secure != nil {
		protocol, transport.TLSClientConfig = "https", secure.ConfigFor(addr)
	}
	if backendurl.Network(addr) == "unix" {
		host, transport.DialContext = "localhost", func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", addr)
		}
	}
	return transport, protocol + "://" + host
}
