package ratelimit

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// The list of a limiter's most-refused keys has its own register, so that writing it costs no tokens and decisions
// never have to read it. The list is only informational, so counts that can't be written are dropped.

const (
	// A process flushes its refusal counts every flushInterval, or sooner once the limiter has been idle for
	// flushAfterIdle.
	flushInterval  = 10 * time.Second
	flushAfterIdle = 2 * time.Second
	// topKeys is the number of keys kept in each of two rankings: by recent refusals and by total refusals.
	topKeys = 10
	// refusedSlot is the interval in which refusals are counted. The current and the previous slot count as recent.
	refusedSlot = 5 * time.Minute
)

// Refused counts the rejected tokens of one of a limiter's keys.
type Refused struct {
	// Key is the key, or "" for the limiter's own budget. A key that cannot be part of a name is replaced by its
	// hash.
	Key string
	// Tokens is the number of tokens rejected since the key entered the list of most-rejected keys.
	Tokens int64
	// Shadow reports whether [Config.Shadow] admitted these tokens. A key can have an entry of each kind.
	Shadow bool

	slot              int64 // the latest slot with a refusal
	current, previous int64 // tokens refused in that slot and in the one before it
}

// Lately returns the number of tokens rejected in the five to ten minutes before now. The period varies because
// rejections are counted in five-minute intervals.
func (r Refused) Lately(now time.Time) int64 {
	switch slot := slotOf(now); {
	case r.slot >= slot:
		return r.current + r.previous
	case r.slot == slot-1:
		return r.current
	}
	return 0
}

func slotOf(t time.Time) int64 { return t.Unix() / int64(refusedSlot/time.Second) }

// add counts n tokens as refused in the given slot.
func (r *Refused) add(n, slot int64) {
	if slot > r.slot {
		if slot > r.slot+1 {
			r.current = 0
		}
		r.slot, r.previous, r.current = slot, r.current, 0
	}
	r.current, r.Tokens = min(r.current+n, maxCount), min(r.Tokens+n, maxCount)
}

// storedRefused is the JSON form of a Refused.
type storedRefused struct {
	Key    string `json:"key"`
	Tokens int64  `json:"tokens"`
	Slot   int64  `json:"slot"`
	Now    int64  `json:"now"`
	Before int64  `json:"before,omitempty"`
	// Shadow has the counts of shadow mode, so that older releases do not show them as rejections.
	Shadow *storedRefused `json:"shadow,omitempty"`
}

// MarshalJSON implements json.Marshaler.
func (r Refused) MarshalJSON() ([]byte, error) {
	s := storedRefused{Key: r.Key, Tokens: r.Tokens, Slot: r.slot, Now: r.current, Before: r.previous}
	if r.Shadow {
		return json.Marshal(storedRefused{Key: r.Key, Shadow: &s})
	}
	return json.Marshal(s)
}

// UnmarshalJSON implements json.Unmarshaler.
func (r *Refused) UnmarshalJSON(data []byte) error {
	var s storedRefused
	if err := json.Unmarshal(data, &s); err != nil {
		return err
	}
	shadow := s.Shadow != nil
	if shadow {
		s = *s.Shadow
	}
	bounded := func(n int64) int64 { return min(max(n, 0), maxCount) }
	*r = Refused{s.Key, bounded(s.Tokens), shadow, bounded(s.Slot), bounded(s.Now), bounded(s.Before)}
	return nil
}

// keepTop returns the top keys by recent refusals, followed by any other top keys by total refusals.
func keepTop(all []Refused, now time.Time) []Refused {
	byTokens := func(a, b Refused) int { return cmp.Or(cmp.Compare(b.Tokens, a.Tokens), strings.Compare(a.Key, b.Key)) }
	slices.SortFunc(all, byTokens)
	topByTotal := slices.Clone(all[:min(topKeys, len(all))])
	slices.SortStableFunc(all, func(a, b Refused) int { return cmp.Compare(b.Lately(now), a.Lately(now)) })
	kept := slices.Clone(all[:min(topKeys, len(all))])
	for _, r := range topByTotal {
		if !slices.ContainsFunc(kept, func(other Refused) bool { return other.Key == r.Key }) {
			kept = append(kept, r)
		}
	}
	return kept
}

// decodeRefused decodes a limiter's stored refusal counts. It treats malformed data as an empty list.
func decodeRefused(stored json.RawMessage) []Refused {
	var all []Refused
	if json.Unmarshal(stored, &all) != nil {
		return nil
	}
	return all
}

