// Package redact decides what a user without the access.SeeValues permission receives.
//
// Data is redacted before a page, a stream or a filter can read it: objects when they are copied into the user's
// mirror of the model, and history when it is read. TestRedaction in package console checks every route against every
// kind of object.
package redact

import (
	"cmp"
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockctl/lockctl/console/access"
	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/recipes"
)

// For returns the projection of a model that the rights allow.
func For(m *live.Model, r access.Rights) live.Projection {
	return func(s *live.Snapshot) (recipes.Object, live.Activity, bool) {
		backend, o, activity := s.Backend.Name, s.Object, s.Activity
		switch {
		case !r.May(access.See, backend, o.Name):
			return recipes.Object{}, live.Activity{}, false
		case r.May(access.SeeValues, backend, o.Name):
			return o, activity, true
		case IsLimiterKey(m, backend, o):
			return recipes.Object{}, live.Activity{}, false
		}
		activity.Acts = slices.Clone(activity.Acts)
		for i, a := range activity.Acts {
			activity.Acts[i] = Act(a)
		}
		return Object(o), activity, true
	}
}

// Object returns a copy of o without values and errors. It keeps who uses the object.
func Object(o recipes.Object) recipes.Object {
	o = election.WithoutValue(o)
	o.State = redactState(o)
	shared := true // o.Entries still belongs to the model
	for i := range o.Entries {
		e := &o.Entries[i]
		if !publicEntry.hides(e) {
			continue
		}
		public := publicEntry.of(*e)
		if e.Value == nil && (e.Kind == recipes.KindElection || o.Kind == recipes.KindPartition) {
			public.Published = e.Published // the recipe publishes, not the application
		}
		if shared {
			o.Entries, shared = slices.Clone(o.Entries), false
		}
		o.Entries[i] = public
	}
	return o
}

// redactState hides a state of an unknown type entirely, so that a new recipe is private until it is listed here.
func redactState(o recipes.Object) recipes.State {
	switch s := o.State.(type) {
	case nil, recipes.SemaphoreState, recipes.LatchState, recipes.BarrierState, recipes.DoubleBarrierState, recipes.OnceState:
		return s
	case recipes.RegisterState:
		if _, err := strconv.ParseInt(string(s.Value), 10, 64); err == nil && o.Kind == recipes.KindCounter {
			return s
		}
	case recipes.JobState:
		return recipes.JobState{Written: s.Written, Record: redactJob(o, s.Record), Control: s.Control}
	case recipes.LimiterState: // without the rejected keys, which can identify people
		if _, err := ratelimit.StateOf(o); err != nil {
			s.Record = nil
		}
		return recipes.LimiterState{Written: s.Written, Record: s.Record}
	case recipes.QueueState:
		items := slices.Clone(s.Items)
		for i, item := range items {
			if publicItem.hides(item) {
				items[i] = new(redactItem(*item))
			}
		}
		return recipes.QueueState{Items: items, Pause: s.Pause, Omitted: s.Omitted}
	}
	written, _ := recipes.WrittenOf(o.State)
	return recipes.RegisterState{Written: written, Hidden: true}
}

// redactJob returns the stored record of a job without errors and output, or nil if it is malformed.
func redactJob(o recipes.Object, stored json.RawMessage) json.RawMessage {
	var public struct {
		Schedule  string          `json:"schedule"`
		Settled   time.Time       `json:"settled"`
		Completed time.Time       `json:"completed,omitzero"`
		Current   *job.Attempt    `json:"current,omitempty"`
		Last      *job.Attempt    `json:"last,omitempty"`
		Manual    *job.Attempt    `json:"manual,omitempty"`
		Recent    []job.Attempt   `json:"recent,omitempty"`
		Frozen    *recipes.Freeze `json:"frozen,omitempty"`
		Skipped   *job.LateTicks  `json:"skipped,omitempty"`
		Token     uint64          `json:"token,string"`
		Write     uint64          `json:"write"`
	}
	if _, err := job.StateOf(o); err != nil || json.Unmarshal(stored, &public) != nil {
		return nil
	}
	attempts := []*job.Attempt{public.Current, public.Last, public.Manual}
	for i := range public.Recent {
		attempts = append(attempts, &public.Recent[i])
	}
	for _, attempt := range attempts {
		if attempt != nil {
			*attempt = publicAttempt.of(*attempt)
		}
	}
	data, err := json.Marshal(public)
	if err != nil {
		return nil
	}
	return data
}

