package recipes

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"strconv"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

// Recent hold times are spread over a fixed number of registers, each with the locks that it heard of last. They
// therefore take a bounded amount of space however many names are used, and need no cleanup.
const (
	holdTimeRegisters = 32
	locksPerRegister  = 32
	holdTimesPerLock  = 8

	holdTimeMaxAge = 30 * 24 * time.Hour
	minHoldTimes   = 3 // fewer allow no estimate
	maxHoldSpread  = 3 // the largest ratio between typical hold times that allows an estimate
)

// recentHolds are the latest hold times of one lock.
type recentHolds struct {
	Name   string    `json:"name"`
	At     time.Time `json:"at"` // of the latest
	Millis []int64   `json:"ms"` // oldest first
}

func holdTimeRegister(c *Client, name string) *Register[[]recentHolds] {
	key := driver.Queue{Space: driver.SpaceHoldTime, Name: strconv.Itoa(int(crc32.ChecksumIEEE([]byte(name)) % holdTimeRegisters))}
	return &Register[[]recentHolds]{client: c, name: key.Name, queue: key}
}

// NoteHoldTime stores how long a typical hold of the named lock took. Waiters estimate their wait from a lock's
// last 8 hold times; see WaitInfo.Estimate. Releasing a lock does not store its hold time, because that would
// cost requests. Call NoteHoldTime after the holds that people wait for, such as deployments.
//
// The backend keeps the times of about 1,000 locks. NoteHoldTime costs one read and one commit, and drops the time
// if another client writes concurrently. It returns [ErrInvalid], [ErrUnavailable], [ErrDenied] or [ErrClosed].
func (c *Client) NoteHoldTime(ctx context.Context, name string, held time.Duration) error {
	if err := validateName(name); err != nil {
		return err
	}
	if held <= 0 {
		return &InvalidError{Field: "held", Problem: "must be positive"}
	}
	register := holdTimeRegister(c, name)
	old, err := c.readValue(ctx, register.queue)
	if err == nil {
		all, _, _ := readStored[[]recentHolds](old) // a malformed value is overwritten
		own := recentHolds{Name: name}
		if i := slices.IndexFunc(all, func(r recentHolds) bool { return r.Name == name }); i >= 0 {
			own = all[i]
			all = slices.Delete(all, i, i+1)
		}
		own.At, own.Millis = time.Now().UTC().Truncate(time.Second), lastN(append(own.Millis, held.Milliseconds()), holdTimesPerLock)
		_, _, err = register.write(ctx, old, lastN(append(all, own), locksPerRegister))
	}
	if err != nil && !errors.Is(err, ErrConflict) {
		return fmt.Errorf("store the hold time of lock %q: %w", name, err)
	}
	return nil
}

func lastN[T any](s []T, n int) []T { return s[max(0, len(s)-n):] }

// holdTimes returns the recent hold times of a lock.
func (c *Client) holdTimes(ctx context.Context, name string) (times []time.Duration, err error) {
	all, err := holdTimeRegister(c, name).Get(ctx)
	for _, r := range all.Value {
		if r.Name != name || time.Since(r.At) > holdTimeMaxAge {
			continue
		}
		for _, ms := range r.Millis {
			if ms > 0 && ms < holdTimeMaxAge.Milliseconds() {
				times = append(times, time.Duration(ms)*time.Millisecond)
			}
		}
	}
	return times, err
}

// estimateWait returns how long a waiter with the given number of waiters ahead can expect to wait, or 0 if that would
// be a guess: the hold times are few or vary widely, a holder is overdue, or the entries differ in what they need.
func estimateWait(lock Object, ahead int, samples []time.Duration, now time.Time) time.Duration {
	if len(samples) < minHoldTimes || lock.Holding == 0 {
		return 0
	}
	samples = slices.Sorted(slices.Values(samples))
	outliers := len(samples) / 4
	shortest, typical, longest := samples[outliers], samples[len(samples)/2], samples[len(samples)-1-outliers]
	unlike := func(e Entry) bool {
		return e.Shared || e.Permits != lock.Entries[0].Permits || e.Kind == KindJob || e.Kind == KindElection
	}
	if longest > maxHoldSpread*shortest || slices.ContainsFunc(lock.Entries[:min(len(lock.Entries), lock.Holding+ahead+1)], unlike) {
		return 0
	}
	remaining := make([]time.Duration, lock.Holding)
	for i, since := range lock.HoldingSince {
		held := max(now.Sub(since), 0)
		if since.IsZero() || held > longest+longest/4 {
			return 0
		}
		remaining[i] = max(typical-held, typical/10)
	}
	slices.Sort(remaining)
	return remaining[ahead%lock.Holding] + time.Duration(ahead/lock.Holding)*typical
}
