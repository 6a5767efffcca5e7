package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lockctl/lockctl"
	"github.com/lockctl/lockctl/bench/internal/report"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/testing/testserver"
	"github.com/lockctl/lockctl/recipes"
)

const storeConnections = "store connections"

func (b *bench) waiterRounds() int           { return min(b.rounds, 3) }
func (b *bench) waiterWindow() time.Duration { return 5 * b.duration }

// runWaiters compares a console that has many waiting requests with one that has 10. It returns nil if -run does not
// select the store.
func (b *bench) runWaiters(ctx context.Context, store growthStore) (_ *report.Group, _ []report.Fact, err error) {
	s := &report.Scenario{Name: store.name + "/waiters", Title: "requests wait for one held lock", Operation: "enqueue", Goals: []report.Goal{
		report.CountsAtMost(report.Count{Name: consoleRSS, Value: 200}), report.AtMostCount(1, storeConnections, oursFewWaiting),
	}}
	if !b.only.MatchString(s.Name) {
		return nil, nil, nil
	}
	server, err := store.start(ctx, b.workspace, 1)
	if notInstalled := testserver.NotInstalledError(""); errors.As(err, &notInstalled) {
		return &report.Group{Title: store.title, SkipReason: notInstalled.Error()}, nil, nil
	} else if err != nil {
		return nil, nil, err
	}
	defer func() { err = errors.Join(err, server.close()) }()
	sizes := []int{1000, 10}
	if b.quick {
		sizes[0] = 50
	}
	s.Results = []*report.Result{{Name: fmt.Sprintf("lockctl, %d waiters", sizes[0]), Role: report.Ours}, {Name: oursFewWaiting, Role: report.Floor}}
	var rounds [2]isolatedRunner // only for the medians of the counts
	for round := range b.waiterRounds() {
		for _, i := range []int{round % 2, 1 - round%2} {
			env := benchEnv{backend: server, workspace: b.workspace, name: fmt.Sprintf("waiters-%d-%d", sizes[i], round), clients: sizes[i]}
			enqueue, counts, err := measureWaiters(ctx, env, waitersURL(store, env), b.waiterWindow())
			if err != nil {
				return nil, nil, fmt.Errorf("%d waiters: %w", sizes[i], err)
			}
			b.logf("%s: %d waiters: %s", s.Name, sizes[i], report.Summary(counts))
			rounds[i].rounds = append(rounds[i].rounds, counts)
			r := s.Results[i]
			r.Samples, r.Counts = append(r.Samples, report.Sample{Mean: enqueue, Times: []time.Duration{enqueue}}), rounds[i].stats()
		}
	}
	versions, err := server.versions(ctx)
	return &report.Group{Title: store.title, Scenarios: []*report.Scenario{s}}, versions[:min(len(versions), 1)], err
}

func waitersURL(store growthStore, env benchEnv) string {
	if store.url != nil {
		return store.url(env.backend.addrs(), "")
	}
	return strings.Replace(store.name, zkGrowth.name, "zk", 1) + "://" + env.backend.addrs()[0]
}

// measureWaiters holds a lock, and sends env.clients requests for it to a new console. It returns the time per request
// until the store listed all of them, and the console's resource usage during the following window.
func measureWaiters(ctx context.Context, env benchEnv, url string, window time.Duration) (enqueue time.Duration, counts []report.Count, err error) {
	client, err := lockctl.Dial(ctx, url, nil)
	if err != nil {
		return 0, nil, err
	}
	defer client.Close() // releases the lock
	mutex, err := client.Mutex(env.name, nil)
	if err == nil {
		_, err = mutex.Lock(ctx)
	}
	if err != nil {
		return 0, nil, err
	}
	console, err := startLockAPI(ctx, env.workspace, url, false)
	if err != nil {
		return 0, nil, err
	}
	defer func() { err = errors.Join(err, console.terminate()) }()
	finished := errors.New("the measurement is complete") // cancels the waiters
	g, waiting := errgroup.WithContext(ctx)
	start := time.Now()
	for range env.clients {
		g.Go(func() error {
			conn, err := dialAPI(waiting, console.addr, console.secret)
			if err == nil {
				err = conn.post(acquirePath, acquireBody(env.name, waitWithID()), nil)
			}
			return errors.Join(errors.New("a request stopped waiting while the lock was held"), err)
		})
	}
	g.Go(func() (err error) {
		if err := awaitWaiters(waiting, client, env.name, env.clients); err != nil {
			return err
		}
		enqueue = time.Since(start) / time.Duration(env.clients)
		if counts, err = observeConsole(waiting, console.process, env.backend.addrs()[0], window); err != nil {
			return err
		}
		return finished
	})
	if err := g.Wait(); !errors.Is(err, finished) {
		return 0, nil, err
	}
	return enqueue, counts, awaitWaiters(ctx, client, env.name, 0) // the next console must not see these waiters
}

// awaitWaiters polls the store until it lists exactly n waiters for the lock.
func awaitWaiters(ctx context.Context, client *recipes.Client, name string, n int) error {
	for deadline := time.Now().Add(2 * time.Minute); ; retry.Sleep(ctx, 20*time.Millisecond) {
		lock, err := client.Inspect(ctx, name)
		if err != nil || len(lock.Waiters()) == n {
			return err
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("the store still lists %d waiters instead of %d", len(lock.Waiters()), n)
		}
	}
}

// observeConsole returns a console's peak memory since it started, and its CPU use and peak connections during the window.
func observeConsole(ctx context.Context, console *process, storeAddr string, window time.Duration) ([]report.Count, error) {
	before, _ := console.cpu()
	start, connections := time.Now(), 0
	for time.Since(start) < window {
		n, err := console.connectionsTo(storeAddr)
		if err := errors.Join(err, retry.Sleep(ctx, 100*time.Millisecond)); err != nil {
			return nil, err
		}
		connections = max(connections, n)
	}
	after, _ := console.cpu()
	memory, err := console.peakMemory()
	return []report.Count{
		{Name: consoleRSS, Value: math.Round(float64(memory) / 1e6)},
		{Name: consoleCPU, Value: math.Round(1000*(after-before).Seconds()/time.Since(start).Seconds()) / 10},
		{Name: storeConnections, Value: float64(connections)},
	}, err
}
