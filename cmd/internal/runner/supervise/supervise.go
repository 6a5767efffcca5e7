//go:build unix

package supervise

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"
)

// A Lease is the time-limited right to run a command. *recipes.Hold implements it.
type Lease interface {
	// Context is canceled when the lease is lost, with the reason as its cause.
	Context() context.Context
	// Deadline returns the time at which the lease expires unless it is renewed.
	Deadline() time.Time
}

// A Command describes what to run and how to supervise it.
type Command struct {
	Path string   // path of the executable
	Args []string // arguments, starting with the command's name
	Env  []string // environment variables, as "name=value"
	Dir  string   // working directory; "" for that of this process

	// User is the identity to run the command with, or nil for that of this process.
	User *syscall.Credential

	// Isolated delegates the supervision to a new process, so that several commands can run concurrently. The command
	// then has no controlling terminal. See [IsolatedArg].
	Isolated bool

	// Auxiliary lets an Isolated command overlap with one that is not. Its supervisor process stays in this process's group, whose
	// members and their descendants Run ignores.
	Auxiliary bool

	// Stdin, Stdout and Stderr are passed directly to the command.
	Stdin, Stdout, Stderr *os.File

	// Signals are forwarded to the command and its descendants. It may be nil. Don't send SIGTSTP, SIGCONT or
	// SIGWINCH, which Run handles itself.
	Signals <-chan os.Signal

	// AllProcesses treats all descendants as part of the command from the start. By default, those that start a new session, as
	// daemons, su and script do, count only once the command has to be terminated.
	AllProcesses bool

	// SignalCommandOnly leaves it to the command to pass signals on to its descendants, for as long as it runs. SIGKILL and
	// job control signals still reach all of them.
	SignalCommandOnly bool

	// DetectBroadcast makes Result.Signal also report a SIGTERM that a service manager has sent to every process, if the command
	// then succeeds. The caller must handle SIGTERM.
	DetectBroadcast bool

	// Suspender handles SIGTSTP before and after Run. If it is nil, the Go runtime does.
	Suspender *Suspender

	// Grace is how long before the deadline SIGTERM is sent. It must be shorter than the time that remains when the
	// lease is renewed, or a healthy lease terminates the command. The default is 2/7 of the longest remaining time
	// that Run has observed. A hold has 7/8 of its TTL left after a renewal and at least 5/8 before the next one, so the
	// default is a quarter of the TTL.
	Grace time.Duration

	// TTL, if not nil, returns the lease's current TTL, or 0 if that is unknown. The default of Grace never exceeds a
	// quarter of it, so that it follows an adaptive TTL that shrinks.
	TTL func() time.Duration

	// Limit, if not nil, returns the lease's maximum duration if that is what sets the current deadline, and otherwise
	// 0. The default of Grace then takes at most a tenth of it.
	Limit func() time.Duration

	// Log reports what Run has done to the command, and Trace reports the signals that it has forwarded. Both are
	// optional and are called from one goroutine. If they block, the command is still terminated in time, but later
	// messages may be dropped.
	Log, Trace func(message string)

	// OnUnkillable is like Log, but is called at most once, when Run first finds processes that it could not terminate
	// if the lease were lost, because they run as another user.
	OnUnkillable func(processes string)

	// Exit, if not nil, is called with the reason when SIGKILL is due and some processes cannot be killed. It is for PID 1, whose
	// exit makes the kernel kill them. It must not block, and need not return.
	Exit func(reason string)

	program string // the process name of a nested lockctl, if this process has another
}

// A Result describes how a command ended.
type Result struct {
	// Code is the command's exit code, or 128 plus the number of the signal that killed it.
	Code int
	// Lost is the reason why the command was terminated, or nil if it exited by itself.
	Lost error
	// Survived reports whether some processes could not be terminated after the loss because they ran as another user.
	// They exited by themselves, possibly after another owner had acquired the lease.
	Survived bool
	// Signal is the last SIGHUP, SIGINT, SIGQUIT or SIGTERM that was forwarded to the command, or nil.
	Signal os.Signal
}

