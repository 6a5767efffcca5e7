package cli

import (
	"cmp"
	"context"
	"errors"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/spf13/pflag"

	"github.com/lockctl/lockctl/internal/supervise"
	"github.com/lockctl/lockctl/internal/termtext"
	"github.com/lockctl/lockctl/internal/weblink"
	"github.com/lockctl/lockctl/recipes"
)

const (
	leastTTL = time.Second
	mostTTL  = 24 * time.Hour

	// releaseTimeout bounds the wait for the service to confirm a release.
	releaseTimeout = 5 * time.Second
)

// A session is a lockctl that waits for something and runs a command while it has that: a lock,
// a lead, an item of a queue and so on.
type session struct {
	*app
	sessionOptions
	backend backend
	service service
	client  *recipes.Client  // nil for a store of leases
	path    string           // of the executable to run, "" without one
	signals <-chan os.Signal // that ask lockctl to end
	idle    *supervise.Idle
	immune  *sync.Once // warns that the command runs as another user
	restore func()     // has signals do again what they do to any process
}

// sessionOptions are the flags and arguments that all commands have in common which have a session.
type sessionOptions struct {
	called  string // such as "hold"
	name    string
	command []string      // empty: none
	timeout time.Duration // 0: wait for ever
	ttl     time.Duration // 0: the backend's
	label   string
	link    string
	verbose bool
	quiet   bool

	linked       bool // link was given
	allProcesses bool // also what makes a session of its own belongs to the command
	holdsNothing bool // while the command runs
}

// flags adds the flags but timeout. ttl says what happens after that time.
func (o *sessionOptions) flags(flags *pflag.FlagSet, ttl string) {
	flags.DurationVar(&o.ttl, "ttl", 0, ttl+"\n(default: the backend URL's ttl, or 15s)")
	flags.StringVar(&o.label, "label", "", "descriptive `TEXT` to show next to the owner")
	flags.StringVar(&o.link, "link", "", "`URL` to show next to the owner, such as the page of a CI job\n"+
		"(default: $"+linkVariable+", or the current CI job)")
	flags.BoolVar(&o.allProcesses, "all-processes", false,
		"treat all descendants as part of the command, including daemons and processes started by su(1), sudo(8) or script(1): "+
			"wait for them to exit, and terminate them if the command is terminated")
	flags.BoolVarP(&o.verbose, "verbose", "v", false, "log progress to standard error")
}

// waitFlags adds the flags of commands that wait for what others may have.
func waitFlags(flags *pflag.FlagSet, timeout *time.Duration) {
	flags.DurationVar(timeout, "timeout", 0, "`DURATION`: maximum time to wait, such as 30s (default: no limit)")
	quietFlag(flags)
}

// quietFlag adds the flag that Main looks for.
func quietFlag(flags *pflag.FlagSet) {
	flags.BoolP("quiet", "q", false, "suppress the error message for exit code 75")
}

// set takes the arguments, of which those from dash on stood behind "--", and
// checks what can be checked before anything is sent. usage is the command's, such
// as "hold NAME", and what its name is of, such as "lock".
func (o *sessionOptions) set(usage, what string, args []string, dash int, given func(flag string) bool) error {
	args, dash = nameFirst(args, dash)
	o.called, _, _ = strings.Cut(usage, " NAME")
	o.name, o.command = args[0], args[1:]
	switch {
	case dash == 0:
		return usageError("the %s name must come before \"--\": lockctl %s -- CMD", what, usage)
	case dash < 0 && len(o.command) > 0, dash > 1:
		return usageError("put \"--\" between the %s name and the command: lockctl %s -- CMD", what, usage)
	case dash == 1 && len(o.command) == 0:
		return errNoCommand(usage)
	case len(o.command) == 0 && o.allProcesses:
		return usageError("--all-processes requires a command: lockctl %s -- CMD", usage)
	case given("ttl"):
		if err := checkTTL("--ttl", o.ttl); err != nil {
			return err
		}
	}
	if o.linked = given("link"); o.linked && o.link != "" {
		if problem := weblink.Problem(o.link); problem != "" {
			return usageError("--link %s %s", termtext.Escape(o.link), problem)
		}
	}
	o.quiet = given("quiet")
	return checkWait(o.timeout, given)
}

