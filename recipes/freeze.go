package recipes

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/text/oneline"
	"github.com/lockctl/lockctl/internal/text/strictjson"
	"github.com/lockctl/lockctl/recipes/driver"
)

// maxFreezes limits the active freezes of a backend, because every client that uses locks reads all of them.
const maxFreezes = 100

// emergencyFreezes is the additional room for freezes of "*", which must work even if the table is full.
const emergencyFreezes = 10

// A Freeze stops locks, semaphores and job runs from being granted. See [Client.Freeze]. Its strings were
// written by another process; treat them as untrusted.
type Freeze struct {
	// Target is a name, or a prefix if it ends in "/" or "*". The "*" is not part of the prefix.
	Target string    `json:"target"`
	Until  time.Time `json:"until,omitzero"`   // when the freeze expires; unset if it lasts until the target is unfrozen
	Reason string    `json:"reason,omitempty"` // the reason for the freeze
	By     Owner     `json:"by"`               // the process that set the freeze
	At     time.Time `json:"at"`               // when the freeze was set, by that process's clock
}

// Prefix returns the prefix of the names that f covers. ok is false if f covers a single name.
func (f Freeze) Prefix() (prefix string, ok bool) {
	prefix, wildcard := strings.CutSuffix(f.Target, "*")
	return prefix, wildcard || strings.HasSuffix(prefix, "/")
}

// Covers reports whether f applies to the named lock of the given kind. It ignores Until. A prefix does not
// cover elections, because a freeze should not leave a service without a leader.
func (f Freeze) Covers(kind Kind, name string) bool {
	return f.covers(freezeKey{name: name, exactOnly: kind == KindElection})
}

// CoversObject is like Covers, but is false for an object that is not a lock, and takes
// MutexOptions.ExactFreezeOnly into account while the lock has entries.
func (f Freeze) CoversObject(o Object) bool {
	exactOnly := o.Kind == KindElection || len(o.Entries) > 0 && o.Entries[0].exactFreeze
	return o.Kind.Family() == KindLock && f.covers(freezeKey{name: o.Name, exactOnly: exactOnly})
}

// A freezeKey has what determines whether a freeze covers a lock.
type freezeKey struct {
	name      string
	exactOnly bool
}

func (f Freeze) covers(lock freezeKey) bool {
	prefix, isPrefix := f.Prefix()
	return lock.name == f.Target || isPrefix && !lock.exactOnly && strings.HasPrefix(lock.name, prefix)
}

// Equal reports whether f and other have equal fields. At alone does not identify a freeze, because concurrent calls
// can have the same timestamp.
func (f Freeze) Equal(other Freeze) bool {
	return f.Target == other.Target && f.Until.Equal(other.Until) && f.Reason == other.Reason && f.By == other.By && f.At.Equal(other.At)
}

// String returns a human-readable description of who set the freeze, until when and why. It includes text
// from other processes without escaping it.
func (f Freeze) String() string {
	text := "frozen by " + f.By.String()
	if !f.Until.IsZero() {
		text += " until " + f.Until.UTC().Format(time.RFC3339)
	}
	if f.Reason != "" {
		text += fmt.Sprintf(" (%s)", f.Reason)
	}
	return text
}

func (f Freeze) expired(now time.Time) bool { return !f.Until.IsZero() && !f.Until.After(now) }

// outlasts reports whether f ends later than other.
func (f Freeze) outlasts(other Freeze) bool {
	return !other.Until.IsZero() && (f.Until.IsZero() || f.Until.After(other.Until))
}

// FreezeOptions configures [Client.Freeze]. A nil *FreezeOptions selects the defaults.
type FreezeOptions struct {
	// Until is when the freeze expires, by both the backend's clock and that of the process that it blocks. Defaults to
	// the zero time, which freezes until [Client.Unfreeze] is called.
	Until time.Time
	// Reason is free-form text to display. It is escaped and truncated as described for [Owner].
	Reason string
}

// A FreezeResult describes a freeze that has taken effect.
type FreezeResult struct {
	Freeze
	// Held lists the covered locks that were still held at that point, except for those of jobs.
	Held []Object
	// IgnoredBy lists the holders and waiters of covered locks that cannot honor a freeze; see [Entry.IsLegacy].
	// Such a process is visible only while it holds or waits for a lock. The zero Owner is another program.
	IgnoredBy []Owner
	// Replaced is the earlier freeze with the same target and reason, or nil.
	Replaced *Freeze
	// Unaudited means that the error of Freeze concerns only the audit entry.
	Unaudited bool
}

