//go:build unix

package supervise

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"runtime"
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

	// Stdin, Stdout and Stderr are passed directly to the command.
	Stdin, Stdout, Stderr *os.File

	// Signals are forwarded to the command and its descendants. It may be nil. Don't send SIGTSTP, SIGCONT or
	// SIGWINCH, which Run handles itself.
	Signals <-chan os.Signal

	// AllProcesses treats all descendants as part of the command, even those that start a new session, as daemons, su
	// and script do.
	AllProcesses bool

	// Suspender handles SIGTSTP before and after Run. If it is nil, the Go runtime does.
	Suspender *Suspender

	// Grace is how long before the deadline SIGTERM is sent. It must be shorter than the time that remains when the
	// lease is renewed, or a healthy lease terminates the command. The default is 2/7 of the longest remaining time
	// that Run has observed. A hold has 7/8 of its TTL left after a renewal and 5/8 before the next one, so the default
	// is a quarter of the TTL.
	Grace time.Duration

	// Log reports what Run has done to the command, and Trace reports the signals that it has forwarded. Both are
	// optional and are called from one goroutine. If they block, the command is still terminated in time, but later
	// messages may be dropped.
	Log, Trace func(message string)

	// OnUnkillable is like Log, but is called at most once, when Run first finds processes that it could not terminate
	// if the lease were lost, because they run as another user.
	OnUnkillable func(processes string)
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

// ErrExpiring is the reason for terminating a command whose lease is about to expire, because it was not renewed or
// has reached its maximum duration.
var ErrExpiring = errors.New("the hold is about to expire")

const (
	minGrace   = time.Millisecond
	lateGrace  = time.Second            // from SIGTERM to SIGKILL when the lease is lost already
	killLead   = 500 * time.Millisecond // SIGKILL is sent at most this long before the deadline
	killRepeat = 20 * time.Millisecond
	endPoll    = 100 * time.Millisecond // looks whether all has ended, where no SIGCHLD tells
	lookSoon   = 20 * time.Millisecond  // at what the command has started, when there was something new
	lookLate   = time.Second            // when there was not, for a while
	lookShare  = 100                    // looking takes at most this part of the time
)

// Run starts the command and waits until it and its descendants have exited. It returns an error, as from
// [os.StartProcess], only if the command could not be started.
//
// Run reaps the orphans that this process inherits, so calls must not overlap. It does not reap children in this
// process's own group, because the Kubernetes and AWS clients run credential helpers and need their exit codes.
func Run(lease Lease, c Command) (Result, error) {
	defer adoptOrphans()()

	defer c.Suspender.working()()

	r := &supervisor{lease: lease, cmd: c, grace: c.Grace, tty: openTerminal(), reporter: newReporter(), tree: newProcessTree(c.AllProcesses)}
	defer r.reporter.close()
	r.children = listen(1, syscall.SIGCHLD)
	r.jobs = listen(8, syscall.SIGTSTP, syscall.SIGWINCH)
	r.continued = listen(1, syscall.SIGCONT)
	defer signal.Stop(r.children)
	defer signal.Stop(r.jobs)
	defer signal.Stop(r.continued)

	r.watch()
	defer func() { r.watcher.end() }() // it can be another one by then
	if r.watcher == nil {
		// The kernel ties the parent's death signal to the thread that forked.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
	}
	process, err := os.StartProcess(c.Path, c.Args, &os.ProcAttr{
		Env:   c.Env,
		Files: []*os.File{c.Stdin, c.Stdout, c.Stderr},
		Sys:   attributes(r.watcher != nil),
	})
	if err != nil {
		return Result{}, err
	}
	r.pgid = process.Pid
	r.watcher.tell([]string{fmt.Sprintf("%d:", r.pgid)}) // at once; more when there is more
	r.lookAt, r.calm = time.Now().Add(lookSoon), lookSoon
	r.tree.groups[r.pgid] = &group{}
	_ = process.Release() // it is waited for with wait4, which tells of stops too
	defer r.tty.release(r.pgid)
	return r.loop(), nil
}

