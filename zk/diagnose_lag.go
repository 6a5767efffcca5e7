package zk

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/checkup"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/connect/reach"
	"github.com/lockctl/lockctl/recipes"
)

// To open a session and sync, a follower may take paceFactor times as long as the fastest server, plus paceMargin. A follower
// crosses the leader's links several times, and a server that has just started is slow.
const (
	paceFactor = 4
	paceMargin = 2 * time.Second
	// maxPaceWait applies while no server has finished, as when the URL lists only one.
	maxPaceWait = 2 * minClientTimeout
)

var errFollowerLags = errors.New("lags behind its leader")

// A pace compares how long the servers take to open a session and sync. It is safe for concurrent use.
type pace struct {
	start   time.Time
	once    sync.Once
	set     chan struct{} // closed when fastest is valid
	fastest time.Duration
}

func newPace() *pace { return &pace{start: time.Now(), set: make(chan struct{})} }

// finish records that a server has synced.
func (p *pace) finish() {
	p.once.Do(func() {
		p.fastest = time.Since(p.start)
		close(p.set)
	})
}

// awaitOverdue waits until a server that has not finished is too slow, or returns ctx's error.
func (p *pace) awaitOverdue(ctx context.Context) error {
	select {
	case <-p.set:
		return retry.Sleep(ctx, paceFactor*p.fastest+paceMargin-time.Since(p.start))
	case <-time.After(maxPaceWait):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// connect opens a session on the store's only server, and syncs. It abandons a follower that lags, because every further check
// would wait for that follower too. The caller closes the client.
func (d *diagnosis) connect(ctx context.Context, a admin, s *store, o Options) (*recipes.Client, *zkSession, error) {
	var watching sync.WaitGroup
	defer watching.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watching.Go(func() {
		if d.pace.awaitOverdue(ctx) != nil {
			return
		}
		waited := time.Since(d.pace.start).Round(time.Second)
		reply, _ := a.run(ctx, "srvr") // open explains a server that does not answer
		if mode := field(reply, "Mode:"); mode == "follower" || mode == "observer" {
			cancel(fmt.Errorf("the ZooKeeper %s at %s %w: it answers status commands, but did not open a session and sync within %v",
				mode, a.Addr, errFollowerLags, waited))
		}
	})
	client, z, err := openSynced(ctx, a.Addr, s, o)
	switch cause := context.Cause(ctx); {
	case err == nil:
		d.pace.finish()
	case errors.Is(cause, errFollowerLags):
		err = checkup.Lagging(cause)
	}
	return client, z, err
}

func openSynced(ctx context.Context, server string, s *store, o Options) (*recipes.Client, *zkSession, error) {
	target := reach.Service{Protocol: reach.ZooKeeper, Servers: []string{server}, TLS: o.tls != nil, TLSParam: "tls=true", DownTimeout: minClientTimeout}
	client, err := open(ctx, s, o, target)
	if err != nil {
		return nil, nil, err
	}
	z, err := s.zkSession(ctx, false)
	if err == nil {
		err = retryUntilReply(ctx, func() error { return z.sync(ctx) })
	}
	if err != nil {
		_ = client.Close() // it fails for the same reason
		return nil, nil, target.WrapError(err)
	}
	return client, z, nil
}