// Freeze stops the locks, semaphores and job runs that target covers from being granted, until the freeze
// expires or [Client.Unfreeze] is called. target is a name, or a prefix that ends in "/" or "*", such as
// "deploy/". An election is covered only by its exact name. A lock with MutexOptions.Path is covered by its name.
// The freeze is not tied to a session. It replaces an earlier one with the same target and reason, and coexists with
// all others.
//
// New requests and existing waiters wait, and are served in order after the freeze. TryLock and Upgrade return a
// [*HeldError] that matches [ErrFrozen]. MutexOptions.OverrideFreeze bypasses a freeze.
//
// Current holders finish. To that end, a freeze does not block a call whose context is derived from a hold of another
// lock that the same freeze covers. See also [WithEnclosingSessions].
//
// Once Freeze has returned nil, nothing else that the freeze covers is granted, not even a retained lock or a
// handoff between goroutines. To guarantee that, Freeze waits for about 4.5 s, until no client may rely on an earlier
// read. A client that may not read the freezes gets [ErrDenied] instead of a lock. A [LeaseClient] and other libraries ignore
// freezes; see FreezeResult.IgnoredBy.
//
// Freeze writes an audit entry. It returns [ErrInvalid], [ErrFull] if the backend has 100 active freezes and
// target is not "*", [ErrUnavailable], [ErrDenied], [ErrClosed] or the context's error. If the store confirmed the
// freeze before the error, the result's Target is set and the message says so. An unconfirmed freeze may have been
// stored too. It is always safe to retry.
func (c *Client) Freeze(ctx context.Context, target string, opts *FreezeOptions) (FreezeResult, error) {
	if opts == nil {
		opts = &FreezeOptions{}
	}
	target, err := normalizeTarget(target)
	if err != nil {
		return FreezeResult{}, err
	}
	f := Freeze{Target: target, Until: opts.Until.UTC(), Reason: sanitize(opts.Reason), By: c.opts.Owner, At: time.Now().UTC()}
	switch {
	case f.expired(f.At):
		return FreezeResult{}, &InvalidError{Field: "FreezeOptions.Until", Problem: "must be in the future"}
	case strictjson.TimeProblem(f.Until) != "":
		return FreezeResult{}, &InvalidError{Field: "FreezeOptions.Until", Problem: "must be before the year 10000"}
	}
	replaced, err := c.replaceFreezes(ctx, func(old Freeze) bool { return old.Target == target && old.Reason == f.Reason }, &f)
	if err != nil {
		return FreezeResult{}, fmt.Errorf("freeze %q: %w", target, err)
	}
	effective := time.Now().Add(freezeDelay)
	act := Act{Do: ActFreeze, Kind: KindLock, Name: target, Reason: f.Reason, At: f.At}
	if !f.Until.IsZero() {
		act.After = "until " + f.Until.Format(time.RFC3339)
	}
	result := FreezeResult{Freeze: f}
	if len(replaced) > 0 {
		result.Replaced, act.Before = &replaced[0], replaced[0].String()
	}
	auditErr := c.NoteAct(ctx, act)
	if err := retry.Sleep(ctx, time.Until(effective)); err != nil {
		return result, fmt.Errorf("freeze %q: the freeze is stored, and takes effect within %v: %w", target, freezeDelay, err)
	}
	surveyErr := c.surveyFreeze(ctx, &result)
	result.Unaudited = auditErr != nil && surveyErr == nil
	if err = oneline.Join(auditErr, surveyErr); err != nil {
		return result, fmt.Errorf("freeze %q: the freeze is in effect, but: %w", target, err)
	}
	return result, nil
}

// coveredLocks lists the locks that f covers.
func (c *Client) coveredLocks(ctx context.Context, f Freeze) ([]Object, error) {
	filter := Filter{Kinds: []Kind{KindLock}, Name: f.Target}
	if prefix, ok := f.Prefix(); ok {
		filter.Name, filter.Prefix = "", prefix
	}
	locks, err := c.Objects(ctx, filter)
	return slices.DeleteFunc(locks, func(o Object) bool { return !f.CoversObject(o) }), err
}