// A supervisor is one command being supervised. One goroutine does everything but telling,
// so that what it knows of the command is never out of date by more than one event.
type supervisor struct {
	lease    Lease
	cmd      Command
	grace    time.Duration // as far as it is known
	tty      *terminal
	reporter *reporter
	pgid     int // of the command
	tree     *processTree
	watcher  *watcher
	lookAt   time.Time     // at the work again, for the watcher
	calm     time.Duration // from one look to the next, while nothing is new

	children  chan os.Signal // SIGCHLD
	jobs      chan os.Signal // SIGTSTP, SIGWINCH
	continued chan os.Signal // SIGCONT

	suspending bool // it has got SIGTSTP, and no SIGCONT since

	ended   bool // the command itself
	endedAt time.Time
	status  syscall.WaitStatus
	waiting bool // it was told that something is left
	lost    error
	killAt  time.Time
	killed  bool
	signal  os.Signal // the last forwarded that asks to end

	warnedUnkillable bool             // it was told that some of the work runs as another user
	denied           []syscall.Signal // it was told that these may not be forwarded
	untouched        bool             // the lease is about to be lost, and that reached nobody
	survived         bool             // it was told that something can't be ended
}

func (r *supervisor) loop() Result {
	timer := time.NewTimer(0)
	defer timer.Stop()
	lost := r.lease.Context().Done()
	for {
		r.reap()
		if r.gone() {
			r.reap() // what has ended since
			return r.result()
		}
		now := time.Now()
		timer.Reset(min(r.check(now), r.look(now)))
		r.noteWaiting(now)
		select {
		case <-r.children:
		case <-timer.C:
		case <-lost:
			lost = nil // once is enough
		case sig := <-r.cmd.Signals:
			if r.forward(sig) && sig != syscall.SIGUSR1 && sig != syscall.SIGUSR2 {
				r.signal = sig
			}
		case sig := <-r.jobs:
			r.forward(sig)
		case sig := <-r.continued:
			r.forward(sig)
		}
	}
}

// look keeps the watcher up to date, and says when to look again.
func (r *supervisor) look(now time.Time) time.Duration {
	if wait := r.lookAt.Sub(now); wait > 0 {
		return wait
	}
	if r.watcher != nil && r.watcher.pid == 0 { // somebody has ended it
		r.watch()
	}
	r.tree.look()
	r.warnUnkillable()
	r.calm = min(2*r.calm, lookLate)
	if r.watcher.tell(r.tree.landmarks()) {
		r.calm = lookSoon
	}
	pause := max(r.calm, lookShare*time.Since(now))
	r.lookAt = now.Add(pause)
	return pause
}

// watch starts the watcher.
func (r *supervisor) watch() {
	if r.watcher = startWatcher(r.tree.session, r.tree.all); r.watcher != nil && r.tree.all {
		r.tree.exclude(r.watcher.pid) // which has another session
	}
}

// left is the time until t by the clock that leaves less: the monotonic clock
// stands still while the machine is suspended, the wall clock can be set.
func left(t, now time.Time) time.Duration {
	return min(t.Sub(now), t.Round(0).Sub(now.Round(0)))
}

// check does what the state of the lease asks for, and says when to look again.
func (r *supervisor) check(now time.Time) time.Duration {
	ctx, deadline := r.lease.Context(), r.lease.Deadline()
	remaining := left(deadline, now)
	if r.cmd.Grace == 0 {
		r.grace = max(r.grace, remaining/7*2, minGrace)
	}
	lead := min(r.grace/8, killLead)
	if r.untouched && ctx.Err() == nil && remaining > r.grace {
		r.lost, r.untouched, r.survived = nil, false, false
		r.note("the lock was renewed in time; the command continues to run under it")
	}
	switch {
	case r.lost == nil && ctx.Err() != nil:
		late := min(r.grace, lateGrace)
		r.terminate(context.Cause(ctx), now.Add(min(late, remaining-lead)), now)
	case r.lost == nil && remaining <= r.grace:
		r.terminate(ErrExpiring, now.Add(remaining-lead), now)
	case r.lost != nil && ctx.Err() != nil:
		if at := now.Add(lateGrace); at.Before(r.killAt) { // the service ended it meanwhile
			r.killAt = at
		}
	}
	if r.lost == nil {
		return min(remaining-r.grace, r.pause())
	}
	if wait := left(r.killAt, now); wait > 0 {
		return min(wait, r.pause())
	}
	return r.kill()
}

