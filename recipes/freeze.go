package recipes

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockctl/lockctl/internal/oneline"
	"github.com/lockctl/lockctl/internal/retry"
	"github.com/lockctl/lockctl/internal/strictjson"
	"github.com/lockctl/lockctl/recipes/driver"
)

// maxFreezes limits the active freezes of a backend, because every client that uses locks reads all of them.
const maxFreezes = 100

// A Freeze stops locks, semaphores and job runs from being granted. See [Client.Freeze]. Its strings were
// written by another process; treat them as untrusted.
type Freeze struct {
	// Target is a name, or a prefix if it ends in "/" or "*". The "*" is not part of the prefix.
	Target string    `json:"target"`
	Until  time.Time `json:"until,omitzero"` // zero if the freeze lasts until Unfreeze
	Reason string    `json:"reason,omitempty"`
	By     Owner     `json:"by"`
	At     time.Time `json:"at"` // by the clock of the process in By
}

// Prefix returns the prefix of the names that f covers. ok is false if f covers a single name.
func (f Freeze) Prefix() (prefix string, ok bool) {
	prefix, wildcard := strings.CutSuffix(f.Target, "*")
	return prefix, wildcard || strings.HasSuffix(prefix, "/")
}

// Covers reports whether f applies to the named lock of the given kind. It ignores Until. A prefix does not
// cover elections, because a freeze should not leave a service without a leader.
func (f Freeze) Covers(kind Kind, name string) bool {
	prefix, isPrefix := f.Prefix()
	return name == f.Target || isPrefix && kind != KindElection && strings.HasPrefix(name, prefix)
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

// A freezeTable is the value of the register that stores all freezes, sorted by target.
type freezeTable []Freeze

func (c *Client) freezeRegister() *Register[freezeTable] {
	key := driver.Queue{Space: driver.SpaceFreeze, Name: "freezes"}
	return &Register[freezeTable]{client: c, name: key.Name, queue: key}
}

// active returns a copy of t without the freezes that have expired.
func (t freezeTable) active(now time.Time) freezeTable {
	var active freezeTable
	for _, f := range t {
		f.Until, f.At = strictjson.RepairTime(f.Until), strictjson.RepairTime(f.At)
		if !f.expired(now) {
			active = append(active, f)
		}
	}
	return active
}

// find returns the active freeze that covers a lock and ends last, or nil.
func (t freezeTable) find(kind Kind, name string) (found *Freeze) {
	for i := range t {
		if f := &t[i]; f.Covers(kind, name) && !f.expired(time.Now()) && (found == nil || f.outlasts(*found)) {
			found = new(*f)
		}
	}
	return found
}

// FreezeOptions configures [Client.Freeze]. A nil *FreezeOptions selects the defaults.
type FreezeOptions struct {
	// Until is when the freeze expires. Each process compares it with its own wall clock. Defaults to the zero
	// time, which freezes until [Client.Unfreeze] is called.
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
}

// Freeze stops the locks, semaphores and job runs that target covers from being granted, until the freeze
// expires or [Client.Unfreeze] is called. target is a name, or a prefix that ends in "/" or "*", such as
// "deploy/". An election is covered only by its exact name. Locks that use MutexOptions.Path are never covered.
// The freeze is not tied to a session, and freezing a target again replaces its freeze.
//
// Current holders finish. New requests and existing waiters wait, and are served in order after the freeze.
// TryLock returns a [*HeldError] that matches [ErrFrozen]. MutexOptions.OverrideFreeze bypasses a freeze.
//
// Once Freeze has returned nil, nothing that the freeze covers is granted, not even a retained lock or a handoff
// between goroutines. To guarantee that, Freeze waits for about 4.5 s, until no client may rely on an earlier
// read. A [LeaseClient] and versions before v0.1.0 ignore freezes; see FreezeResult.IgnoredBy.
//
// Freeze writes an audit entry. It returns [ErrInvalid], [ErrFull] if the backend has 100 active freezes and
// target is not "*", [ErrUnavailable], [ErrDenied], [ErrClosed] or the context's error. If the freeze was stored
// before the error, the result's Target is set and the message says so. It is always safe to retry.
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
	if _, err := c.replaceFreeze(ctx, target, &f); err != nil {
		return FreezeResult{}, fmt.Errorf("freeze %q: %w", target, err)
	}
	effective := time.Now().Add(freezeDelay)
	act := Act{Do: ActFreeze, Kind: KindLock, Name: target, Reason: f.Reason, At: f.At}
	if !f.Until.IsZero() {
		act.After = "until " + f.Until.Format(time.RFC3339)
	}
	auditErr := c.NoteAct(ctx, act)
	if err := retry.Sleep(ctx, time.Until(effective)); err != nil {
		return FreezeResult{Freeze: f}, fmt.Errorf("freeze %q: the freeze is stored, and takes effect within %v: %w", target, freezeDelay, err)
	}
	result, err := c.surveyFreeze(ctx, f)
	if err = oneline.Join(auditErr, err); err != nil {
		return result, fmt.Errorf("freeze %q: the freeze is in effect, but: %w", target, err)
	}
	return result, nil
}

