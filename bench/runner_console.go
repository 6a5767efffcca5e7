package main

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"net/http"
	"net/url"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorilla/websocket"
	"golang.org/x/sync/errgroup"

	"github.com/lockctl/lockctl/bench/internal/report"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/server/freeport"
	"github.com/lockctl/lockctl/recipes"
)

const (
	consoleLocks   = 10_000
	changesPerTick = 10
	tick           = 10 * time.Millisecond // 1,000 changes per second
	viewers        = 4
)

// Names of the stats that a consoleRunner reports.
const (
	consoleCPU     = "console CPU, % of a core"
	consoleWatches = "watches"
	changesRate    = "changes/s"
	missedChanges  = "missed changes"
)

// Server metrics that count open watches.
const (
	etcdWatchers = "etcd_debugging_mvcc_watcher_total"
	zkWatches    = "zk_watch_count"
)

// A consoleRunner runs a console that shows many constantly changing locks to a few viewers. It measures the time from
// a lock or unlock call until the last viewer has received the change.
type consoleRunner struct {
	clientSet
	backend backend
	addr    string // the console's address
	console *process
	locks   []*trackedLock // in the order in which they are toggled
	byName  map[string]*trackedLock
	next    int // index of the next lock to toggle
	viewers []*viewer
	watches float64 // watches opened by the console

	cpuTime time.Duration // the console's CPU time during elapsed
	elapsed time.Duration // total time spent making changes
	changes int
	missed  int // changes that at least one viewer never received
}

// A trackedLock is a lock that the benchmark toggles, with the row that each viewer received for it.
type trackedLock struct {
	mutex *recipes.Mutex
	hold  *recipes.Hold // nil while the lock is free

	mu      sync.Mutex
	start   time.Time // when the last change started
	pending bool      // the last change is still in progress
	want    string    // text that the row must contain; "" if the row must be removed
	rows    [viewers]receivedRow
}

// A receivedRow is the row that a viewer received for a lock since the last change started.
type receivedRow struct {
	html string
	at   time.Time // zero if no row was received
}

// isCurrent reports whether r reflects the last change.
func (l *trackedLock) isCurrent(r receivedRow) bool {
	return !r.at.IsZero() && (l.want == "") == (r.html == "") && strings.Contains(r.html, l.want)
}

func (c *consoleRunner) returnsLatencies() {}

func (c *consoleRunner) cpu() (time.Duration, bool) { return c.console.cpu() }

// openConsoleRunner returns an open function for a consoleRunner with n locks.
func openConsoleRunner(n int, dial dialer, backendURL func(env benchEnv) string, watches string) func(ctx context.Context, env benchEnv) (runner, error) {
	return func(ctx context.Context, env benchEnv) (runner, error) {
		c := &consoleRunner{backend: env.backend, byName: map[string]*trackedLock{}}
		if err := c.open(ctx, env, n, dial, backendURL(env), watches); err != nil {
			_ = c.close() // the first error is the one to report
			return nil, err
		}
		return c, nil
	}
}

func (c *consoleRunner) open(ctx context.Context, env benchEnv, n int, dial dialer, backendURL, watches string) error {
	client, err := dial(ctx, env, sessionTTL)
	if err != nil {
		return err
	}
	c.closers = append(c.closers, client.Close)
	if err := c.createLocks(ctx, client, env.name, n); err != nil {
		return err
	}
	if err := retry.Sleep(ctx, 500*time.Millisecond); err != nil { // let the server count the client's own watches
		return err
	}
	before, err := c.backend.sum(ctx, watches)
	if err != nil {
		return err
	}
	if err := c.startConsole(ctx, env, backendURL); err != nil {
		return err
	}
	for i := range viewers {
		v, err := c.connectViewer(ctx, i)
		if err != nil {
			return err
		}
		c.viewers = append(c.viewers, v)
	}
	if err := c.awaitInitialRows(ctx); err != nil {
		return err
	}
	after, err := c.backend.sum(ctx, watches)
	c.watches = after - before
	return err
}

