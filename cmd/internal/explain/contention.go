package explain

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
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/recipes"
)

// On stores with a wait queue, a recipes.HeldError names the caller's predecessor, which may be another waiter. The
// functions in this file read the lock once more after a failed acquisition, so that the message names the holder.

// HolderTimeout limits the read that finds the holder.
const HolderTimeout = time.Second

// ReportHolders logs who holds the named locks, with --verbose. It ignores errors, which the wait itself will report.
func ReportHolders(ctx context.Context, r *runner.Runner, names []string) {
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

// ReportMinHold logs that what stays held until --min-hold has elapsed.
func ReportMinHold(r *runner.Runner, what string, minHold time.Duration) {
	r.Env.Logf("keeping %s until --min-hold %v has elapsed; send another signal to release it now", what, minHold)
}

// AsHeld returns the HeldError in err, or nil.
func AsHeld(err error) (held *recipes.HeldError) {
	if errors.As(err, &held) {
		return held
	}
	return nil
}

// FrozenError returns the error for a command that does not wait for the freeze in held.
func FrozenError(what string, held *recipes.HeldError) error {
	return cmdutil.Contendedf("%s is %s", what, output.FreezeText(*held.Freeze, held.Name, time.Now()))
}

// TimeoutError returns the error for a wait that reached --timeout. blocker describes the holder or the freeze.
func TimeoutError(r *runner.Runner, what, blocker string) error {
	return cmdutil.Contendedf("%s: timed out after %v; %s", what, r.Timeout, blocker)
}

// RereadLock returns the lock without this session's entries, which are removed in the background. It reports false if
// the read is unnecessary, fails, or finds no holder.
func RereadLock(ctx context.Context, r *runner.Runner, name string) (lock recipes.Object, ok bool) {
	if !r.Conn.Backend.Supports(backend.WaitQueue) || r.Quiet {
		return lock, false
	}
	ctx, cancel := context.WithTimeout(ctx, HolderTimeout)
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

// BlockerText describes the owner in held without claiming more than is known. Lease stores have no wait queue, so
// that owner is always the holder.
func BlockerText(r *runner.Runner, held *recipes.HeldError, verb string) string {
	if !held.Expires.IsZero() {
		return verb + " by " + held.Who() + " until " + output.Time(held.Expires)
	}
	if !r.Conn.Backend.Supports(backend.WaitQueue) {
		return verb + " by " + held.Who()
	}
	return "blocked by " + held.Who() + " (a holder or an earlier waiter)"
}

// HoldersText names the holders of a lock and counts its waiters.
func HoldersText(lock recipes.Object) string {
	text := "held by " + output.Owners(lock.Holders())
	if holders := lock.Holders(); len(holders) > 0 && holders[0].IsDetached() {
		text += " until " + output.Time(holders[0].Expires())
	}
	if n := len(lock.Waiters()); n > 0 {
		text += ", with " + human.Count(n, "waiter") + " in the queue"
	}
	return text
}
