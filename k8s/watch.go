package k8s

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"time"

	"github.com/lockctl/lockctl/internal/retry"
	"github.com/lockctl/lockctl/recipes/driver"
)

// watchPause is the time before a watch begins again, about.
const watchPause = time.Second

// Releases implements driver.ReleaseWatcher. The server ends each watch within an hour, and a candidate
// waits for months, so it watches again and again. It wakes the waiter each time that a watch has begun,
// for what was missed before.
func (s *store) Releases(ctx context.Context, name string) (<-chan struct{}, error) {
	released := make(chan struct{}, 1)
	wake := func() {
		select {
		case released <- struct{}{}:
		default:
		}
	}
	// From version 0 a watch begins at once, with whatever the server's cache has.
	path := s.path + "?watch=true&resourceVersion=0&fieldSelector=metadata.name%3D" + LeaseName(name)
	s.watches.Go(func() {
		defer close(released)
		for ; ctx.Err() == nil; retry.Sleep(ctx, retry.Jitter(watchPause)) {
			events, err := s.api.Stream(ctx, http.MethodGet, path, nil)
			if errors.Is(err, driver.ErrDenied) {
				return // the waiter polls
			}
			if err == nil {
				wake()
				s.follow(events, name, wake)
			}
		}
	})
	return released, nil
}

// follow reads one watch to its end. It notes renewals too, so that the TTL of a holder that dies
// counts from its last one, and not from the waiter's next look.
func (s *store) follow(events io.ReadCloser, name string, wake func()) {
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
		if l.revision() > s.seen.of(name).revision() { // the cache can be behind what was read
			s.seen.note(l)
		}
		if l.id() == "" {
			wake()
		}
	}
}