// surveyFreeze finds the processes that still use the locks that f covers.
func (c *Client) surveyFreeze(ctx context.Context, f Freeze) (FreezeResult, error) {
	filter := Filter{Kinds: []Kind{KindLock}, Name: f.Target}
	if prefix, ok := f.Prefix(); ok {
		filter.Name, filter.Prefix = "", prefix
	}
	locks, err := c.Objects(ctx, filter)
	result, seen := FreezeResult{Freeze: f}, map[Owner]bool{}
	for _, o := range locks {
		if !f.Covers(o.Kind, o.Name) {
			continue
		}
		if o.Holding > 0 && o.Kind != KindJob {
			result.Held = append(result.Held, o)
		}
		for _, e := range o.Entries {
			if e.IsLegacy() && !seen[e.Owner] {
				seen[e.Owner], result.IgnoredBy = true, append(result.IgnoredBy, e.Owner)
			}
		}
	}
	return result, err
}

// Unfreeze ends the freeze that has exactly this target, and returns it. It returns nil if there is none.
// Waiters continue immediately, unless another freeze covers their lock.
//
// Unfreeze writes an audit entry with the reason, which may be empty. It returns [ErrInvalid],
// [ErrUnavailable], [ErrDenied] or [ErrClosed]. It is always safe to retry.
func (c *Client) Unfreeze(ctx context.Context, target, reason string) (*Freeze, error) {
	target, err := normalizeTarget(target)
	if err != nil {
		return nil, err
	}
	ended, err := c.replaceFreeze(ctx, target, nil)
	if err != nil {
		return nil, fmt.Errorf("unfreeze %q: %w", target, err)
	}
	if ended == nil {
		return nil, nil
	}
	if err := c.NoteAct(ctx, Act{Do: ActUnfreeze, Kind: KindLock, Name: target, Before: ended.String(), Reason: reason}); err != nil {
		return ended, fmt.Errorf("unfreeze %q: the freeze has ended, but: %w", target, err)
	}
	return ended, nil
}

// replaceFreeze sets the freeze of a target, or removes it if next is nil, and returns the previous one. It also
// drops the freezes that have expired, and overwrites a malformed table.
func (c *Client) replaceFreeze(ctx context.Context, target string, next *Freeze) (previous *Freeze, err error) {
	register := c.freezeRegister()
	for backoff := (retry.Backoff{}); ; backoff.Wait(ctx) {
		old, err := c.readValue(ctx, register.queue)
		if err != nil {
			return nil, err
		}
		table, _, _ := readStored[freezeTable](old)
		table, previous = table.active(time.Now()), nil
		if i := slices.IndexFunc(table, func(f Freeze) bool { return f.Target == target }); i >= 0 {
			previous = new(table[i])
			table = slices.Delete(table, i, i+1)
		}
		switch {
		case next == nil && previous == nil:
			return nil, nil
		case next != nil && len(table) >= maxFreezes && target != "*": // freezing everything must work in an emergency
			return nil, fmt.Errorf(`%w: the backend has %d freezes; end some, or freeze "*"`, ErrFull, len(table))
		case next != nil:
			table = append(table, *next)
			slices.SortFunc(table, func(a, b Freeze) int { return strings.Compare(a.Target, b.Target) })
		}
		if _, _, err = register.write(ctx, old, table); !errors.Is(err, ErrConflict) {
			return previous, err
		}
	}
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

// Freezes returns the active freezes, sorted by target. It costs one read. It returns [ErrConflict] if the
// stored freezes are malformed, in which case locks ignore them and the next Freeze replaces them. Other
// errors are [ErrUnavailable], [ErrDenied] and [ErrClosed].
func (c *Client) Freezes(ctx context.Context) ([]Freeze, error) {
	table, err := c.freezeRegister().Get(ctx)
	if err != nil {
		return nil, fmt.Errorf("list freezes: %w", err)
	}
	return table.Value.active(time.Now()), nil
}

// Frozen returns the freeze that covers the named lock of the given kind, or nil. If several do, it returns
// the one that ends last. Use it to make other work honor freezes, as package job does for its runs: once
// [Client.Freeze] has returned, so does Frozen return that freeze.
//
// A client's calls share at most one read every 2 s while the name is not frozen. Frozen returns
// [ErrUnavailable], [ErrClosed] or the context's error.
func (c *Client) Frozen(ctx context.Context, kind Kind, name string) (*Freeze, error) {
	f, _, err := c.findFreeze(ctx, kind, name)
	if err != nil {
		return nil, fmt.Errorf("check whether %q is frozen: %w", name, err)
	}
	return f, nil
}
