package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockctl/lockctl/internal/retry"
	"github.com/lockctl/lockctl/internal/supervise"
	"github.com/lockctl/lockctl/recipes"
)

// A lease is what a command runs under: a lock, a lead, an item of a queue and so on.
type lease struct {
	supervise.Lease
	what string   // it is, such as: lock "jobs/daily"
	env  []string // that the command finds, besides what it finds under each lease

	stdin, stdout, stderr *os.File // of the command; nil for lockctl's own

	maxHoldAt time.Time // approximately when --max-hold is reached; zero without that flag
}

// forever is the lease of a command that runs under nothing.
type forever struct{}

func (forever) Context() context.Context { return context.Background() }
func (forever) Deadline() time.Time      { return time.Now().AddDate(100, 0, 0) }

// run runs the command for as long as it may. It returns the signal that asked it to
// end, if one came.
func (s *session) run(l lease) (ending os.Signal, err error) {
	c := supervise.Command{
		Path: s.path, Args: s.command, Env: s.commandEnv(l),
		Stdin: cmp.Or(l.stdin, s.Stdin), Stdout: cmp.Or(l.stdout, s.Stdout), Stderr: cmp.Or(l.stderr, s.Stderr),
		Signals: s.signals, AllProcesses: s.allProcesses, Idle: s.idle, Note: func(what string) { s.say("%s", s.reword(l.explain(what))) },
		Immune: s.sayImmune,
	}
	if s.verbose {
		c.Trace = c.Note
	}
	s.notifyReady("holding " + cmp.Or(l.what, "nothing"))
	defer s.notifyStatus("")
	result, err := supervise.Run(l, c)
	switch {
	case err != nil:
		err = cannotRun(s.command[0], err)
	case result.Lost != nil:
		became := "was terminated"
		if result.Survived {
			became = "could not be terminated and kept running"
		}
		err = l.lost(l.reason(result.Lost), fmt.Sprintf("; the command %s (exit code %d)", became, result.Code))
	case result.Code != 0:
		err = &exit{code: result.Code}
	}
	return result.Signal, err
}

// explain names --max-hold in a note of the supervisor if that limit, and not a missed renewal, sets the deadline.
func (l lease) explain(note string) string {
	const slack = 250 * time.Millisecond // the lock was acquired shortly before maxHoldAt was computed
	if l.maxHoldAt.IsZero() || l.maxHoldAt.Sub(l.Deadline()) > slack {
		return note
	}
	return strings.Replace(note, supervise.ErrExpiring.Error(), "--max-hold is about to be reached", 1)
}

// commandEnv is the environment of the command: what lockctl found, but for what
// tells of the lease of another lockctl around it, and what tells of this one.
func (s *session) commandEnv(l lease) []string {
	_, free := l.Lease.(forever)
	env := slices.DeleteFunc(slices.Clone(s.Env), func(e string) bool {
		name, _, _ := strings.Cut(e, "=")
		return slices.Contains(leaseVariables, name) || (name == pidsVariable || name == sessionsVariable) && !free
	})
	env = append(env, l.env...)
	if free {
		return env
	}
	own := s.service.Owner()
	return append(env, "LOCKCTL_OWNER="+own.String(),
		pidsVariable+"="+strings.TrimSpace(s.env(pidsVariable)+" "+strconv.Itoa(own.PID)),
		"LOCKCTL_DEADLINE="+l.Deadline().UTC().Format(time.RFC3339Nano),
		sessionsVariable+"="+s.sessionsWith(l))
}

// leaseVariables tell a command of what it runs under.
var leaseVariables = []string{
	"LOCKCTL_NAME", "LOCKCTL_NAMES", "LOCKCTL_TOKEN", "LOCKCTL_TOKENS", "LOCKCTL_TERM", "LOCKCTL_OWNER",
	"LOCKCTL_DEADLINE", "LOCKCTL_ID", "LOCKCTL_ITEM", "LOCKCTL_ATTEMPT", "LOCKCTL_TICK", "LOCKCTL_MISSED",
}

// waitForSignal waits, where no command runs, until a signal arrives or ctx ends. It returns why
// the lease was lost if that comes first.
func (s *session) waitForSignal(ctx context.Context, l lease) (lost error) {
	s.notifyReady("holding " + l.what)
	select {
	case <-s.signals:
		return nil
	case <-ctx.Done():
		return nil
	case <-l.Context().Done():
		return context.Cause(l.Context())
	}
}

// lost is the end of a lease that was lost, told with its name once, and what came of it.
func (l lease) lost(why error, then string) error {
	var lost *recipes.LostError
	switch _, locks := l.Lease.(heldLocks); {
	case !errors.As(why, &lost):
		why = fmt.Errorf("%s: %w", l.what, why)
	case !locks: // which it names itself
		why = &loss{l.what, lost}
	}
	return &exit{exitLost, fmt.Errorf("%w%s", why, then)}
}

// reason is why a command was ended. One whose lease was about to be lost has ended before
// that, and before it is known why: so it waits for the loss, for a while.
func (l lease) reason(why error) error {
	if !errors.Is(why, supervise.ErrExpiring) {
		return why
	}
	retry.Sleep(l.Context(), releaseTimeout)
	if cause := context.Cause(l.Context()); errors.Is(cause, recipes.ErrLost) {
		return cause
	}
	return why
}

// isLost reports whether the command was ended because of a loss.
func isLost(result error) bool {
	return errors.Is(result, recipes.ErrLost) || errors.Is(result, supervise.ErrExpiring)
}

// lookUp finds the executable of a command.
func lookUp(command string) (string, error) {
	found, err := exec.LookPath(command)
	if err != nil && !errors.Is(err, exec.ErrDot) {
		return "", cannotRun(command, err)
	}
	return found, nil
}

// cannotRun is the error of a command that could not be started, with the exit
// code that shells give.
func cannotRun(command string, err error) error {
	var cause *exec.Error
	if errors.As(err, &cause) {
		err = cause.Err
	}
	var pathErr *os.PathError
	if errors.As(err, &pathErr) {
		err = pathErr.Err
	}
	code := exitCannotRun
	if errors.Is(err, exec.ErrNotFound) || errors.Is(err, os.ErrNotExist) {
		code = exitNotFound
	}
	return &exit{code, fmt.Errorf("cannot run %q: %w", command, err)}
}
