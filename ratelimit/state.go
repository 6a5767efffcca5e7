package ratelimit

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockctl/lockctl/recipes"
)

// A State is a snapshot of a limiter.
type State struct {
	// Config is the stored configuration. If none is stored, Set is false and all other fields are zero.
	Config Config
	Set    bool
	// Own reports whether [Set] has stored the configuration. Otherwise, a key inherits its limiter's, and a limiter
	// follows Options.Config.
	Own bool
	// Parent is the name of the limiter, if a process has used this name as one of its keys.
	Parent string
	// Level is the number of available tokens as of the last write.
	Level int64
	// Processes lists the processes that currently or recently leased tokens, sorted by owner.
	Processes []Process
	// Admitted and Denied are the numbers of tokens admitted and rejected since the limiter was created.
	// They exclude the decisions that each process has made since its last write.
	Admitted, Denied int64
	// ShadowDenied is like Denied, for the requests that [Config.Shadow] has admitted. The other counters exclude them.
	ShadowDenied int64
	// ClockSkew reports whether the wall clocks of the limiter's processes were recently found to disagree. The
	// limiter then behaves as with Options.Strict.
	ClockSkew bool
	// Version is the version of the underlying register, which changes with every write. At is the time of
	// the last write, according to the writer's clock.
	Version uint64
	At      time.Time
	// Refused lists the keys that had the most tokens rejected, with recently rejected keys first. [StateOf]
	// sets this field, but [Inspect] does not. To read the list by the limiter's name, use [TopRefused].
	Refused []Refused
}

// A Process describes a process that leases tokens from a limiter. Its contents were written by that process;
// treat them as untrusted text.
type Process struct {
	ID  string // unique among the limiter's processes
	Who string // the owner, as process@host:pid
	// Out is the number of tokens that the process has leased and not yet reported as spent.
	Out int64
	// Demand is the rate at which the process requests tokens, per second.
	Demand int64
	// Degraded reports whether the process made decisions without the backend before its last write.
	Degraded bool
}

// Out returns the total number of tokens that are leased and not yet reported as spent.
func (s State) Out() int64 {
	var n int64
	for _, p := range s.Processes {
		n += p.Out
	}
	return n
}

// Degraded reports whether any process recently made decisions without the backend.
func (s State) Degraded() bool {
	return slices.ContainsFunc(s.Processes, func(p Process) bool { return p.Degraded })
}

// KeyName returns the name under which a key of the named limiter is stored. Pass it to functions such as
// [Inspect] and [Set] to address a single key. To spend its tokens, pass the key instead; see [Limiter].
func KeyName(name, key string) string { return registerName(name, key) }

// Inspect returns the current state of the named limiter. It costs one read.
//
// It returns [recipes.ErrInvalid] if the name is invalid, and [recipes.ErrConflict] if the stored value is
// not a rate limiter. It can also return [recipes.ErrUnavailable], [recipes.ErrDenied], [recipes.ErrClosed]
// or the context's error.
func Inspect(ctx context.Context, c *recipes.Client, name string) (State, error) {
	r, err := openRegister(c, name)
	if err != nil {
		return State{}, err
	}
	v, err := r.Get(ctx)
	if err != nil {
		return State{}, fmt.Errorf("limiter %q: %w", name, err)
	}
	return newState(&v.Value, recipes.Written{Version: v.Version, By: v.By, At: v.At}), nil
}

// StateOf returns the state of a limiter that [recipes.Client] has listed or watched. It returns
// [recipes.ErrConflict] if the stored value is not a rate limiter.
func StateOf(o recipes.Object) (State, error) {
	stored, ok := o.State.(recipes.LimiterState)
	if !ok {
		return State{}, nil
	}
	var s record
	if err := json.Unmarshal(stored.Record, &s); err != nil || s.Rate.problem() != "" {
		return State{}, fmt.Errorf("limiter %q: %w: the stored state is malformed", o.Name, recipes.ErrConflict)
	}
	state := newState(&s, stored.Written)
	state.Refused = decodeRefused(stored.Refused)
	return state, nil
}

func newState(r *record, w recipes.Written) State {
	if w.Version == 0 {
		return State{}
	}
	s := State{
		Config: r.Config, Set: true, Own: r.Own, Level: r.free(), Admitted: r.Admitted, Denied: r.Denied, Version: w.Version, At: w.At,
		ClockSkew: r.Skewed > r.T, Parent: r.Parent, ShadowDenied: r.ShadowDenied,
	}
	for id, p := range r.Procs {
		s.Processes = append(s.Processes, Process{ID: id, Who: p.Who, Out: p.Out, Demand: p.Demand, Degraded: p.Degraded})
	}
	slices.SortFunc(s.Processes, func(a, b Process) int { return strings.Compare(a.Who+a.ID, b.Who+b.ID) })
	return s
}