// Abort is a value for Command.Signals. It sends SIGTERM, and makes all descendants part of the command, as a loss does.
var Abort os.Signal = abortSignal{}

type abortSignal struct{}

func (abortSignal) Signal()        {}
func (abortSignal) String() string { return "abort" }

// runVariable has a different value for each command, so it identifies the orphans that have kept their environment.
const runVariable = "LOCKCTL_RUN="

// ErrExpiring is the reason for terminating a command whose lease is about to expire, because it was not renewed or
// has reached its maximum duration.
var ErrExpiring = errors.New("the hold is about to expire")

const (
	minGrace         = time.Millisecond
	graceAfterLoss   = time.Second            // from SIGTERM to SIGKILL if the lease is already lost
	killLead         = 500 * time.Millisecond // SIGKILL is sent at most this long before the deadline
	killInterval     = 20 * time.Millisecond  // between repeated SIGKILLs
	exitPollInterval = 100 * time.Millisecond // detects exits that do not raise SIGCHLD
	minScanInterval  = 20 * time.Millisecond  // after a scan has found a change
	maxScanInterval  = time.Second            // after several scans without a change
	scanCostFactor   = 100                    // scanning takes at most 1/scanCostFactor of the time
)

// Run starts the command and waits until it and its descendants have exited. It returns an error, as from
// [os.StartProcess], only if the command could not be started or its supervisor process died.
//
// Run reaps the orphans that this process inherits, so calls must not overlap unless all of them set Command.Isolated,
// or all but one set Command.Auxiliary too.
// It does not reap children in this process's own group, because the Kubernetes and AWS clients run credential helpers
// and need their exit codes.
func Run(lease Lease, c Command) (Result, error) {
	if c.Isolated {
		return runIsolated(lease, c)
	}
	defer adoptOrphans()()

	defer c.Suspender.pause()()

	marker := fmt.Sprintf("%s%d-%d", runVariable, os.Getpid(), time.Now().UnixNano())
	if c.Env == nil {
		c.Env = os.Environ()
	}
	env := slices.DeleteFunc(slices.Clone(c.Env), func(e string) bool { return strings.HasPrefix(e, runVariable) })
	s := &supervisor{
		lease: lease, cmd: c, grace: c.Grace,
		tty: openTerminal(), reporter: newReporter(), tree: newProcessTree(c.AllProcesses, marker),
	}
	defer s.reporter.close()
	s.tree.name = cmp.Or(c.program, s.tree.name)
	s.sigchld = notify(1, syscall.SIGCHLD)
	s.jobSignals = notify(8, syscall.SIGTSTP, syscall.SIGWINCH)
	s.sigcont = notify(1, syscall.SIGCONT)
	defer signal.Stop(s.sigchld)
	defer signal.Stop(s.jobSignals)
	defer signal.Stop(s.sigcont)

	if c.DetectBroadcast {
		s.broadcast = newBroadcastDetector()
		defer s.broadcast.close()
	}
	s.spawnWatcher()
	s.armWatcher()
	defer func() { s.watcher.stop() }() // the watcher may have been replaced by then
	if s.watcher == nil {
		// The kernel sends the parent-death signal when the forking thread exits.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
	}
	sys := sysProcAttr(s.watcher != nil)
	sys.Credential = c.User
	process, err := os.StartProcess(c.Path, c.Args, &os.ProcAttr{
		Env:   append(env, marker),
		Files: []*os.File{c.Stdin, c.Stdout, c.Stderr},
		Dir:   c.Dir,
		Sys:   sys,
	})
	if err != nil {
		return Result{}, err
	}
	s.pgid = process.Pid
	s.watcher.update([]string{fmt.Sprintf("%d:", s.pgid)}) // scans add the descendants later
	s.nextScan, s.scanInterval = time.Now().Add(minScanInterval), minScanInterval
	s.tree.groups[s.pgid] = &group{}
	_ = process.Release() // reaped with wait4, which also reports stops
	defer s.tty.release(s.pgid)
	return s.loop(), nil
}

