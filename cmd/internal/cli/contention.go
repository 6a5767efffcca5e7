package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/output"
	"github.com/lockctl/lockctl/cmd/internal/runner"
	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/recipes"
)

// On stores with a wait queue, a recipes.HeldError names the caller's predecessor, which may be another waiter. The
// functions in this file read the lock once more after a failed acquisition, so that the message names the holder.

const holderTimeout = time.Second // limits that read

// reportHolders logs who holds the named locks, with --verbose. It ignores errors, which the wait itself will report.
func reportHolders(ctx context.Context, r *runner.Runner, names []string) {
	if !r.Verbose {
		return
	}
	for _, name := range names {
		if lock, err := r.Conn.Client.Inspect(ctx, name); err == nil && len(lock.Holders()) > 0 {
			more := ""
			if waiters := len(lock.Waiters()); waiters > 0 {
				more = fmt.Sprintf(", with %s ahead", human.Count(waiters, "waiter"))
			}
			r.Env.Logf("waiting for lock %q, held by %s%s", name, output.Owners(lock.Holders()), more)
		}
	}
}

func reportMinHold(r *runner.Runner, what string, minHold time.Duration) {
	r.Env.Logf("keeping %s until --min-hold %v has elapsed; send another signal to release it now", what, minHold)
}

// asHeld returns the HeldError in err, or nil.
func asHeld(err error) (held *recipes.HeldError) {
	if errors.As(err, &held) {
		return held
	}
	return nil
}

// explainHeld returns the error for a hold command that failed with err after being blocked as held describes.
func explainHeld(ctx context.Context, r *runner.Runner, o holdOptions, held *recipes.HeldError, err error) error {
	expired := cmdutil.IsContended(err)
	switch {
	case held.Freeze != nil && o.Try:
		return frozenError(fmt.Sprintf("lock %q", held.Name), held)
	case held.Freeze != nil && expired:
		return timeoutError(r, o.what(), output.FreezeText(*held.Freeze, held.Name, time.Now()))
	}
	// An exclusive --try reads the first entry, so its error already names a holder.
	tried := o.Try && (o.Shared || o.Semaphore)
	if !expired && !tried {
		return err
	}
	text := blockerText(r, held, "held")
	if o.Path == "" { // a lock at a custom path cannot be inspected
		if lock, ok := rereadLock(ctx, r, held.Name); ok {
			text = holdersText(lock)
		}
	}
	if tried || len(o.Names) > 1 {
		text = fmt.Sprintf("lock %q is %s", held.Name, text)
	}
	if tried {
		return cmdutil.Contendedf("%s", text)
	}
	return timeoutError(r, o.what(), text)
}

// frozenError returns the error for a command that does not wait for the freeze in held.
func frozenError(what string, held *recipes.HeldError) error {
	return cmdutil.Contendedf("%s is %s", what, output.FreezeText(*held.Freeze, held.Name, time.Now()))
}

// leaderText names the leader for a candidate that was blocked as held describes.
func leaderText(ctx context.Context, r *runner.Runner, held *recipes.HeldError) string {
	if held.Freeze != nil {
		return output.FreezeText(*held.Freeze, held.Name, time.Now())
	}
	lock, ok := rereadLock(ctx, r, held.Name)
	if !ok {
		return blockerText(r, held, "led")
	}
	if leader, ok := election.LeaderOf(lock); ok {
		return "led by " + leader.Owner.String()
	}
	return holdersText(lock)
}

func timeoutError(r *runner.Runner, what, blocker string) error {
	return cmdutil.Contendedf("%s: timed out after %v; %s", what, r.Timeout, blocker)
}

// rereadLock returns the lock without this session's entries, which are removed in the background. It reports false if
// the read is unnecessary, fails, or finds no holder.
func rereadLock(ctx context.Context, r *runner.Runner, name string) (lock recipes.Object, ok bool) {
	if !r.Conn.Backend.Supports(backend.WaitQueue) || r.Quiet {
		return lock, false
	}
	ctx, cancel := context.WithTimeout(ctx, holderTimeout)
	defer cancel()
	lock, err := r.Conn.Client.Inspect(ctx, name)
	if err != nil {
		return lock, false
	}
	own := func(e recipes.Entry) bool { return e.Session == r.Conn.SessionID() }
	lock.Holding = len(slices.DeleteFunc(slices.Clone(lock.Holders()), own))
	lock.Entries = slices.DeleteFunc(slices.Clone(lock.Entries), own)
	return lock, lock.Holding > 0
}

// blockerText describes the owner in held without claiming more than is known. Lease stores have no wait queue, so
// that owner is always the holder.
func blockerText(r *runner.Runner, held *recipes.HeldError, verb string) string {
	if !held.Expires.IsZero() {
		return verb + " by " + held.Who() + " until " + output.Time(held.Expires)
	}
	if !r.Conn.Backend.Supports(backend.WaitQueue) {
		return verb + " by " + held.Who()
	}
	return "blocked by " + held.Who() + " (a holder or an earlier waiter)"
}

// holdersText names the holders of a lock and counts its waiters.
func holdersText(lock recipes.Object) string {
	text := "held by " + output.Owners(lock.Holders())
	if holders := lock.Holders(); len(holders) > 0 && holders[0].IsDetached() {
		text += " until " + output.Time(holders[0].Expires())
	}
	if n := len(lock.Waiters()); n > 0 {
		text += ", with " + human.Count(n, "waiter") + " in the queue"
	}
	return text
}
