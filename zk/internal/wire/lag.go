package wire

import (
	"context"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
)

// One rule decides whether a connection leaves a server that still responds: if a request is overdue, the client gives all
// servers the same task, and moves if its own server is clearly slower than another. A server that lags cannot hide, because
// every connection sends a sync at regular intervals. A slow leader, link or client delays all servers alike.

const (
	// A server may take lagFactor times as long as the fastest, plus lagMargin for scheduling delays. If the leader's links
	// are slow, a probe of a follower crosses them up to three times as often as a probe of the leader.
	lagFactor = 4
	lagMargin = 250 * time.Millisecond
	// maxPatience keeps a long session timeout from hiding a lag that makes calls time out.
	maxPatience = 2 * time.Second
)

// patience returns how long a reply may take before it is overdue.
func patience(timeout time.Duration) time.Duration {
	return min(max(timeout/160, lagMargin), maxPatience)
}

// A replyClock measures how long a connection has waited for replies, which arrive in order. It times one group of requests
// at a time, so it can underestimate the wait by one round trip.
type replyClock struct {
	mu         sync.Mutex
	unanswered int
	timed      int       // how many of the unanswered requests were sent by since
	since      time.Time // valid if timed > 0
}

// add records that n requests were sent, or that -n replies have arrived.
func (c *replyClock) add(n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.unanswered, c.timed = max(c.unanswered+n, 0), c.timed+min(n, 0)
	if c.timed <= 0 {
		c.timed, c.since = c.unanswered, time.Now()
	}
}

// waited returns how long the timed requests have been unanswered, or 0 if there are none.
func (c *replyClock) waited() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.timed == 0 {
		return 0
	}
	return time.Since(c.since)
}

// awaitBetterServer returns a server that is clearly faster than own, once a reply on clock is overdue. It returns "" when
// ctx is done. Comparisons cost commits, so they become rarer while they find nothing.
func (d *dialer) awaitBetterServer(ctx context.Context, own string, clock *replyClock) string {
	limit := patience(d.timeout)
	for pause := limit; ; {
		if waited := clock.waited(); waited < limit {
			if retry.Sleep(ctx, limit-waited) != nil {
				return ""
			}
			continue
		}
		timeout := d.timeout
		if granted := d.SessionTimeout(); granted > 0 {
			timeout = granted
		}
		if better := d.compare(ctx, own, timeout); better != "" {
			return better
		}
		if retry.Sleep(ctx, retry.Jitter(pause)) != nil {
			return ""
		}
		pause = min(2*pause, timeout/4)
	}
}

// compare probes all servers at once, and returns one that is clearly faster than own, or "". It probes own too, on a new
// connection, because a backlog of the client's own requests must not count against a server.
func (d *dialer) compare(ctx context.Context, own string, timeout time.Duration) string {
	ctx, cancel := context.WithTimeout(ctx, max(timeout/4, 4*lagMargin))
	var probes sync.WaitGroup
	defer probes.Wait()
	defer cancel()
	prober := newDialer(nil, timeout, d.tls) // its failures are not those of the connection
	prober.sasl, prober.guard = d.sasl, d.guard

	// A failure counts as a response, because a server at its connection limit can be healthy.
	unanswered, answered := context.WithCancel(ctx)
	defer answered()
	start := time.Now()
	errs, done := make([]error, len(d.servers)), make(chan int, len(d.servers))
	for i, server := range d.servers {
		probes.Go(func() {
			errs[i] = prober.probe(ctx, server)
			if server == own {
				answered()
			}
			done <- i
		})
	}
	var passed []int
	var verdict <-chan time.Time
	for range d.servers {
		select {
		case i := <-done:
			if errs[i] == nil {
				passed = append(passed, i)
			}
			if len(passed) == 1 && verdict == nil {
				verdict = time.After((lagFactor-1)*time.Since(start) + lagMargin)
			}
		case <-verdict:
			better := d.servers[slices.Min(passed)] // each client has its own order, so they do not all pick the fastest
			// The leader may have stalled between two probes. If so, a second probe of better cannot overtake the one of own.
			if unanswered.Err() != nil || prober.probe(unanswered, better) != nil {
				return ""
			}
			return better
		}
	}
	return ""
}

// probe opens a session on server, syncs and closes the session. A sync alone would not do, because a leader answers it without
// a quorum. Nor would the session alone, which needs no commit with localSessionsEnabled.
func (d *dialer) probe(ctx context.Context, server string) error {
	conn, err := d.connect(ctx, "tcp", server)
	if err == nil {
		conn, err = d.withSASL(ctx, conn, server)
	}
	if err != nil {
		return err
	}
	defer conn.Close()
	if _, err := openSession(ctx, conn, d.timeout/4); err != nil { // the session of an abandoned probe expires soon
		return err
	}
	if err := succeed(ctx, conn, encodeRequest(1, opSync, appendString(nil, "/"))); err != nil {
		return err
	}
	return succeed(ctx, conn, encodeRequest(2, opCloseSession, nil))
}

// succeed sends a request whose reply is small, and returns the error in the reply.
func succeed(ctx context.Context, conn net.Conn, request []byte) error {
	switch reply, err := exchange(ctx, conn, request); {
	case err != nil:
		return err
	case len(reply) < replyHeaderLen:
		return errBadReply
	case replyCode(reply) != 0:
		return replyCode(reply)
	}
	return nil
}

// prefer makes better the next server that the dialer tries.
func (d *dialer) prefer(better, laggard string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.next, d.laggard = slices.Index(d.servers, better), laggard
}

func (d *dialer) LaggardLast(servers []string) []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	if i := slices.Index(servers, d.laggard); i >= 0 {
		return slices.Concat(servers[:i], servers[i+1:], servers[i:i+1])
	}
	return servers
}
