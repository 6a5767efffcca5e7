package k8s

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes/driver"
)

// watchRetryDelay is the delay before a watch restarts, before jitter.
const watchRetryDelay = time.Second

// Releases implements driver.ReleaseWatcher. The server ends every watch within an hour, while a candidate can wait for
// months, so the watch is restarted indefinitely. Each new watch wakes the waiter, in case it missed a release.
func (s *store) Releases(ctx context.Context, name string) (<-chan struct{}, error) {
	released := make(chan struct{}, 1)
	wake := func() {
		select {
		case released <- struct{}{}:
		default:
		}
	}
	// With resourceVersion=0, the watch starts immediately from the server's cache.
	path := s.path + "?watch=true&resourceVersion=0&fieldSelector=metadata.name%3D" + LeaseName(name)
	s.watches.Go(func() {
		defer close(released)
		for ; ctx.Err() == nil; retry.Sleep(ctx, retry.Jitter(watchRetryDelay)) {
			events, err := s.api.Stream(ctx, http.MethodGet, path, nil)
			if errors.Is(err, driver.ErrDenied) {
				return // the waiter polls
			}
			if err == nil {
				wake()
				s.consumeWatch(events, name, wake)
			}
		}
	})
	return released, nil
}

// consumeWatch reads one watch until it ends. It also records renewals, so that a dead holder's TTL counts from its
// last renewal rather than from the waiter's next poll.
func (s *store) consumeWatch(events io.ReadCloser, name string, wake func()) {
	defer events.Close()
	for stream := json.NewDecoder(events); ; {
		var event struct {
			Type   string
			Object lease
		}
		if stream.Decode(&event) != nil || event.Type == "ERROR" {
			return
		}
		l := event.Object
		if event.Type == "DELETED" {
			l = l.released()
		}
		if l.revision() > s.seen.get(name).revision() { // the server's cache can lag behind a direct read
			s.seen.observe(l)
		}
		if l.id() == "" {
			wake()
		}
	}
}