// A supervisor supervises one command. Everything except logging happens in one goroutine, so its view of the command
// is never more than one event out of date.
type supervisor struct {
	lease        Lease
	cmd          Command
	grace        time.Duration // Command.Grace, or the current estimate of its default
	tty          *terminal
	reporter     *reporter
	pgid         int // the command's PID and process group
	tree         *processTree
	watcher      *watcher
	broadcast    *broadcastDetector
	nextScan     time.Time
	scanInterval time.Duration // doubles while scans find no change

	sigchld    chan os.Signal
	jobSignals chan os.Signal // SIGTSTP, SIGWINCH
	sigcont    chan os.Signal

	suspending bool // the command has received SIGTSTP, and no SIGCONT since

	exited        bool // the command itself has exited; its descendants may remain
	exitedAt      time.Time
	status        syscall.WaitStatus
	loggedWaiting bool // the wait for remaining descendants has been logged
	lost          error
	killAt        time.Time
	killed        bool
	aborted       bool      // Abort was received
	signal        os.Signal // the last termination signal that was forwarded

	warnedUnkillable bool             // OnUnkillable has been called
	denied           []syscall.Signal // signals whose failure to be forwarded has been logged
	termDenied       bool             // the lease is expiring, but no process could be sent SIGTERM
	withheld         syscall.Signal   // the last signal that only the command received; see deliver
	survived         bool             // some processes could not be killed, which has been logged
}

func (s *supervisor) loop() Result {
	timer := time.NewTimer(0)
	defer timer.Stop()
	lost := s.lease.Context().Done()
	for {
		s.reap()
		s.terminateAbandoned()
		if s.allExited() {
			s.reap() // processes may have exited since the last call
			return s.result()
		}
		now := time.Now()
		timer.Reset(min(s.checkLease(now), s.scan(now)))
		s.armWatcher()
		s.logWaiting(now)
		select {
		case <-s.sigchld:
		case <-timer.C:
		case <-lost:
			lost = nil // a closed channel would fire on every iteration
		case sig := <-s.cmd.Signals:
			s.handleSignal(sig)
		case sig := <-s.jobSignals:
			s.forward(sig)
		case sig := <-s.sigcont:
			s.forward(sig)
		}
	}
}

// scan refreshes the process tree and updates the watcher, if a scan is due. It returns the time until the next scan.
func (s *supervisor) scan(now time.Time) time.Duration {
	if wait := s.nextScan.Sub(now); wait > 0 {
		return wait
	}
	if s.watcher != nil && s.watcher.pid == 0 { // the watcher was killed
		s.spawnWatcher()
	}
	s.tree.refresh()
	s.warnUnkillable()
	s.scanInterval = min(2*s.scanInterval, maxScanInterval)
	if s.watcher.update(s.tree.roots()) {
		s.scanInterval = minScanInterval
	}
	pause := max(s.scanInterval, scanCostFactor*time.Since(now))
	s.nextScan = now.Add(pause)
	return pause
}

func (s *supervisor) spawnWatcher() {
	if os.Getpid() == 1 { // the kernel kills every other process when this one dies
		return
	}
	s.watcher = startWatcher(s.tree.marker, s.broadcast.output())
	if s.watcher != nil {
		s.tree.exclude(s.watcher.pid)
	}
}

// armWatcher lets the watcher take over if this process is stopped before it has sent SIGKILL, which is due before the deadline.
func (s *supervisor) armWatcher() {
	var due time.Time
	if s.lost == nil || timeLeft(s.killAt, time.Now()) > 0 {
		due = s.lease.Deadline().Add(min(s.grace/8, killLead))
	}
	s.watcher.setDue(due)
}

// timeLeft returns the time until t on the monotonic clock or the wall clock, whichever is shorter. The monotonic clock
// stops while the machine is suspended, and the wall clock can be set back.
func timeLeft(t, now time.Time) time.Duration {
	return min(t.Sub(now), t.Round(0).Sub(now.Round(0)))
}

