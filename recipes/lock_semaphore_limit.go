package recipes

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/text/errdetail"
	"github.com/lockctl/lockctl/recipes/driver"
)

// This file decides which limit a semaphore stores.

// A limitRecord is a semaphore's stored limit. Its other fields are next to the value in the register's envelope, so that
// v0.2.0 can read the value. A limit without them counts as an operator's.
type limitRecord struct {
	limit int // 0 if none is stored
	// Of is the name of the limiter that uses the semaphore, which is the semaphore's own name unless it belongs to a key.
	Of string `json:"of"`
	// Default means that the limit follows the programs; see Client.KeySemaphore.
	Default bool `json:"default"`
}

// KeySemaphore returns the semaphore for a key of the named concurrency limiter. It is intended for package ratelimit, and
// reads or writes the limit, with the errors of [Register.Update].
//
// The semaphore has the first of names that is not in use by a limiter or a [Client.Semaphore] with a longer name than
// limiter. limit replaces the stored limit, unless [Semaphore.SetLimit] has stored that, or a holder or waiter has asked for less.
func (c *Client) KeySemaphore(ctx context.Context, limiter string, names []string, limit int) (*Semaphore, error) {
	for _, name := range names {
		s, err := c.Semaphore(name, limit, &MutexOptions{ExactFreezeOnly: true})
		if err != nil {
			return nil, err
		}
		s.asked = limit
		err = s.updateLimit(ctx, func(stored limitRecord) (limitRecord, error) { return s.keyLimit(ctx, limiter, stored) })
		if !errors.Is(err, errOtherLimiter) {
			return s, err
		}
	}
	return nil, fmt.Errorf("concurrency limit %q: %w: %w", limiter, ErrConflict, errOtherLimiter)
}

var errOtherLimiter = errors.New("another limiter uses the key's name")

// keyLimit returns what KeySemaphore stores.
func (s *Semaphore) keyLimit(ctx context.Context, limiter string, stored limitRecord) (limitRecord, error) {
	next := limitRecord{limit: stored.limit, Of: limiter, Default: stored.Default}
	switch {
	case len(stored.Of) > len(limiter):
		return stored, errOtherLimiter
	case s.asked == 0 && (stored.limit == 0 || stored.Default && stored.Of != limiter):
		return stored, s.noLimitError()
	case s.asked == 0:
		return stored, nil
	case stored.limit == 0, stored.Default && (stored.Of != limiter || s.asked < stored.limit):
		next.limit, next.Default = s.asked, true
	case stored.Default && s.asked > stored.limit:
		entries, err := s.client.list(ctx, s.scope())
		if err != nil {
			return stored, fmt.Errorf("%s: read: %w", s.describe(), err)
		}
		if !slices.ContainsFunc(entries, s.asksForLess) {
			next.limit = s.asked
		}
	}
	return next, nil
}

func (s *Semaphore) asksForLess(e driver.Entry) bool {
	meta, _ := decodeMeta(e.Value)
	return meta.Asked > 0 && meta.Asked < s.asked
}

// ensureLimit stores the caller's limit if there is none, and otherwise checks that the stored limit matches. It
// does nothing once it has succeeded.
func (s *Semaphore) ensureLimit(ctx context.Context) error {
	if s.lastLimit.Load() != 0 {
		return nil
	}
	return s.updateLimit(ctx, func(stored limitRecord) (limitRecord, error) {
		switch {
		case stored.limit == 0 && s.wantLimit == 0:
			return stored, s.noLimitError()
		case s.wantLimit == 0:
		case stored.limit == 0, stored.Default && stored.Of != s.name: // a key of a concurrency limiter gives way
			return limitRecord{limit: s.wantLimit, Of: s.name}, nil
		case stored.limit != s.wantLimit:
			return stored, fmt.Errorf("semaphore %q: %w: %w", s.name, ErrConflict,
				&errdetail.MismatchError{Name: s.name, Setting: errdetail.SemaphoreLimit, Stored: stored.limit, Requested: s.wantLimit})
		case stored.Of != "":
			stored.Of = s.name
		}
		return stored, nil
	})
}

func (s *Semaphore) noLimitError() error {
	return fmt.Errorf("semaphore %q: %w: %w", s.name, ErrConflict, errdetail.ErrNoLimit)
}

// updateLimit replaces the stored limit with the result of change, unless that is the same. change must be idempotent.
func (s *Semaphore) updateLimit(ctx context.Context, change func(limitRecord) (limitRecord, error)) error {
	for backoff, start := (retry.Backoff{}), time.Now(); ; {
		entry, value, err := asRegister(s.limits).read(ctx)
		if err != nil {
			return err
		}
		stored := readLimitRecord(entry, int(value.Value))
		next, err := change(stored)
		if err != nil {
			return err
		}
		if next != stored {
			entry, err = s.writeLimit(ctx, entry, next)
		}
		switch {
		case err == nil:
			s.limitID.Store(new(entry.ID))
			s.lastLimit.Store(int64(next.limit))
			return nil
		case errors.Is(err, ErrConflict): // another client wrote first
		case !errors.Is(err, errOutcomeUnknown) || time.Since(start) >= s.client.opts.ConnectTimeout || retry.Sleep(ctx, backoff.Next()) != nil:
			return err
		}
	}
}

// setLimit stores an operator's limit, even if the stored one is malformed.
func (s *Semaphore) setLimit(ctx context.Context, limit int) error {
	for backoff := (retry.Backoff{}); ; backoff.Wait(ctx) {
		old, err := s.client.readValue(ctx, s.limits.queue)
		if err != nil {
			return fmt.Errorf("%s: read: %w", asRegister(s.limits).describe(), err)
		}
		if _, err = s.writeLimit(ctx, old, limitRecord{limit: limit, Of: readLimitRecord(old, 0).Of}); !errors.Is(err, ErrConflict) || ctx.Err() != nil {
			return err
		}
	}
}

func readLimitRecord(e driver.Entry, limit int) limitRecord {
	r := limitRecord{limit: limit}
	if json.Unmarshal(e.Value, &r) != nil {
		return limitRecord{limit: limit}
	}
	return r
}

func (s *Semaphore) writeLimit(ctx context.Context, old driver.Entry, r limitRecord) (driver.Entry, error) {
	register := asRegister(s.limits)
	env, data, err := register.encode(permitLimit(r.limit), old)
	if err != nil {
		return old, err
	}
	of, err := marshal(r.Of)
	if err != nil {
		return old, err
	}
	data = appendRawField(data, "of", of)
	if r.Default {
		data = appendRawField(data, "default", json.RawMessage("true"))
	}
	entry, err := s.client.swap(ctx, old, data, func(e driver.Entry) bool {
		stored, _, _ := register.decode(e)
		return stored.ID == env.ID
	}, false)
	if err != nil {
		return old, register.wrapError("write", err)
	}
	return entry, nil
}