// Summary returns a one-line, human-readable description of a limiter.
func Summary(o recipes.Object) string {
	s, err := StateOf(o)
	switch {
	case err != nil:
		return "malformed stored state"
	case !s.Set:
		return "not set"
	}
	text := s.Config.Rate.String()
	if s.Config.Policy == Bucket {
		text += fmt.Sprintf(" burst %d", s.Config.Burst)
	} else {
		text += " sliding window"
	}
	if s.Config.Shadow && (s.Own || s.Parent == "") { // other keys store the setting of their last use
		text += ", shadow mode"
	}
	text += fmt.Sprintf(", %d available", s.Level)
	if n := len(s.Processes); n > 0 {
		text += fmt.Sprintf(", %d leased to %d", s.Out(), n)
		if n == 1 {
			text += " process"
		} else {
			text += " processes"
		}
	}
	if s.Degraded() {
		text += ", degraded"
	}
	if s.ClockSkew {
		text += ", clock skew"
	}
	return text
}

// Set stores the configuration of the named limiter, whether or not it is in use. Processes that use the
// limiter apply the change within a second. It overrides their Options.Config until [Remove]. A key inherits its limiter's configuration until Set is called
// for the key itself; see [KeyName].
//
// After the burst is raised, existing keys fill up to it at the normal rate, and new keys start full. Tokens
// that were already spent still count after a change of policy.
//
// Set returns [recipes.ErrInvalid] if the name or configuration is invalid, and otherwise the errors of
// [recipes.Register.Update].
func Set(ctx context.Context, c *recipes.Client, name string, config Config) (State, error) {
	config, err := config.withDefaults()
	if err != nil {
		return State{}, fmt.Errorf("limiter %q: %w", name, err)
	}
	r, err := openRegister(c, name)
	if err != nil {
		return State{}, err
	}
	v, err := r.Update(ctx, func(s record) (record, error) {
		if s.Incarnation == "" {
			s = *newRecord(config, rand.Text()[:8])
			s.Lag = 0
		}
		next := s.clone()
		next.configure(config, true)
		return *next, nil
	})
	if err != nil {
		return State{}, fmt.Errorf("limiter %q: set: %w", name, err)
	}
	return newState(&v.Value, recipes.Written{Version: v.Version, By: v.By, At: v.At}), nil
}

// Remove deletes the named limiter, including its configuration and leases. Processes that still use the
// limiter recreate it with a full burst. Removing a limiter that does not exist is not an error. Remove
// returns [recipes.ErrConflict] if the stored value is malformed.
func Remove(ctx context.Context, c *recipes.Client, name string) error {
	r, err := openRegister(c, name)
	if err != nil {
		return err
	}
	for {
		snap, err := r.Snapshot(ctx)
		if err != nil {
			return err
		}
		err = snap.Delete(ctx)
		if err == nil {
			return deleteRefused(ctx, c, name)
		}
		if !errors.Is(err, recipes.ErrConflict) || ctx.Err() != nil {
			return err
		}
	}
}

// Take makes a single decision without a [Limiter]. It takes n tokens from a key of the named limiter if they
// are available. The key "" is the limiter's own budget.
//
// Admitting the request costs one commit, and rejecting it writes nothing, or two commits in shadow mode. On
// ZooKeeper, checking the wall clock can cost a second commit. Take never deletes the key's stored state, but on Redis it expires; see [Prune].
//
// If opts has another Config than the stored one that is not stricter, Take waits up to a second for a running process to object.
//
// Take returns [ErrUnset] if no configuration is stored and opts does not provide one, and
// [recipes.ErrUnavailable] if the backend is unreachable.
func Take(ctx context.Context, c *recipes.Client, name, key string, n int64, opts *Options) (d Decision, err error) {
	start := time.Now()
	defer func() { newTracer(c, name).report(ctx, key, n, time.Since(start), d, err) }()
	o := Options{}
	if opts != nil {
		o = *opts
	}
	l, err := New(c, name, &o)
	switch {
	case err != nil:
		return Decision{}, err
	case n < 1:
		return Decision{}, invalid("n", fmt.Sprintf("is %d; must be at least 1", n))
	}
	defer func() {
		l.cancel()
		l.tasks.Stop() // for Options.OnChange
	}()
	if d, err = l.takeOnce(ctx, key, n); err != nil {
		return d, err
	}
	if l.awaitAgreement(ctx) && !d.OK {
		return l.takeOnce(ctx, key, n)
	}
	return d, nil
}

// takeOnce makes the decision for Take.
func (l *Limiter) takeOnce(ctx context.Context, key string, n int64) (d Decision, err error) {
	b, err := l.bucket(key)
	if err != nil {
		return Decision{}, err
	}
	one := newCall(n)
	b.denied.Store(0) // by the replaced settings
	b.calls, b.syncer.oneShot = []*call{one}, true
	if err := b.syncer.run(ctx, takeTokens, patience{}); b.shadowAdmits(ctx, err) {
		l.cancel() // no maintenance is needed
		return b.shadowDenial(n), nil
	} else if err != nil {
		return Decision{}, err
	}
	if one.err != nil || one.decision.OK || !one.decision.Shadow {
		return one.decision, one.err
	}
	l.cancel() // no maintenance is needed
	d = b.conclude(one.decision, n)
	l.flushRefused(ctx, []*bucket{b})
	return d, nil
}