// defaultGrace returns the default of Command.Grace for a lease that has just been renewed.
func defaultGrace(remaining time.Duration) time.Duration { return max(remaining/7*2, minGrace) }

// updateGrace updates the estimate of the default of Command.Grace.
func (s *supervisor) updateGrace(remaining time.Duration) {
	s.grace = max(s.grace, defaultGrace(remaining))
	if s.cmd.Limit != nil {
		if limit := s.cmd.Limit(); limit > 0 {
			s.grace = min(s.grace, max(limit/10, minGrace))
		}
	}
	if s.cmd.TTL == nil {
		return
	}
	if ttl := s.cmd.TTL(); ttl > 0 {
		s.grace = min(s.grace, max(ttl/4, minGrace))
	}
}

// checkLease terminates or kills the command if the state of the lease requires it. It returns the time until the next
// check.
func (s *supervisor) checkLease(now time.Time) time.Duration {
	ctx, deadline := s.lease.Context(), s.lease.Deadline()
	remaining := timeLeft(deadline, now)
	if s.cmd.Grace == 0 {
		s.updateGrace(remaining)
	}
	lead := min(s.grace/8, killLead)
	if s.termDenied && ctx.Err() == nil && remaining > s.grace {
		s.lost, s.termDenied, s.survived = nil, false, false
		s.tree.all = s.cmd.AllProcesses || s.aborted
		s.log("the lock was renewed in time; the command continues to run under it")
	}
	switch {
	case s.lost == nil && ctx.Err() != nil:
		late := min(s.grace, untilKill(ctx, now))
		s.terminate(context.Cause(ctx), now.Add(min(late, remaining-lead)), now)
	case s.lost == nil && remaining <= s.grace:
		s.terminate(ErrExpiring, now.Add(remaining-lead), now)
	case s.lost != nil && ctx.Err() != nil:
		if at := now.Add(untilKill(ctx, now)); at.Before(s.killAt) { // the backend ended the hold during the grace period
			s.killAt = at
		}
	}
	if s.lost == nil {
		return min(remaining-s.grace, s.maxSleep())
	}
	if wait := timeLeft(s.killAt, now); wait > 0 {
		return min(wait, s.maxSleep())
	}
	return s.kill()
}

// StopBy returns the time by which the work must have stopped after a loss with the given cause, because the lease is
// then given up. It returns the zero time if the lease is already gone.
func StopBy(cause error) time.Time {
	var timed interface{ StopBy() time.Time }
	if errors.As(cause, &timed) {
		return timed.StopBy()
	}
	return time.Time{}
}

// untilKill returns the time from now to SIGKILL for a lease that is lost. It leaves a quarter of the time until StopBy
// for the processes to exit.
func untilKill(lost context.Context, now time.Time) time.Duration {
	if stopBy := StopBy(context.Cause(lost)); !stopBy.IsZero() {
		return min(graceAfterLoss, timeLeft(stopBy, now)*3/4)
	}
	return graceAfterLoss
}

// maxSleep returns the longest time between two checks of the processes and the clock.
func (s *supervisor) maxSleep() time.Duration {
	if s.exited {
		return min(exitPollInterval, s.grace/2)
	}
	return s.grace / 2
}

// terminate sends SIGTERM, followed by SIGCONT so that stopped processes can handle it. If killAt has already passed,
// it sends nothing and leaves the processes to kill.
func (s *supervisor) terminate(cause error, killAt, now time.Time) {
	s.lost, s.killAt, s.tree.all = cause, killAt, true
	if timeLeft(killAt, now) <= 0 {
		return
	}
	if s.cmd.SignalCommandOnly && s.signal == syscall.SIGTERM { // a repeat would abort the graceful shutdown
		s.send(syscall.SIGCONT)
		s.log(fmt.Sprintf("the command has already received SIGTERM, and is about to be killed: %v", cause))
		return
	}
	sent := s.deliver(syscall.SIGTERM)
	s.send(syscall.SIGCONT)
	s.termDenied = sent.denied()
	if s.termDenied {
		s.logSurvivors()
		return
	}
	s.log(fmt.Sprintf("sending SIGTERM to the command: %v", cause))
}