// surveyFreeze adds the processes that still use the covered locks to result.
func (c *Client) surveyFreeze(ctx context.Context, result *FreezeResult) error {
	locks, err := c.coveredLocks(ctx, result.Freeze)
	seen := map[Owner]bool{}
	for _, o := range locks {
		if o.Holding > 0 && o.Kind != KindJob {
			result.Held = append(result.Held, o)
		}
		for _, e := range o.Entries {
			if e.IsLegacy() && !seen[e.Owner] {
				seen[e.Owner], result.IgnoredBy = true, append(result.IgnoredBy, e.Owner)
			}
		}
	}
	return err
}

// Unfreeze ends all freezes that have exactly this target. It returns the one that would have lasted longest, or
// nil if there is none. Waiters continue immediately, unless another freeze covers their lock.
//
// Unfreeze writes an audit entry for each, with the reason, which may be empty. It returns [ErrInvalid],
// [ErrUnavailable], [ErrDenied] or [ErrClosed]. It is always safe to retry. If the backend is out of space, Unfreeze works only
// if no other freeze remains, and reports the missing audit entry to [Trace].Warned.
func (c *Client) Unfreeze(ctx context.Context, target, reason string) (longest *Freeze, err error) {
	ended, err := c.UnfreezeFunc(ctx, target, reason, func(Freeze) bool { return true })
	for i, f := range ended {
		if longest == nil || f.outlasts(*longest) {
			longest = &ended[i]
		}
	}
	return longest, err
}

// UnfreezeFunc is like [Client.Unfreeze], but ends only the target's freezes that match, and returns all of those. To
// end one freeze, pass its Equal method. match may be called more than once for a freeze.
func (c *Client) UnfreezeFunc(ctx context.Context, target, reason string, match func(Freeze) bool) ([]Freeze, error) {
	target, err := normalizeTarget(target)
	if err != nil {
		return nil, err
	}
	ended, err := c.replaceFreezes(ctx, func(f Freeze) bool { return f.Target == target && match(f) }, nil)
	if err != nil {
		return nil, fmt.Errorf("unfreeze %q: %w", target, err)
	}
	for _, f := range ended {
		switch err := c.NoteAct(ctx, Act{Do: ActUnfreeze, Kind: KindLock, Name: target, Before: f.String(), Reason: reason}); {
		case errors.Is(err, driver.ErrRefused):
			c.warn(ctx, slog.LevelWarn, "cannot write an audit entry", err)
		case err != nil:
			return ended, fmt.Errorf("unfreeze %q: the freeze has ended, but: %w", target, err)
		}
	}
	return ended, nil
}

// normalizeTarget validates the target of a freeze, and gives each prefix one spelling.
func normalizeTarget(target string) (string, error) {
	problem := textProblem(target, driver.MaxName)
	switch {
	case target == "":
		problem = `is empty; "*" covers all names`
	case strings.Contains(target[:len(target)-1], "*"):
		problem = `may have a "*" only at the end`
	}
	if problem != "" {
		return "", &InvalidError{Field: "target", Problem: problem}
	}
	if strings.HasSuffix(target, "/*") {
		target = strings.TrimSuffix(target, "*")
	}
	return target, nil
}

// Freezes returns the active freezes, sorted by target. It usually costs one read. If stored freezes are malformed,
// it returns those that still apply together with [ErrConflict], whose message says how to repair them. Other
// errors are [ErrUnavailable], [ErrDenied] and [ErrClosed].
func (c *Client) Freezes(ctx context.Context) (table []Freeze, err error) {
	r, err := c.loadFreezes(ctx)
	if err == nil {
		table, err = r.table, r.malformed
	}
	if err != nil {
		return table, fmt.Errorf("list freezes: %w", err)
	}
	return table, nil
}

// Frozen returns the freeze that covers the named lock of the given kind, or nil. If several do, it returns
// the one that ends last. Use it to make other work honor freezes, as package job does for its runs: once
// [Client.Freeze] has returned, so does Frozen return that freeze.
//
// A client's calls share at most one read every 2 s while the name is not frozen. Frozen returns
// [ErrUnavailable], [ErrDenied], [ErrClosed] or the context's error.
func (c *Client) Frozen(ctx context.Context, kind Kind, name string) (*Freeze, error) {
	lock := freezeKey{name: name, exactOnly: kind == KindElection}
	r, err := c.freezesFor(ctx, lock)
	if err != nil {
		return nil, fmt.Errorf("check whether %q is frozen: %w", name, err)
	}
	return r.table.find(lock), nil
}