// createLocks creates n mutexes and acquires half of them.
func (c *consoleRunner) createLocks(ctx context.Context, client *recipes.Client, name string, n int) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(maxInFlight)
	for i := range n {
		mutex, err := client.Mutex(fmt.Sprintf("%s-%d", name, i), nil)
		if err != nil {
			return err
		}
		lock := &trackedLock{mutex: mutex}
		c.locks = append(c.locks, lock)
		c.byName[mutex.Name()] = lock
		if i%2 == 0 {
			g.Go(func() (err error) {
				lock.hold, err = mutex.Lock(ctx)
				return err
			})
		}
	}
	rand.Shuffle(n, func(i, j int) { c.locks[i], c.locks[j] = c.locks[j], c.locks[i] })
	return g.Wait()
}

// startConsole starts lockctl console as a separate process.
func (c *consoleRunner) startConsole(ctx context.Context, env benchEnv, backendURL string) error {
	lockctl, err := env.workspace.lockctl(ctx)
	if err != nil {
		return err
	}
	c.addr, err = freeport.Addr()
	if err != nil {
		return err
	}
	c.console, err = startProcess(exec.Command(lockctl, "console", "--backend", backendURL, "--listen", c.addr))
	if err != nil {
		return err
	}
	c.closers = append(c.closers, c.console.terminate)
	return nil
}

// awaitInitialRows waits until every viewer has received all held locks.
func (c *consoleRunner) awaitInitialRows(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 2*cycleTimeout)
	defer cancel()
	for _, v := range c.viewers {
		for int(v.rowCount.Load()) < len(c.locks)/2 {
			if v.closed() {
				return fmt.Errorf("read a viewer's stream: %w", v.err)
			}
			if err := retry.Sleep(ctx, 20*time.Millisecond); err != nil {
				return fmt.Errorf("a viewer received only %d of %d locks: %w", v.rowCount.Load(), len(c.locks)/2, err)
			}
		}
	}
	return nil
}

// measure makes changes for d, and then waits until the viewers have received them.
func (c *consoleRunner) measure(ctx context.Context, d time.Duration) ([]time.Duration, error) {
	changed, err := c.changeFor(ctx, d)
	if err != nil {
		return nil, err
	}
	return c.collect(ctx, changed)
}

// changeFor toggles locks at a fixed rate for d, and returns the locks that it toggled.
func (c *consoleRunner) changeFor(ctx context.Context, d time.Duration) ([]*trackedLock, error) {
	g, changeCtx := errgroup.WithContext(ctx)
	g.SetLimit(maxInFlight)
	before, _ := c.cpu()
	start := time.Now()
	var changed []*trackedLock
	for n := 0; time.Since(start) < d && len(changed)+changesPerTick <= len(c.locks); n++ { // at most once per lock
		for range changesPerTick {
			lock := c.locks[c.next]
			c.next = (c.next + 1) % len(c.locks)
			changed = append(changed, lock)
			g.Go(func() error { return lock.toggle(changeCtx) })
		}
		if err := retry.Sleep(changeCtx, time.Until(start.Add(time.Duration(n+1)*tick))); err != nil {
			break // a change failed or ctx was canceled
		}
	}
	c.elapsed += time.Since(start)
	after, _ := c.cpu()
	c.cpuTime += after - before
	c.changes += len(changed)
	return changed, g.Wait()
}

