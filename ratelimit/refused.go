package ratelimit

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// Which keys of a limiter are refused most is in a register beside its record, so that to write it costs no token, and no
// process that decides has to read it. It is for people: what can't be written is forgotten.

const (
	// noteEvery is how often a process notes what it has refused, and noteIdle is when it does so earlier, as nobody uses the
	// limiter any more.
	noteEvery = 10 * time.Second
	noteIdle  = 2 * time.Second
	// mostRefused is how many keys are kept that were refused most lately, and how many that were since they came in.
	mostRefused = 10
	// refusedSlot is how long the times are by which refusals are counted. Lately is the present one and the one before.
	refusedSlot = 5 * time.Minute
)

// Refused counts the rejected tokens of one of a limiter's keys.
type Refused struct {
	// Key is the key, or "" for the limiter's own budget. A key that cannot be part of a name is replaced by its
	// hash.
	Key string
	// Tokens is the number of tokens rejected since the key entered the list of most-rejected keys.
	Tokens int64

	slot        int64 // the latest in which it was refused
	now, before int64 // tokens in that one, and in the one before
}

// Lately returns the number of tokens rejected in the five to ten minutes before now. The period varies because
// rejections are counted in five-minute intervals.
func (r Refused) Lately(now time.Time) int64 {
	switch slot := slotOf(now); {
	case r.slot >= slot:
		return r.now + r.before
	case r.slot == slot-1:
		return r.now
	}
	return 0
}

func slotOf(t time.Time) int64 { return t.Unix() / int64(refusedSlot/time.Second) }

// refuse counts more tokens.
func (r *Refused) refuse(n, slot int64) {
	if slot > r.slot {
		if slot > r.slot+1 {
			r.now = 0
		}
		r.slot, r.before, r.now = slot, r.now, 0
	}
	r.now, r.Tokens = min(r.now+n, mostCount), min(r.Tokens+n, mostCount)
}

// storedRefused is a Refused as it is stored.
type storedRefused struct {
	Key    string `json:"key"`
	Tokens int64  `json:"tokens"`
	Slot   int64  `json:"slot"`
	Now    int64  `json:"now"`
	Before int64  `json:"before,omitempty"`
}

// MarshalJSON implements json.Marshaler.
func (r Refused) MarshalJSON() ([]byte, error) {
	return json.Marshal(storedRefused{r.Key, r.Tokens, r.slot, r.now, r.before})
}

// UnmarshalJSON implements json.Unmarshaler.
func (r *Refused) UnmarshalJSON(data []byte) error {
	var s storedRefused
	if err := json.Unmarshal(data, &s); err != nil {
		return err
	}
	bounded := func(n int64) int64 { return min(max(n, 0), mostCount) }
	*r = Refused{s.Key, bounded(s.Tokens), bounded(s.Slot), bounded(s.Now), bounded(s.Before)}
	return nil
}

// most returns those of all that were refused most lately or since they came in, the ones of lately in front.
func most(all []Refused, now time.Time) []Refused {
	byTokens := func(a, b Refused) int { return cmp.Or(cmp.Compare(b.Tokens, a.Tokens), strings.Compare(a.Key, b.Key)) }
	slices.SortFunc(all, byTokens)
	often := slices.Clone(all[:min(mostRefused, len(all))])
	slices.SortStableFunc(all, func(a, b Refused) int { return cmp.Compare(b.Lately(now), a.Lately(now)) })
	kept := slices.Clone(all[:min(mostRefused, len(all))])
	for _, r := range often {
		if !slices.ContainsFunc(kept, func(other Refused) bool { return other.Key == r.Key }) {
			kept = append(kept, r)
		}
	}
	return kept
}

// refusedOf reads what is stored of a limiter's refusals. What can't be read is none.
func refusedOf(stored json.RawMessage) []Refused {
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
	return noteRefused(ctx, c, name, map[string]int64{key: n})
}

func noteRefused(ctx context.Context, c *recipes.Client, name string, tokens map[string]int64) error {
	r, err := recipes.NewRegisterIn[[]Refused](c, driver.SpaceRefused, name)
	if err != nil {
		return fmt.Errorf("limiter: %w", err)
	}
	_, err = r.Update(ctx, func(all []Refused) ([]Refused, error) {
		now := time.Now()
		all = slices.Clone(all)
		for key, n := range tokens {
			key = strings.TrimPrefix(strings.TrimPrefix(registerName(name, key), name), "/")
			at := slices.IndexFunc(all, func(r Refused) bool { return r.Key == key })
			if at < 0 {
				at, all = len(all), append(all, Refused{Key: key})
			}
			all[at].refuse(n, slotOf(now))
		}
		return most(all, now), nil
	})
	return err
}

// forgetRefused removes what was noted.
func forgetRefused(ctx context.Context, c *recipes.Client, name string) error {
	r, err := recipes.NewRegisterIn[json.RawMessage](c, driver.SpaceRefused, name)
	if err != nil {
		return err
	}
	snap, err := r.Snapshot(ctx)
	if err != nil || snap.Version == 0 {
		return err
	}
	if err := snap.Delete(ctx); !errors.Is(err, recipes.ErrConflict) { // or somebody uses it again
		return err
	}
	return nil
}

// noteRefused notes what this process has refused since the last time, of the keys of which that was most.
func (l *Limiter) noteRefused(ctx context.Context, all []*bucket) {
	type count struct {
		of *bucket
		n  int64
	}
	var counts []count
	for _, b := range all {
		if n := b.refused.Swap(0); n > 0 {
			counts = append(counts, count{b, n})
		}
	}
	if len(counts) == 0 {
		return
	}
	slices.SortFunc(counts, func(a, b count) int { return cmp.Compare(b.n, a.n) })
	counts = counts[:min(2*mostRefused, len(counts))]
	tokens := map[string]int64{}
	for _, c := range counts {
		tokens[c.of.key] = c.n
	}
	ctx, cancel := context.WithTimeout(ctx, l.opts.Timeout)
	defer cancel()
	_ = noteRefused(ctx, l.client, l.name, tokens)
}