// pause is the longest time not to look at the work or the clock.
func (r *supervisor) pause() time.Duration {
	if r.ended {
		return min(endPoll, r.grace/2)
	}
	return r.grace / 2
}

// terminate begins to end the work. What is stopped has to be continued to see the
// signal; what has no time left to see it is only killed.
func (r *supervisor) terminate(why error, killAt, now time.Time) {
	r.lost, r.killAt = why, killAt
	if left(killAt, now) <= 0 {
		return
	}
	sent := r.send(syscall.SIGTERM)
	r.send(syscall.SIGCONT)
	if r.untouched = sent.nobody(); r.untouched {
		r.noteSurvivors()
		return
	}
	r.note(fmt.Sprintf("sending SIGTERM to the command: %v", why))
}

// kill ends what is left, and says when to do so again.
func (r *supervisor) kill() time.Duration {
	again := r.killed
	sent := r.send(syscall.SIGKILL)
	if sent.reached && !again {
		r.killed, r.untouched = true, false
		r.note("sending SIGKILL to the command")
	}
	immune := len(r.tree.unkillable())
	if sent.nobody() || immune > 0 && immune == len(r.tree.members) && again {
		r.noteSurvivors()
		return min(lookLate, r.pause()) // nothing but its own end, or a renewal, changes that
	}
	return killRepeat
}

func (r *supervisor) note(what string) { r.reporter.send(r.cmd.Log, what) }

// reap collects the children that have ended, the command among them, and sees
// whether the command was stopped.
func (r *supervisor) reap() {
	known := []int{-r.pgid}
	if !r.ended {
		known = append(known, r.pgid)
	}
	if r.watcher != nil && r.watcher.pid != 0 {
		known = append(known, r.watcher.pid)
	}
	for _, which := range toReap(known) {
		r.collect(which)
	}
}

// collect reaps the children that wait4 takes the number for.
func (r *supervisor) collect(which int) {
	for {
		var status syscall.WaitStatus
		pid, err := syscall.Wait4(which, &status, syscall.WNOHANG|syscall.WUNTRACED, nil)
		switch {
		case errors.Is(err, syscall.EINTR):
		case err != nil || pid <= 0:
			return
		case status.Stopped() && pid == r.pgid:
			r.stopped(status.StopSignal())
		case status.Stopped():
		case pid == r.pgid && !r.ended:
			r.ended, r.status, r.endedAt = true, status, time.Now()
			r.lookAt = time.Time{} // it does not lead to what it has left
		default: // an orphan that this process inherited
			r.watcher.ended(pid)
		}
	}
}

// noteWaiting tells that the command has left something running, unless that is about to end too.
func (r *supervisor) noteWaiting(now time.Time) {
	if r.ended && !r.waiting && now.Sub(r.endedAt) >= endPoll {
		r.waiting = true
		who := names(r.tree.members)
		if who != "" { // as far as it is known
			who = ": " + who
		}
		r.note("the command has exited; waiting for its remaining child processes" + who)
	}
}

// gone reports whether nothing is left of the command and what it has started.
func (r *supervisor) gone() bool { return r.ended && !r.tree.left() }

func (r *supervisor) result() Result {
	code := r.status.ExitStatus()
	if r.status.Signaled() {
		code = 128 + int(r.status.Signal())
	}
	result := Result{Code: code, Lost: r.lost, Survived: r.lost != nil && r.survived, Signal: r.signal}
	if r.untouched && r.lease.Context().Err() == nil && left(r.lease.Deadline(), time.Now()) > 0 {
		result.Lost, result.Survived = nil, false // it has ended by itself, and in time
	}
	return result
}
