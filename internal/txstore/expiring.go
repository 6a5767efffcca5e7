package txstore

import (
	"bytes"
	"context"
	"errors"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
)

// A request that creates a register would also match after the register has been created and deleted, so a delayed one could
// undo the deletion. Recording every deletion would slow down work queues. Such a request therefore expires by the server's
// clock, and a call whose request may still be in flight returns only once that has expired.

// ErrExpired means that a request has changed nothing, because it arrived after its Write.Until.
var ErrExpired = errors.New("the request expired before the server received it")

const (
	// creationWindow is how long the first request of a call is valid. It doubles each time that is too short.
	creationWindow = 2 * time.Second
	// maxClockAge is how long the Store extrapolates a reading of the server's clock.
	maxClockAge = 5 * time.Minute
)

// A clockReading is a time on the server, and a local time that is not earlier.
type clockReading struct{ server, local time.Time }

// serverTime returns a lower bound of the server's clock.
func (s *Store) serverTime(ctx context.Context) (time.Time, error) {
	reading := s.clock.Load()
	if reading == nil || time.Since(reading.local) > maxClockAge {
		now, err := s.ReadClock(ctx)
		if err != nil {
			return now, err
		}
		reading = &clockReading{now, time.Now()}
		s.clock.Store(reading)
	}
	return reading.server.Add(time.Since(reading.local)), nil
}

// create sends a request that may create registers, and whose last write is w. until is the request's Write.Until.
func (s *Store) create(ctx context.Context, w Write, send func(until time.Time) error) error {
	if s.backend.Clock == nil || w.Register.IsDisposable() {
		return send(time.Time{})
	}
	for window := creationWindow; ; window *= 2 {
		now, err := s.serverTime(ctx)
		if err != nil {
			return err
		}
		expiry := time.Now().Add(window)
		err = send(now.Add(window))
		if errors.Is(err, ErrExpired) && window < s.timeout {
			s.clock.Store(nil) // the server's clock may have jumped
			continue
		}
		if err != nil && !isFinal(err) && !errors.Is(err, restoreError{}) { // the request may still be in flight
			s.awaitExpiry(ctx, w, expiry)
		}
		return err
	}
}

// awaitExpiry waits until the request that contains w can no longer take effect, or until ctx is done.
func (s *Store) awaitExpiry(ctx context.Context, w Write, expiry time.Time) {
	ctx, cancel := context.WithDeadline(ctx, expiry)
	defer cancel()
	defer context.AfterFunc(s.tasks.Context(), cancel)()
	if ctx.Err() != nil {
		return
	}
	if stored, err := s.get(ctx, w.Register); err != nil || !bytes.Equal(stored.Value, w.Value) { // otherwise it has arrived
		_ = retry.Sleep(ctx, time.Until(expiry))
	}
}