// toggle acquires the lock if it is free, and releases it otherwise.
func (l *trackedLock) toggle(ctx context.Context) (err error) {
	l.mu.Lock()
	l.start, l.pending, l.rows = time.Now(), true, [viewers]receivedRow{}
	l.mu.Unlock()
	want := ""
	if l.hold != nil {
		err = l.hold.Unlock(ctx)
		l.hold = nil
	} else {
		l.hold, err = l.mutex.Lock(ctx)
		if err == nil {
			want = strconv.FormatUint(l.hold.Token(), 10)
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.pending, l.want = false, want
	return err
}

// missedAfter is how long collect waits before it counts a change as missed.
const missedAfter = 3 * time.Second

// collect returns the time that each change took to reach the last viewer.
func (c *consoleRunner) collect(ctx context.Context, changed []*trackedLock) ([]time.Duration, error) {
	deadline := time.Now().Add(missedAfter)
	latencies := make([]time.Duration, 0, len(changed))
	for _, lock := range changed {
		last, seen := lock.latency()
		for !seen && time.Now().Before(deadline) {
			for _, v := range c.viewers {
				if v.closed() {
					return nil, fmt.Errorf("read a viewer's stream: %w", v.err)
				}
			}
			if err := retry.Sleep(ctx, 10*time.Millisecond); err != nil {
				return nil, err
			}
			last, seen = lock.latency()
		}
		if seen {
			latencies = append(latencies, last)
		} else {
			c.missed++
		}
	}
	return latencies, nil
}

// latency returns the time that the last change took to reach all viewers, and reports whether it has reached them.
func (l *trackedLock) latency() (last time.Duration, all bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range l.rows {
		if !l.isCurrent(r) {
			return 0, false
		}
		last = max(last, r.at.Sub(l.start))
	}
	return last, true
}

func (c *consoleRunner) probe(context.Context, time.Duration) error { return nil }

func (c *consoleRunner) stats() []report.Count {
	stats := []report.Count{
		{Name: consoleWatches, Value: c.watches},
		{Name: changesRate, Value: math.Round(float64(c.changes) / c.elapsed.Seconds())},
		{Name: missedChanges, Value: float64(c.missed)},
	}
	if _, known := c.cpu(); known {
		stats = append(stats, report.Count{Name: consoleCPU, Value: math.Round(1000*c.cpuTime.Seconds()/c.elapsed.Seconds()) / 10})
	}
	return stats
}

// A viewer is a simulated browser that is connected to the console's WebSocket.
type viewer struct {
	conn     *websocket.Conn
	rowCount atomic.Int64 // rows received so far
	done     chan struct{}
	err      error // set before done is closed
}

// connectViewer connects viewer i, retrying until the console is listening.
func (c *consoleRunner) connectViewer(ctx context.Context, i int) (*viewer, error) {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	origin := http.Header{"Origin": {"http://" + c.addr}}
	for {
		conn, resp, err := websocket.DefaultDialer.DialContext(ctx, "ws://"+c.addr+"/socket?view=list", origin)
		if err == nil {
			v := &viewer{conn: conn, done: make(chan struct{})}
			c.closers = append(c.closers, v.close)
			go v.read(func(row row) { c.recordRow(i, v, row) })
			return v, nil
		}
		if resp != nil {
			_ = resp.Body.Close()
		}
		if sleepErr := retry.Sleep(ctx, 20*time.Millisecond); sleepErr != nil {
			return nil, fmt.Errorf("connect a viewer: %w", err)
		}
	}
}

func (v *viewer) close() error {
	err := v.conn.Close()
	<-v.done
	return err
}

func (v *viewer) closed() bool {
	select {
	case <-v.done:
		return true
	default:
		return false
	}
}

// A row is one lock's row in a WebSocket message.
type row struct {
	Key, HTML string
	name      string
	at        time.Time
}

// read calls onRow for each received row, until the connection is closed.
func (v *viewer) read(onRow func(row)) {
	defer close(v.done)
	for {
		_, data, err := v.conn.ReadMessage()
		received := time.Now()
		var m struct{ Rows []row }
		if err == nil {
			err = json.Unmarshal(data, &m)
		}
		for i := 0; i < len(m.Rows) && err == nil; i++ {
			r := m.Rows[i]
			r.at = received
			r.name, err = url.QueryUnescape(r.Key[strings.LastIndexByte(r.Key, '/')+1:])
			if err == nil {
				onRow(r)
			}
		}
		if err != nil {
			v.err = err
			return
		}
	}
}

// recordRow records that viewer i received r.
func (c *consoleRunner) recordRow(i int, v *viewer, r row) {
	v.rowCount.Add(1)
	lock := c.byName[r.name]
	if lock == nil {
		return
	}
	lock.mu.Lock()
	defer lock.mu.Unlock()
	if !lock.start.IsZero() && (lock.pending || !lock.isCurrent(lock.rows[i])) {
		lock.rows[i] = receivedRow{r.HTML, r.at}
	}
}