// kill sends SIGKILL to the remaining processes, and returns the time until the next attempt.
func (s *supervisor) kill() time.Duration {
	again := s.killed
	sent := s.send(syscall.SIGKILL)
	if sent.reached && !again {
		s.killed, s.termDenied = true, false
		s.log("sending SIGKILL to the command")
	}
	unkillable := len(s.tree.unkillable())
	if s.cmd.Exit != nil && (sent.refused || unkillable > 0) {
		s.cmd.Exit(s.survivorsMessage())
	}
	if sent.denied() || unkillable > 0 && unkillable == len(s.tree.members) && again {
		s.logSurvivors()
		return min(maxScanInterval, s.maxSleep()) // only their own exit or a renewal can change anything
	}
	return killInterval
}

func (s *supervisor) log(message string) { s.reporter.send(s.cmd.Log, message) }

// reap reaps the children that have exited, including the command, and detects whether the command has stopped.
func (s *supervisor) reap() {
	known := []int{-s.pgid}
	if !s.exited {
		known = append(known, s.pgid)
	}
	if s.watcher != nil && s.watcher.pid != 0 {
		known = append(known, s.watcher.pid)
	}
	for _, target := range reapTargets(known) {
		s.reapMatching(target)
	}
}

// reapMatching reaps the children that target selects. target is the pid argument of wait4.
func (s *supervisor) reapMatching(target int) {
	for {
		var status syscall.WaitStatus
		pid, err := syscall.Wait4(target, &status, syscall.WNOHANG|syscall.WUNTRACED, nil)
		switch {
		case errors.Is(err, syscall.EINTR):
		case err != nil || pid <= 0:
			return
		case status.Stopped() && pid == s.pgid:
			s.handleStop(status.StopSignal())
		case status.Stopped():
		case pid == s.pgid && !s.exited:
			s.exited, s.status, s.exitedAt = true, status, time.Now()
			s.nextScan = time.Time{}                                // scan now, because the watcher cannot find the orphans through the command
			if status.Signaled() && status.Signal() == s.withheld { // the command had no handler that could pass it on
				s.send(s.withheld)
			}
		default: // an orphan that this process inherited
			s.watcher.reaped(pid)
		}
	}
}

// logWaiting logs, once, that the command has left processes running. It ignores processes that exit right after it.
func (s *supervisor) logWaiting(now time.Time) {
	if s.exited && !s.loggedWaiting && now.Sub(s.exitedAt) >= exitPollInterval {
		s.loggedWaiting = true
		list := describeProcesses(s.tree.members)
		if list != "" { // empty if the process table is unavailable
			list = ": " + list
		}
		s.log("the command has exited; waiting for its remaining child processes" + list)
	}
}

// allExited reports whether the command and all of its descendants have exited.
func (s *supervisor) allExited() bool { return s.exited && !s.tree.anyAlive() }

func (s *supervisor) result() Result {
	code := s.status.ExitStatus()
	if s.status.Signaled() {
		code = 128 + int(s.status.Signal())
	}
	if s.lost == nil && s.watcher.isOverdue() && s.status.Signaled() && s.status.Signal() == syscall.SIGKILL {
		s.lost = cmp.Or(context.Cause(s.lease.Context()), ErrExpiring)
	}
	if code == 0 && s.signal == nil && s.broadcast.detected() {
		s.signal = syscall.SIGTERM
	}
	result := Result{Code: code, Lost: s.lost, Survived: s.lost != nil && s.survived, Signal: s.signal}
	if s.termDenied && s.lease.Context().Err() == nil && timeLeft(s.lease.Deadline(), time.Now()) > 0 {
		result.Lost, result.Survived = nil, false // the command exited by itself before the deadline
	}
	return result
}