// Item removes the value and the errors of an item that was read from its backend.
func Item(item recipes.QueuedItem[json.RawMessage]) recipes.QueuedItem[json.RawMessage] {
	return recipes.QueuedItem[json.RawMessage]{ItemInfo: redactItem(item.ItemInfo)}
}

// redactItem removes why an item failed. In ItemInfo.Dead, a colon is followed by the worker's error or by a decoding
// error, which can quote the item's value.
func redactItem(item recipes.ItemInfo) recipes.ItemInfo {
	public := publicItem.of(item)
	summary, _, _ := strings.Cut(item.Dead, ": ")
	public.Dead = cmp.Or(summary, item.Dead)
	return public
}

// IsLimiterKey reports whether an object is the budget of one key of a rate limiter. Its name contains the key, so the
// whole object is private. A name counts as a key unless it is proven to be a limiter of its own.
func IsLimiterKey(m *live.Model, backend string, o recipes.Object) (isKey bool) {
	if o.Kind != recipes.KindLimiter || !strings.Contains(o.Name, "/") {
		return false
	}
	m.View(func(tx live.Tx) {
		stored := func(name string) (state recipes.LimiterState, ok bool) {
			if s := tx.Get(live.Key(backend, recipes.Object{Kind: recipes.KindLimiter, Name: name})); s != nil {
				state, ok = s.Object.State.(recipes.LimiterState)
			}
			return state, ok
		}
		synced := slices.ContainsFunc(tx.Backends(), func(b live.Backend) bool { return b.Name == backend && b.Synced })
		state, ok := stored(o.Name)
		isKey = !ok || !synced || !usedAsLimiter(state.Record)
		for i, r := range o.Name { // a command can address a key by its full name, as if it were a limiter
			if r == '/' && !isKey {
				_, isKey = stored(o.Name[:i])
			}
		}
	})
	return isKey
}

// usedAsLimiter reports whether a stored record proves that a process has opened its name as a limiter. A record that
// was only set by an operator proves nothing: it is the same for a limiter and for a key, whose limiter may be removed
// or not yet created.
func usedAsLimiter(stored json.RawMessage) bool {
	var r struct {
		Of       string                     `json:"of"`  // every process that uses a key writes it
		Own      bool                       `json:"own"` // an operator has set the configuration
		Procs    map[string]json.RawMessage `json:"procs"`
		Admitted int64                      `json:"admitted"`
		Denied   int64                      `json:"denied"`
	}
	return json.Unmarshal(stored, &r) == nil && r.Of == "" && (!r.Own || len(r.Procs) > 0 || r.Admitted > 0 || r.Denied > 0)
}

// Hold removes why work failed. The reason for a break is an operator's message to other users, and stays.
func Hold(h recipes.HoldRecord) recipes.HoldRecord {
	public := publicHold.of(h)
	if h.End == recipes.EndBroken || h.Withdrew() || h.End == recipes.EndSession && h.Reason == recipes.ReasonUnconfirmed {
		public.Reason = h.Reason
	}
	return public
}

// Act removes what an action changed, unless that is known to be configuration or an owner. The entry for a removal by v0.2.0, for
// example, quotes the removed value.
func Act(a recipes.Act) recipes.Act {
	public := publicAct.of(a)
	switch a.Do {
	case recipes.ActLimit, recipes.ActPause, recipes.ActResume, recipes.ActAcknowledge, recipes.ActFreeze, recipes.ActUnfreeze, recipes.ActOverride, recipes.ActRollback,
		recipes.ActBreak, recipes.ActAsk, recipes.ActGap:
		public.Before, public.After = a.Before, a.After
	default:
	}
	return public
}
