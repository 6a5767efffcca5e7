package console

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/console/access"
	"github.com/lockctl/lockctl/internal/retry"
)

const (
	askDefault = "10m"
	maxAsk     = 24 * time.Hour
	maxAsks    = 100                    // at one time
	askGlance  = 500 * time.Millisecond // in which most errors show, and holders that heed requests release
)

// acting has what visitors have the console do. Some of it goes on when they have their answer.
type acting struct {
	ctx  context.Context // ends with the console
	stop context.CancelFunc

	mu    sync.Mutex
	ended bool
	work  sync.WaitGroup
	asks  atomic.Int32 // requests for locks
}

// begin returns the context for something to do, which calls over when it is done; or false, as the console ends.
func (a *acting) begin() (ctx context.Context, over func(), ok bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.ended {
		return nil, nil, false
	}
	a.work.Add(1)
	return a.ctx, a.work.Done, true
}

// end ends all that is being done, and waits for it.
func (a *acting) end() {
	a.mu.Lock()
	a.ended = true
	a.mu.Unlock()
	a.stop()
	a.work.Wait()
}

// ask asks the holders of a lock to release it. The service takes the request back when nobody waits for the release, so
// that goes on for the time that the visitor has chosen. It calls over in the end.
func (c *Console) ask(ctx context.Context, d *actRequest, over func()) (err error) {
	background := false
	defer func() {
		if !background {
			over()
		}
	}()
	length, err := d.duration("for")
	if err == nil && length > maxAsk {
		err = invalidField("for", "The timeout must not exceed %d hours.", maxAsk/time.Hour)
	}
	if err != nil {
		return err
	}
	if length == 0 {
		length, _ = time.ParseDuration(askDefault)
	}
	looking, cancel := context.WithTimeout(ctx, actPatience)
	defer cancel()
	client, err := c.connect(looking, d)
	if err != nil {
		return err
	}
	defer func() {
		if !background {
			client.Close()
		}
	}()
	lock, err := client.Inspect(looking, d.object.Name)
	if err != nil {
		return err
	}
	if len(lock.Holders()) == 0 {
		d.found(lock)
		return goneProblem("The lock is no longer held, so no request was sent.")
	}
	if c.acting.asks.Add(1) > maxAsks {
		c.acting.asks.Add(-1)
		return &problem{code: http.StatusServiceUnavailable, word: "unreachable", text: fmt.Sprintf("The console already has %d pending release requests. Try again later.", maxAsks)}
	}
	background = true
	asked := make(chan error, 1)
	go func() { // until the release, the timeout, a revocation or the end of the console
		defer over()
		defer client.Close()
		defer c.acting.asks.Add(-1)
		ctx, cancel := context.WithTimeout(ctx, length)
		var checking sync.WaitGroup
		checking.Go(func() {
			defer cancel()
			c.whileAllowed(ctx, d.visitor, d.backend.Name, lock.Name)
		})
		asked <- client.Ask(ctx, lock, d.reason(), nil)
		cancel()
		checking.Wait()
	}()
	select {
	case err := <-asked:
		return err
	case <-time.After(askGlance):
		return nil
	}
}

// whileAllowed returns when the visitor may no longer ask for the lock, or the context is canceled.
func (c *Console) whileAllowed(ctx context.Context, v visitor, backend, name string) {
	for retry.Sleep(ctx, c.pace.beat) == nil {
		if !v.again().may(access.Ask, backend, name) {
			return
		}
	}
}
