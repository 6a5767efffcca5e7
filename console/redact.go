package console

import (
	"context"
	"encoding/json"
	"iter"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockctl/lockctl/console/access"
	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/problems"
	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

// This file is the only place that decides what a visitor without access.SeeValues receives. Data is redacted before a page,
// a stream or a filter can read it: objects when they are copied into the visitor's hub, and history when it is read through
// Console.historyFor. TestRedaction checks every route against every kind.

// redactedCard returns the object and the holds of a card as far as the rights allow, or false if they allow nothing.
func (h *hub) redactedCard(c *card, r access.Rights) (recipes.Object, holds, bool) {
	o, past := c.object, c.holds
	switch {
	case !r.May(access.See, c.backend.Name, o.Name):
		return recipes.Object{}, holds{}, false
	case r.May(access.SeeValues, c.backend.Name, o.Name):
		return o, past, true
	case h.isLimiterKey(c.backend.Name, o):
		return recipes.Object{}, holds{}, false
	}
	past.acts = slices.Clone(past.acts)
	for i, a := range past.acts {
		past.acts[i] = redactAct(a)
	}
	return redactObject(o), past, true
}

// redactObject keeps that an object exists and who uses it, and removes values and errors. It does not modify o.
func redactObject(o recipes.Object) recipes.Object {
	o = election.WithoutValue(o)
	o.State = redactState(o)
	private := func(e recipes.Entry) bool {
		ours := e.Kind == recipes.KindElection || o.Kind == recipes.KindPartition // the recipe publishes, not the application
		return e.Value != nil || e.Published != nil && !ours
	}
	if slices.ContainsFunc(o.Entries, private) {
		o.Entries = slices.Clone(o.Entries)
		for i, e := range o.Entries {
			if private(e) {
				o.Entries[i].Value, o.Entries[i].Published = nil, nil
			}
		}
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
		s.Record = redactJob(o, s.Record)
		return s
	case recipes.LimiterState:
		s.Refused = nil // keys can identify people
		if _, err := ratelimit.StateOf(o); err != nil {
			s.Record = nil
		}
		return s
	case recipes.QueueState:
		s.Items = slices.Clone(s.Items)
		for i, item := range s.Items {
			if item.LastError != "" || item.Dead != "" {
				s.Items[i] = new(redactItem(*item))
			}
		}
		return s
	}
	written, _ := recipes.WrittenOf(o.State)
	return recipes.RegisterState{Written: written, Hidden: true}
}

// redactJob returns the stored record of a job without the errors of its attempts, or nil if the record is malformed.
func redactJob(o recipes.Object, stored json.RawMessage) json.RawMessage {
	var public struct {
		Schedule  string       `json:"schedule"`
		Settled   time.Time    `json:"settled"`
		Completed time.Time    `json:"completed,omitzero"`
		Current   *job.Attempt `json:"current,omitempty"`
		Last      *job.Attempt `json:"last,omitempty"`
		Token     uint64       `json:"token,string"`
		Write     uint64       `json:"write"`
	}
	if _, err := job.StateOf(o); err != nil || json.Unmarshal(stored, &public) != nil {
		return nil
	}
	for _, attempt := range []*job.Attempt{public.Current, public.Last} {
		if attempt != nil {
			attempt.Error = ""
		}
	}
	data, err := json.Marshal(public)
	if err != nil {
		return nil
	}
	return data
}

// redactItem removes why an item failed. In ItemInfo.Dead, a colon is followed by the worker's error or by a decoding error,
// which can quote the item's value.
func redactItem(item recipes.ItemInfo) recipes.ItemInfo {
	item.LastError = ""
	if summary, _, _ := strings.Cut(item.Dead, ": "); summary != "" {
		item.Dead = summary
	}
	return item
}

// forgetErrors redacts the items of a queue in place, for a console without authentication. The watch shares the items with
// the hub only, and the hub compares them by address.
func forgetErrors(o recipes.Object) {
	s, _ := o.State.(recipes.QueueState)
	for _, item := range s.Items {
		if item.LastError == "" && item.Dead == "" {
			continue
		}
		if quiet := redactItem(*item); quiet != *item { // an item that was shown before is not written to
			*item = quiet
		}
	}
}

// isLimiterKey reports whether an object is the budget of one key of a rate limiter. Its name contains the key, so the whole
// object is private. A name that can't be shown to be a limiter of its own counts as a key.
func (h *hub) isLimiterKey(backend string, o recipes.Object) bool {
	if o.Kind != recipes.KindLimiter || !strings.Contains(o.Name, "/") {
		return false
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	stored := func(name string) (s recipes.LimiterState, ok bool) {
		if slot := h.slots[cardKey(backend, recipes.Object{Kind: recipes.KindLimiter, Name: name})]; slot != nil {
			s, ok = slot.card.object.State.(recipes.LimiterState)
		}
		return s, ok
	}
	if s, ok := stored(o.Name); !ok || !h.backendOf(backend).known || !usedAsLimiter(s.Record) {
		return true
	}
	for i, r := range o.Name { // a command can address a key by its full name, as if it were a limiter
		if r == '/' {
			if _, ok := stored(o.Name[:i]); ok {
				return true
			}
		}
	}
	return false
}

// usedAsLimiter reports whether a stored record proves that a process has opened its name as a limiter. A record that was only
// set by an operator proves nothing: it is the same for a limiter and for a key, whose limiter may be removed or not yet created.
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

// redactHold removes why work failed. The reason for a break is an operator's message to other users, and stays.
func redactHold(h recipes.HoldRecord) recipes.HoldRecord {
	if h.End != recipes.EndBroken {
		h.Reason = ""
	}
	return h
}

// redactAct removes what an action changed, unless that is known to be configuration. The entry for a removal, for example,
// quotes the removed value.
func redactAct(a recipes.Act) recipes.Act {
	switch a.Do {
	case recipes.ActLimit, recipes.ActPause, recipes.ActResume, recipes.ActAcknowledge:
	default:
		a.Before, a.After = "", ""
	}
	return a
}

// withError returns a problem with the text that its rule derives from a card. With Options.Access the judge sees redacted
// objects only, so an error reaches exactly the visitors whose own hub has it. A nil card leaves the problem unchanged.
func withError(p problems.Problem, c *card) problems.Problem {
	if c == nil {
		return p
	}
	i := slices.IndexFunc(c.hub.quoting, func(r problems.Rule) bool { return r.ID == p.Rule })
	if i < 0 {
		return p
	}
	found := guarded(func() []problems.Problem {
		return problems.Evaluate(c.hub.quoting[i:i+1], source(*c.backend), []recipes.Object{c.object}, c.now())
	}, func(string) []problems.Problem { return nil })
	if len(found) == 1 {
		p.Text = found[0].Text
	}
	return p
}

// quotingRules returns the rules whose problems quote an error.
func quotingRules(rules []problems.Rule) []problems.Rule {
	return slices.DeleteFunc(slices.Clone(rules), func(r problems.Rule) bool {
		return r.When != problems.JobFailed && r.When != problems.DeadLetters
	})
}

// historyFor returns the history as a visitor may read it. Handlers must not read Options.Record directly.
func (c *Console) historyFor(v visitor) record.Source {
	if v.policy == nil {
		return c.opts.Record
	}
	return redactedHistory{c.opts.Record, v}
}

// A redactedHistory removes values and errors from the history. Its Stats contain neither.
type redactedHistory struct {
	record.Source
	visitor visitor
}

// backend returns the console's name for the backend of a row.
func (r redactedHistory) backend(q record.Query, ofRow string) string {
	if q.Backend != "" { // the row can have another name of the same backend
		ofRow = q.Backend
	}
	return r.visitor.console.named(ofRow)
}

// Holds implements record.Source.
func (r redactedHistory) Holds(ctx context.Context, q record.Query) iter.Seq2[record.Hold, error] {
	return func(yield func(record.Hold, error) bool) {
		for h, err := range r.Source.Holds(ctx, q) {
			if !r.visitor.may(access.SeeValues, r.backend(q, h.Backend), h.Name) {
				h.HoldRecord = redactHold(h.HoldRecord)
			}
			if !yield(h, err) {
				return
			}
		}
	}
}

// Acts implements record.Source. Omitted entries don't count toward the limit, so paging neither stops early nor reveals them.
func (r redactedHistory) Acts(ctx context.Context, q record.Query) iter.Seq2[record.Act, error] {
	return func(yield func(record.Act, error) bool) {
		left, all := q.Limit, q
		if all.Limit = -1; left == 0 {
			left = record.DefaultLimit
		}
		for a, err := range r.Source.Acts(ctx, all) {
			if backend := r.backend(q, a.Backend); err == nil && !r.visitor.may(access.SeeValues, backend, a.Name) {
				if r.visitor.console.hub.isLimiterKey(backend, recipes.Object{Kind: a.Kind, Name: a.Name}) {
					continue
				}
				a.Act = redactAct(a.Act)
			}
			if left--; !yield(a, err) || left == 0 {
				return
			}
		}
	}
}
