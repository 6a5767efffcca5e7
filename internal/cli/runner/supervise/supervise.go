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

// A Lease is what the command may run under. *recipes.Hold is one.
type Lease interface {
	// Context ends when the lease is lost; its cause says why.
	Context() context.Context
	// Deadline is when the lease is lost unless it is renewed until then.
	Deadline() time.Time
}

// A Command is what to run, and how.
type Command struct {
	Path string   // of the executable
	Args []string // the first is the name the command sees
	Env  []string // "name=value" each

	// Stdin, Stdout and Stderr are handed to the command as they are.
	Stdin, Stdout, Stderr *os.File

	// Signals are forwarded to the command and what it has started. nil forwards none.
	// Signals of job control (SIGTSTP, SIGCONT) and SIGWINCH are taken care of
	// and don't belong here.
	Signals <-chan os.Signal

	// AllProcesses has everything that the command starts belong to it, also what makes
	// a session of its own, as daemons, su and script do.
	AllProcesses bool

	// Idle is whether this process can be suspended before and after. nil leaves
	// that to the Go runtime.
	Idle *Idle

	// Grace is the time before the deadline at which SIGTERM is sent. It must be
	// shorter than the time that a lease has left between two renewals, or a
	// healthy lease ends the command. Defaults to two sevenths of the longest time
	// that the lease has been seen to have left: of a hold, which has seven eighths
	// of its TTL left when it is fresh and five eighths when it is about to be
	// renewed, that is a quarter of the TTL.
	Grace time.Duration

	// Note is told what this package does to the command, Trace which signals it
	// forwards, after it was done. They are called by one goroutine, and may block:
	// the command is ended in time nevertheless, and what comes meanwhile may be
	// dropped. nil discards it.
	Note, Trace func(what string)

	// Immune is told, as Note is, which processes of the command this one can't end when the
	// lease is lost, because they run as another user: when the first is seen, and once for all.
	// nil discards it.
	Immune func(processes string)
}

// A Result says how a command ended.
type Result struct {
	// Code is the exit status of the command, 128 plus the number of the signal
	// that ended it.
	Code int
	// Lost is nil if the command ended by itself, and otherwise why it was ended.
	Lost error
	// Survived is whether the command, or some of it, could not be ended then, because it runs as
	// another user: it has ended by itself, perhaps when others had the lease.
	Survived bool
	// Signal is the last of HUP, INT, QUIT and TERM that was forwarded to the
	// command, nil for none.
	Signal os.Signal
}

// ErrExpiring is the reason to end a command whose lease is about to be lost: it
// was not renewed, or has lasted as long as it may.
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

// Run starts the command and returns when it and what it has started have ended. The error
// is not nil if the command could not be started; it then is as from
// os.StartProcess.
//
// Run reaps the orphans that this process inherits while it runs, so it can run only once
// at a time. Children in this process's own group are left to whoever started them:
// the clients of Kubernetes and AWS run programs for credentials, and need their exit codes.
func Run(lease Lease, c Command) (Result, error) {
	defer adoptOrphans()()

	defer c.Idle.working()()

	r := &run{lease: lease, cmd: c, grace: c.Grace, tty: openTerminal(), teller: newTeller(), work: newWork(c.AllProcesses)}
	defer r.teller.close()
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
	r.work.groups[r.pgid] = &group{}
	_ = process.Release() // it is waited for with wait4, which tells of stops too
	defer r.tty.release(r.pgid)
	return r.loop(), nil
}

// A run is one command being supervised. One goroutine does everything but telling,
// so that what it knows of the command is never out of date by more than one event.
type run struct {
	lease   Lease
	cmd     Command
	grace   time.Duration // as far as it is known
	tty     *terminal
	teller  *teller
	pgid    int // of the command
	work    *work
	watcher *watcher
	lookAt  time.Time     // at the work again, for the watcher
	calm    time.Duration // from one look to the next, while nothing is new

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

	immune    bool             // it was told that some of the work runs as another user
	denied    []syscall.Signal // it was told that these may not be forwarded
	untouched bool             // the lease is about to be lost, and that reached nobody
	survived  bool             // it was told that something can't be ended
}

func (r *run) loop() Result {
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
func (r *run) look(now time.Time) time.Duration {
	if wait := r.lookAt.Sub(now); wait > 0 {
		return wait
	}
	if r.watcher != nil && r.watcher.pid == 0 { // somebody has ended it
		r.watch()
	}
	r.work.look()
	r.warnImmune()
	r.calm = min(2*r.calm, lookLate)
	if r.watcher.tell(r.work.landmarks()) {
		r.calm = lookSoon
	}
	pause := max(r.calm, lookShare*time.Since(now))
	r.lookAt = now.Add(pause)
	return pause
}

// watch starts the watcher.
func (r *run) watch() {
	if r.watcher = startWatcher(r.work.session, r.work.all); r.watcher != nil && r.work.all {
		r.work.exclude(r.watcher.pid) // which has another session
	}
}

// left is the time until t by the clock that leaves less: the monotonic clock
// stands still while the machine is suspended, the wall clock can be set.
func left(t, now time.Time) time.Duration {
	return min(t.Sub(now), t.Round(0).Sub(now.Round(0)))
}

// check does what the state of the lease asks for, and says when to look again.
func (r *run) check(now time.Time) time.Duration {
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
func (r *run) pause() time.Duration {
	if r.ended {
		return min(endPoll, r.grace/2)
	}
	return r.grace / 2
}

// terminate begins to end the work. What is stopped has to be continued to see the
// signal; what has no time left to see it is only killed.
func (r *run) terminate(why error, killAt, now time.Time) {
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
func (r *run) kill() time.Duration {
	again := r.killed
	sent := r.send(syscall.SIGKILL)
	if sent.reached && !again {
		r.killed, r.untouched = true, false
		r.note("sending SIGKILL to the command")
	}
	immune := len(r.work.immune())
	if sent.nobody() || immune > 0 && immune == len(r.work.members) && again {
		r.noteSurvivors()
		return min(lookLate, r.pause()) // nothing but its own end, or a renewal, changes that
	}
	return killRepeat
}

func (r *run) note(what string) { r.teller.say(r.cmd.Note, what) }

// reap collects the children that have ended, the command among them, and sees
// whether the command was stopped.
func (r *run) reap() {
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
func (r *run) collect(which int) {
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
func (r *run) noteWaiting(now time.Time) {
	if r.ended && !r.waiting && now.Sub(r.endedAt) >= endPoll {
		r.waiting = true
		who := names(r.work.members)
		if who != "" { // as far as it is known
			who = ": " + who
		}
		r.note("the command has exited; waiting for its remaining child processes" + who)
	}
}

// gone reports whether nothing is left of the command and what it has started.
func (r *run) gone() bool { return r.ended && !r.work.left() }

func (r *run) result() Result {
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
