//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/gorilla/websocket"

	"github.com/lockctl/lockctl/chaos/internal/history"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes"
)

// checkStream acquires a new lock, and records a violation unless it appears in the console's update stream. A console
// that has lost its watch would still serve valid pages.
func (r *run) checkStream(ctx context.Context, when string) {
	for first := history.Now(); ; {
		begin := history.Now()
		err := r.probeStream(ctx)
		switch {
		case err == nil || ctx.Err() != nil:
			return
		case r.log.stallFreeSince(begin) == begin || begin-first > busyTimeout || !errors.Is(err, context.DeadlineExceeded):
			r.log.violation("stream", "a new lock did not appear in the console's update stream %s: %v", when, err)
			return
		}
	}
}

func (r *run) probeStream(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, r.console.timeout)
	defer cancel()
	name := fmt.Sprintf("probe-%s-%d", r.options.Engine, history.Now())
	seen, err := r.console.stream.expect(ctx, r.console.url, name)
	if err != nil {
		return err
	}
	for {
		err := r.holdUntil(ctx, name, seen)
		if !errors.Is(err, recipes.ErrUnavailable) || retry.Sleep(ctx, 100*time.Millisecond) != nil {
			return err
		}
	}
}

// holdUntil holds the named mutex until it receives a result.
func (r *run) holdUntil(ctx context.Context, name string, result <-chan error) error {
	client, err := r.dial(ctx)
	if err != nil {
		return err
	}
	defer client.Close() // releases the lock
	m, err := client.Mutex(name, nil)
	if err != nil {
		return err
	}
	if _, err := m.Lock(ctx); err != nil {
		return err
	}
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// An updateStream is a subscription to the console's list of objects. It connects on first use, and must then stay
// connected for the rest of the run.
type updateStream struct {
	conn    *websocket.Conn
	reading sync.WaitGroup

	mu     sync.Mutex
	name   string     // of the expected object
	result chan error // nil unless an object is expected
	err    error      // why the connection ended
}

// expect returns a channel that receives nil when a row for the named object arrives, or an error if the stream ends.
func (s *updateStream) expect(ctx context.Context, consoleURL, name string) (<-chan error, error) {
	if s.conn == nil {
		conn, resp, err := (&websocket.Dialer{}).DialContext(ctx, "ws"+strings.TrimPrefix(consoleURL, "http")+"/socket?view=list", nil)
		if err != nil {
			return nil, err
		}
		_ = resp.Body.Close()
		s.conn = conn
		s.reading.Go(s.read)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.name, s.result = name, make(chan error, 1)
	return s.result, s.err
}

func (s *updateStream) read() {
	for err := error(nil); err == nil; {
		var message struct{ Rows []struct{ HTML string } }
		err = s.conn.ReadJSON(&message)
		s.mu.Lock()
		found := slices.ContainsFunc(message.Rows, func(row struct{ HTML string }) bool { return strings.Contains(row.HTML, s.name) })
		s.err = err
		if s.result != nil && (found || err != nil) {
			s.result <- err
			s.result = nil
		}
		s.mu.Unlock()
	}
}

func (s *updateStream) close() {
	if s.conn != nil {
		_ = s.conn.Close()
		s.reading.Wait()
	}
}
