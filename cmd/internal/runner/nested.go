package runner

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/internal/text/lazyregexp"
	"github.com/lockctl/lockctl/recipes"
)

// These environment variables identify the enclosing lockctl processes, outermost first.
const (
	pidsVariable = "LOCKCTL_PIDS" // their PIDs
	// sessionsVariable lists their backend sessions as PID:SESSION. A session is unique to one process, whereas two
	// containers can have the same host name and PIDs.
	sessionsVariable = "LOCKCTL_SESSIONS"
)

// CheckNested returns an error if an enclosing lockctl holds one of the named locks, because waiting would deadlock.
// It asks the backend for the current holders, so it is not misled by a lock of the same name on another backend or
// root, or by a hold that has ended. It only warns if a deadlock is not certain: if both processes share the lock
// (shares reports whether this one would), or if this process has left the other's process session.
func (r *Runner) CheckNested(ctx context.Context, names []string, shares bool) error {
	if r.Env.Getenv(pidsVariable) == "" && len(r.Within) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, r.Conn.Timeout())
	defer cancel()
	for _, name := range names {
		lock, err := r.Conn.Client.Inspect(ctx, name)
		if err != nil {
			return nil // the attempt to acquire the lock reports the error
		}
		for _, e := range lock.Holders() {
			outer, certain := r.enclosedBy(name, e)
			bothShare := shares && (e.Shared || e.Permits > 0)
			switch {
			case r.isWithin(name, e) && !bothShare:
				return cmdutil.UsageErrorf("lock %q is held by the hold in --within (%s); waiting for it would deadlock", name, e.Owner)
			case e.IsDetached() && slices.Contains(r.enclosingSessions(), e.OwnerID()):
				return cmdutil.UsageErrorf("the enclosing lockctl runs under the hold of lock %q; waiting for it would deadlock", name)
			case certain && !bothShare && sameSession(e.Owner.PID):
				return cmdutil.UsageErrorf("lock %q is held by the enclosing lockctl (%s); waiting for it would deadlock", name, e.Owner)
			case certain:
				r.Env.Logf("lock %q is held by the enclosing lockctl (%s); waiting for it may deadlock", name, e.Owner)
			case outer:
				r.Env.Logf("lock %q is held by %s; if that process started this command, waiting for the lock will deadlock", name, e.Owner)
			}
		}
	}
	return nil
}

// isWithin reports whether --within names a holder of the named lock.
func (r *Runner) isWithin(name string, holder recipes.Entry) bool {
	return slices.ContainsFunc(r.Within, func(value string) bool {
		if key, err := recipes.ParseHoldKey(value); err == nil {
			return key.Name() == name && holder.IsDetached() && holder.Token != 0 && key.Token() == holder.Token
		}
		return holder.Session != "" && strings.TrimSpace(value) == holder.OwnerID()
	})
}

// keyPrefix matches the start of a detached hold's key.
var keyPrefix = lazyregexp.New(`^\d+\.[A-Za-z]`)

// WithEnclosing returns a context that declares which enclosing lockctl processes wait for this one.
func (r *Runner) WithEnclosing(ctx context.Context) context.Context {
	var ids []string
	for _, outer := range r.Within {
		ids = append(ids, r.resolveWithin(ctx, outer)...)
	}
	return recipes.WithEnclosingSessions(ctx, append(ids, r.enclosingSessions()...)...)
}

// enclosingSessions returns the sessions of the lockctl processes that wait for this one.
func (r *Runner) enclosingSessions() (ids []string) {
	for session := range strings.FieldsSeq(r.Env.Getenv(sessionsVariable)) {
		owner, id, _ := strings.Cut(session, ":")
		if pid, err := strconv.Atoi(owner); err == nil && id != "" && sameSession(pid) {
			ids = append(ids, id)
		}
	}
	return ids
}

// resolveWithin returns the session that a value of --within stands for, if any.
func (r *Runner) resolveWithin(ctx context.Context, value string) []string {
	if value = strings.TrimSpace(value); value == "" { // most likely an unset variable
		r.Env.Logf("warning: ignoring --within, because its value is empty")
		return nil
	}
	key, err := recipes.ParseHoldKey(value)
	if err != nil {
		if keyPrefix().MatchString(value) {
			r.Env.Logf("warning: --within looks like the key of a detached hold, but is incomplete or damaged")
		}
		return []string{value}
	}
	ctx, cancel := context.WithTimeout(ctx, r.Conn.Timeout())
	defer cancel()
	lock, err := r.Conn.Client.Inspect(ctx, key.Name())
	if err == nil && lock.Holding > 0 && lock.Entries[0].Token == key.Token() {
		return []string{lock.Entries[0].OwnerID()}
	}
	r.Env.Logf("warning: ignoring --within for lock %q: %v", key.Name(), cmp.Or(err, errors.New("the hold has ended")))
	return nil
}

// sessionsValue returns the value of sessionsVariable for a command that runs under l.
func (r *Runner) sessionsValue(l Lease) string {
	sessions := strings.Fields(r.Env.Getenv(sessionsVariable))
	for _, id := range r.sessionIDs(l) {
		sessions = append(sessions, fmt.Sprintf("%d:%s", r.Conn.Client.Owner().PID, id))
	}
	return strings.Join(sessions, " ")
}

// sessionIDs returns the IDs of the sessions that l depends on. On a lease store, each lock has its own session.
func (r *Runner) sessionIDs(l Lease) (ids []string) {
	type inSession interface{ SessionID() string }
	switch held := l.Lease.(type) {
	case backend.Locks:
		for _, hold := range held.Holds {
			ids = append(ids, hold.SessionID())
		}
		slices.Sort(ids)
		return slices.Compact(ids)
	case inSession:
		return []string{held.SessionID()}
	}
	return []string{r.Conn.SessionID()} // anything but a lock or a leadership uses the client's session
}

// enclosedBy reports whether a lock's holder appears to be an enclosing lockctl, and whether that is certain. Older
// versions do not set sessionsVariable. They can be identified with certainty only as the innermost lockctl, by the
// owner and lock names in the environment. Otherwise only the PID is known, which a lockctl in another container may
// share.
func (r *Runner) enclosedBy(name string, holder recipes.Entry) (outer, certain bool) {
	pid := strconv.Itoa(holder.Owner.PID)
	sessions := strings.Fields(r.Env.Getenv(sessionsVariable))
	if slices.Contains(sessions, pid+":"+holder.Session) {
		return true, true
	}
	for _, session := range sessions {
		if strings.HasPrefix(session, pid+":") { // the enclosing process has a different session
			return false, false
		}
	}
	names := append(strings.Split(r.Env.Getenv("LOCKCTL_NAMES"), "\n"), r.Env.Getenv("LOCKCTL_NAME"))
	certain = holder.Owner.String() == r.Env.Getenv("LOCKCTL_OWNER") && slices.Contains(names, name)
	outer = holder.Owner.Host == r.Conn.Client.Owner().Host && slices.Contains(strings.Fields(r.Env.Getenv(pidsVariable)), pid)
	return outer, outer && certain
}

// sameSession reports whether pid is in the same process session as this process. An enclosing lockctl does not wait
// for a process that has left its session, such as a daemon.
func sameSession(pid int) bool {
	session, err := unix.Getsid(pid)
	own, ownErr := unix.Getsid(os.Getpid())
	return err == nil && ownErr == nil && session == own
}
