package cli

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/lockctl/lockctl/recipes"
)

// The variables that tell of the lockctls which run a command, the outermost first.
const (
	pidsVariable = "LOCKCTL_PIDS" // their process ids
	// sessionsVariable has the same with the sessions of what each holds, as PID:SESSION. A session
	// is one lockctl's alone, whereas two containers can have the same host name and process ids.
	sessionsVariable = "LOCKCTL_SESSIONS"
)

// sessionsWith is the value of sessionsVariable for a command that runs under a lease.
func (s *session) sessionsWith(l lease) string {
	sessions := strings.Fields(s.env(sessionsVariable))
	for _, id := range s.sessionsOf(l) {
		sessions = append(sessions, fmt.Sprintf("%d:%s", s.service.Owner().PID, id))
	}
	return strings.Join(sessions, " ")
}

// sessionsOf are the IDs of the sessions that a lease lives in. In a store of leases each lock has
// its own.
func (s *session) sessionsOf(l lease) (ids []string) {
	type inSession interface{ SessionID() string }
	switch held := l.Lease.(type) {
	case heldLocks:
		for _, hold := range held.holds {
			ids = append(ids, hold.(inSession).SessionID())
		}
		slices.Sort(ids)
		return slices.Compact(ids)
	case inSession:
		return []string{held.SessionID()}
	}
	return []string{s.client.SessionID()} // which other leases than locks and leads have
}

// checkNested refuses to wait for a lock that a lockctl holds for as long as this one runs.
// The service tells who holds the lock now, so that neither another backend nor another root
// is taken for the same, nor a hold that is over. Where the two may not wait for each other,
// because both share the lock or this one has left the other's session, it only warns.
func (s *session) checkNested(ctx context.Context, names []string, shares bool) error {
	if s.env(pidsVariable) == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	for _, name := range names {
		lock, err := s.service.Inspect(ctx, name)
		if err != nil {
			return nil // who waits for the lock says so
		}
		for _, e := range lock.Holders() {
			outer, certain := s.runsThis(name, e)
			together := shares && (e.Shared || e.Permits > 0)
			switch {
			case certain && !together && sameSession(e.Owner.PID):
				return usageError("lock %q is held by the enclosing lockctl (%s); waiting for it would deadlock", name, e.Owner)
			case certain:
				s.say("lock %q is held by the enclosing lockctl (%s); waiting for it may deadlock", name, e.Owner)
			case outer:
				s.say("lock %q is held by %s; if that process started this command, waiting for the lock will deadlock", name, e.Owner)
			}
		}
	}
	return nil
}

// runsThis reports whether the holder of a lock is a lockctl that runs this one, and whether that
// is certain. A lockctl of a version that doesn't tell its session is certain if it runs this one
// directly: this one then finds its owner and the names of its locks in the environment. Further
// out there is only its process id, which a lockctl in another container can have too.
func (s *session) runsThis(name string, holder recipes.Entry) (outer, certain bool) {
	pid := strconv.Itoa(holder.Owner.PID)
	sessions := strings.Fields(s.env(sessionsVariable))
	if slices.Contains(sessions, pid+":"+holder.Session) {
		return true, true
	}
	for _, told := range sessions {
		if strings.HasPrefix(told, pid+":") { // that process holds something else
			return false, false
		}
	}
	names := append(strings.Split(s.env("LOCKCTL_NAMES"), "\n"), s.env("LOCKCTL_NAME"))
	certain = holder.Owner.String() == s.env("LOCKCTL_OWNER") && slices.Contains(names, name)
	outer = holder.Owner.Host == s.service.Owner().Host && slices.Contains(strings.Fields(s.env(pidsVariable)), pid)
	return outer, outer && certain
}

// sameSession reports whether a process is in the session of this one. What has left it, as
// daemons do, is not waited for.
func sameSession(pid int) bool {
	session, err := unix.Getsid(pid)
	own, ownErr := unix.Getsid(os.Getpid())
	return err == nil && ownErr == nil && session == own
}
