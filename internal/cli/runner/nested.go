package runner

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/lockctl/lockctl/internal/cli/backend"
	"github.com/lockctl/lockctl/internal/cli/cmdutil"
	"github.com/lockctl/lockctl/recipes"
)

// The variables that tell of the lockctls which run a command, the outermost first.
const (
	pidsVariable = "LOCKCTL_PIDS" // their process ids
	// sessionsVariable has the same with the sessions of what each holds, as PID:SESSION. A session
	// is one lockctl's alone, whereas two containers can have the same host name and process ids.
	sessionsVariable = "LOCKCTL_SESSIONS"
)

// CheckNested returns an error if an enclosing lockctl holds one of the named locks, because waiting would deadlock.
// It asks the backend for the current holders, so it is not misled by a lock of the same name on another backend or
// root, or by a hold that has ended. It only warns if a deadlock is not certain: if both processes share the lock
// (shares reports whether this one would), or if this process has left the other's process session.
func (r *Runner) CheckNested(ctx context.Context, names []string, shares bool) error {
	if r.Env.Getenv(pidsVariable) == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, backend.RequestTimeout)
	defer cancel()
	for _, name := range names {
		lock, err := r.Conn.Client.Inspect(ctx, name)
		if err != nil {
			return nil // who waits for the lock says so
		}
		for _, e := range lock.Holders() {
			outer, certain := r.enclosedBy(name, e)
			together := shares && (e.Shared || e.Permits > 0)
			switch {
			case certain && !together && sameSession(e.Owner.PID):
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

// sessionsWith is the value of sessionsVariable for a command that runs under a lease.
func (r *Runner) sessionsWith(l Lease) string {
	sessions := strings.Fields(r.Env.Getenv(sessionsVariable))
	for _, id := range r.sessionsOf(l) {
		sessions = append(sessions, fmt.Sprintf("%d:%s", r.Conn.Client.Owner().PID, id))
	}
	return strings.Join(sessions, " ")
}

// sessionsOf are the IDs of the sessions that a lease lives in. In a store of leases each lock has
// its own.
func (r *Runner) sessionsOf(l Lease) (ids []string) {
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
	return []string{r.Conn.SessionID()} // which other leases than locks and leads have
}

// enclosedBy reports whether the holder of a lock is a lockctl that runs this one, and whether that
// is certain. A lockctl of a version that doesn't tell its session is certain if it runs this one
// directly: this one then finds its owner and the names of its locks in the environment. Further
// out there is only its process id, which a lockctl in another container can have too.
func (r *Runner) enclosedBy(name string, holder recipes.Entry) (outer, certain bool) {
	pid := strconv.Itoa(holder.Owner.PID)
	sessions := strings.Fields(r.Env.Getenv(sessionsVariable))
	if slices.Contains(sessions, pid+":"+holder.Session) {
		return true, true
	}
	for _, told := range sessions {
		if strings.HasPrefix(told, pid+":") { // that process holds something else
			return false, false
		}
	}
	names := append(strings.Split(r.Env.Getenv("LOCKCTL_NAMES"), "\n"), r.Env.Getenv("LOCKCTL_NAME"))
	certain = holder.Owner.String() == r.Env.Getenv("LOCKCTL_OWNER") && slices.Contains(names, name)
	outer = holder.Owner.Host == r.Conn.Client.Owner().Host && slices.Contains(strings.Fields(r.Env.Getenv(pidsVariable)), pid)
	return outer, outer && certain
}

// sameSession reports whether a process is in the session of this one. What has left it, as
// daemons do, is not waited for.
func sameSession(pid int) bool {
	session, err := unix.Getsid(pid)
	own, ownErr := unix.Getsid(os.Getpid())
	return err == nil && ownErr == nil && session == own
}