// TopRefused returns the keys of the named limiter that had the most tokens rejected, in the same order as
// [State.Refused]. It costs one read and returns the same errors as [Inspect].
func TopRefused(ctx context.Context, c *recipes.Client, name string) ([]Refused, error) {
	r, err := recipes.NewRegisterIn[[]Refused](c, driver.SpaceRefused, name)
	if err != nil {
		return nil, fmt.Errorf("limiter: %w", err)
	}
	v, err := r.Get(ctx)
	if err != nil {
		return nil, fmt.Errorf("limiter %q: %w", name, err)
	}
	return v.Value, nil
}

// NoteRefused adds n rejected tokens for key to the named limiter's statistics, which [TopRefused], the CLI
// and the console report. A [Limiter] records its rejections automatically, but [Take] rejects requests
// without writing anything. Call NoteRefused after Take if its rejections should be counted.
//
// NoteRefused costs one read and one commit, and returns the errors of [recipes.Register.Update].
func NoteRefused(ctx context.Context, c *recipes.Client, name, key string, n int64) error {
	return addRefused(ctx, c, name, []Refused{{Key: key, Tokens: n}})
}

func addRefused(ctx context.Context, c *recipes.Client, name string, counts []Refused) error {
	r, err := recipes.NewRegisterIn[[]Refused](c, driver.SpaceRefused, name)
	if err != nil {
		return fmt.Errorf("limiter: %w", err)
	}
	_, err = r.Update(ctx, func(all []Refused) ([]Refused, error) {
		now := time.Now()
		byShadow := map[bool][]Refused{}
		for _, r := range all {
			if r.Tokens > 0 { // an older release may have dropped the counts of shadow mode
				byShadow[r.Shadow] = append(byShadow[r.Shadow], r)
			}
		}
		for _, count := range counts {
			key, list := strings.TrimPrefix(strings.TrimPrefix(registerName(name, count.Key), name), "/"), byShadow[count.Shadow]
			at := slices.IndexFunc(list, func(r Refused) bool { return r.Key == key })
			if at < 0 {
				at, list = len(list), append(list, Refused{Key: key, Shadow: count.Shadow})
			}
			list[at].add(count.Tokens, slotOf(now))
			byShadow[count.Shadow] = list
		}
		return append(keepTop(byShadow[false], now), keepTop(byShadow[true], now)...), nil
	})
	return err
}

// deleteRefused deletes a limiter's refusal counts.
func deleteRefused(ctx context.Context, c *recipes.Client, name string) error {
	r, err := recipes.NewRegisterIn[json.RawMessage](c, driver.SpaceRefused, name)
	if err != nil {
		return err
	}
	snap, err := r.Snapshot(ctx)
	if err != nil || snap.Version == 0 {
		return err
	}
	if err := snap.Delete(ctx); !errors.Is(err, recipes.ErrConflict) { // on a conflict, the limiter is in use again
		return err
	}
	return nil
}

// flushRefused stores the refusals since the last flush, for the most-refused of the given buckets.
func (l *Limiter) flushRefused(ctx context.Context, all []*bucket) {
	var counts []Refused
	for _, shadow := range []bool{false, true} {
		var top []Refused
		for _, b := range all {
			counter := &b.refused
			if shadow {
				counter = &b.shadowRefused
			}
			if n := counter.Swap(0); n > 0 {
				top = append(top, Refused{Key: b.key, Tokens: n, Shadow: shadow})
			}
		}
		slices.SortFunc(top, func(a, b Refused) int { return cmp.Compare(b.Tokens, a.Tokens) })
		counts = append(counts, top[:min(2*topKeys, len(top))]...)
	}
	if len(counts) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, l.opts.Timeout)
	defer cancel()
	if err := addRefused(ctx, l.client, l.name, counts); errors.Is(err, recipes.ErrDenied) && !l.warnedUnlisted.Swap(true) {
		l.client.Warn(ctx, &recipes.Warning{
			Level: slog.LevelWarn, Message: "cannot record rejected keys", Err: fmt.Errorf("limiter %q: cannot record the rejected keys: %w", l.name, err),
		})
	}
}

// hasUnlisted reports whether the bucket has refusals for flushRefused.
func (b *bucket) hasUnlisted() bool { return b.refused.Load() > 0 || b.shadowRefused.Load() > 0 }
