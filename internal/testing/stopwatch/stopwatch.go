// Package stopwatch gives package memory a stopwatch like that of etcd, for tests in simulated time.
package stopwatch

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
)

// A Stopwatch implements driver.Stopwatch. It is safe for concurrent use.
type Stopwatch struct {
	Server *memory.Server
	Term   time.Duration // the time between restarts

	mu sync.Mutex
}

// ReadStopwatch implements driver.Stopwatch. It finds the server's version with a temporary write that watches don't report.
func (w *Stopwatch) ReadStopwatch(ctx context.Context) (driver.Reading, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	ctx = context.WithoutCancel(ctx)
	store, err := memory.NewStore(w.Server, nil)
	if err != nil {
		return driver.Reading{}, err
	}
	probe, err := store.Swap(ctx, driver.Entry{Queue: driver.Queue{Space: driver.SpaceRecord, Name: "stopwatch"}}, []byte("{}"))
	if err == nil {
		_, err = store.Swap(ctx, probe, nil)
	}
	now := time.Duration(time.Now().UnixNano())
	term := int64(now / w.Term)
	origin := term % 3 * 1e6 // exposes a comparison across epochs
	return driver.Reading{Epoch: fmt.Sprint(term), Seconds: origin + int64(now%w.Term/time.Second), Version: probe.Version}, err
}