// nameFirst has a name that begins with "-" stand where others do. Such a name is behind a "--"
// of its own, and the command, if there is one, behind the next. What else stands behind the
// first "--" is a command that lacks a name.
func nameFirst(args []string, dash int) ([]string, int) {
	if dash != 0 {
		return args, dash
	}
	if next := slices.Index(args, "--"); next > 0 {
		return slices.Delete(slices.Clone(args), next, next+1), next
	}
	if strings.HasPrefix(args[0], "-") {
		return args, -1
	}
	return args, dash
}

func checkTTL(what string, ttl time.Duration) error {
	if ttl < leastTTL || ttl > mostTTL {
		return usageError("%s must be between %v and 24h, not %v", what, leastTTL, ttl)
	}
	return nil
}

func errNoCommand(usage string) error {
	return usageError("missing command: lockctl %s -- CMD", usage)
}

// checkWait checks the flags of commands that wait.
func checkWait(timeout time.Duration, given func(flag string) bool) error {
	switch {
	case given("timeout") && timeout <= 0:
		return usageError("--timeout must be positive, not %v", timeout)
	case given("quiet") && given("verbose"):
		return usageError("--quiet and --verbose are mutually exclusive")
	}
	return nil
}

// tellsWaits reports whether to say what is waited for. At a terminal silence would look like a hang.
func (s *session) tellsWaits() bool { return s.verbose || !s.quiet && isTerminal(s.Stderr) }

// startSession finds the command's executable, before anyone has to wait for it, and connects. A
// signal ends the connecting; afterwards signals are left in the session's channel. Whoever calls
// it defers close.
func (a *app) startSession(ctx context.Context, o sessionOptions, dial dialOptions) (*session, error) {
	s := &session{app: a, sessionOptions: o, immune: new(sync.Once)}
	dial.ttl, dial.owner = o.ttl, a.inPod(recipes.Owner{Label: o.label, Link: o.link})
	if !o.linked {
		dial.owner.Link = a.jobLink()
	}
	var err error
	if len(o.command) > 0 {
		if s.path, err = lookUp(o.command[0]); err != nil {
			return nil, err
		}
		dial.owner.Program = filepath.Base(o.command[0])
		s.warnIfImmune()
	}
	if s.backend, err = a.oneBackend(); err != nil {
		return nil, err
	}
	signals, stop := supervise.Endings()
	s.signals, s.idle = signals, supervise.NewIdle()
	// A message that nobody reads any more would end lockctl, and with it the command. Unlike
	// ignoring the signal, hearing it leaves the command's alone.
	unread := make(chan os.Signal, 1)
	signal.Notify(unread, syscall.SIGPIPE)
	s.restore = func() {
		signal.Stop(unread)
		s.idle.Stop()
		stop()
	}

	connecting, stopConnecting := cancelOnSignal(ctx, s.signals)
	s.service, err = s.backend.open(connecting, dial)
	stopConnecting()
	if err = cmp.Or(interruption(connecting), err); err != nil { // a signal can come with the connection
		s.close(&err)
		return nil, err
	}
	s.client, _ = s.service.(*recipes.Client)
	return s, nil
}

// close ends the session when its command has ended with err.
func (s *session) close(err *error) {
	defer s.restore()
	if s.service == nil {
		return
	}
	*err = s.rewordError(*err)
	closeErr := s.service.Close()
	if closeErr != nil && !errors.Is(*err, recipes.ErrLost) && !errors.Is(*err, recipes.ErrUnavailable) { // which say more
		s.say("the lock may remain held until its TTL expires: %v", closeErr)
	}
}

// detail says what is told with --verbose only.
func (s *session) detail(format string, args ...any) {
	if s.verbose {
		s.say(format, args...)
	}
}

// giveUp gives up what the session had, by unlock, and returns how lockctl ends. That it turns
// out to have been lost goes before how the command ended; that the release was not confirmed
// does not, because what was held frees itself.
func (s *session) giveUp(result error, timeout time.Duration, unlock func(context.Context) error, done string) error {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	err := unlock(ctx)
	switch {
	case err == nil:
		s.detail("%s", done)
	case exitCode(result) == exitLost:
	case errors.Is(err, recipes.ErrLost):
		return &exit{exitLost, err}
	default:
		s.say("%v", err)
	}
	return result
}
