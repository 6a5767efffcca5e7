//go:build unix

package supervise

import (
	"maps"
	"os"
	"os/signal"
	"slices"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// suspendWait is how long a process that suspends itself waits for the signal that
// continues it, in time that it runs.
const suspendWait = 200 * time.Millisecond

// A terminal is the controlling terminal, which the process's group and the
// command's group use in turns. A nil terminal means that there is none.
type terminal struct {
	file  *os.File
	given bool // to the command's group
}

func openTerminal() *terminal {
	file, err := os.OpenFile("/dev/tty", os.O_RDWR, 0)
	if err != nil {
		return nil // no controlling terminal
	}
	return &terminal{file: file}
}

// foreground reports whether this process's group has the terminal.
func (t *terminal) foreground() bool {
	pgid, err := unix.IoctlGetInt(int(t.file.Fd()), unix.TIOCGPGRP)
	return err == nil && pgid == unix.Getpgrp()
}

// jobControl reports whether a shell above can suspend and continue this process's
// group. It can't where there is no shell, as under "ssh -t" or in a container: then
// the group is the one that the session began with.
func jobControl() bool {
	sid, err := unix.Getsid(0)
	return err == nil && sid != unix.Getpgrp()
}

// give makes a group the foreground group. This process may be in the background
// when it takes the terminal back, where the attempt would stop it; from now on it
// ignores that signal. The command has been started and does not inherit that.
func (t *terminal) give(pgid int) {
	signal.Ignore(syscall.SIGTTOU)
	if err := unix.IoctlSetPointerInt(int(t.file.Fd()), unix.TIOCSPGRP, pgid); err == nil {
		t.given = pgid != unix.Getpgrp()
	}
}

// takeBack undoes give, unless the terminal has gone to a third group since.
func (t *terminal) takeBack(from int) {
	now, err := unix.IoctlGetInt(int(t.file.Fd()), unix.TIOCGPGRP)
	if err == nil && t.given && (now == from || syscall.Kill(-now, 0) != nil) {
		t.give(unix.Getpgrp())
	}
}

// release takes the terminal back for good.
func (t *terminal) release(from int) {
	if t == nil {
		return
	}
	t.takeBack(from)
	_ = t.file.Close() // nothing was written
}

// stopped decides what to do about a command that was stopped. Editors and this package
// suspend themselves with SIGSTOP, when they have seen the keyboard's signal or key.
func (r *supervisor) stopped(by syscall.Signal) {
	wantsTerminal := by == syscall.SIGTTIN || by == syscall.SIGTTOU
	switch {
	case r.lost != nil:
		r.send(syscall.SIGCONT) // it has a SIGTERM to see
	case r.tty == nil || by == syscall.SIGSTOP && !r.tty.given && !r.suspending:
		// Somebody stopped it on purpose and will continue it; the lock stays held.
	case wantsTerminal && r.tty.foreground(), !jobControl():
		r.tty.give(r.pgid)
		r.sendTo([]int{r.pgid}, syscall.SIGCONT)
	default:
		r.suspend(wantsTerminal)
	}
}

// A Suspender makes SIGTSTP (Ctrl-Z) suspend this process while no command is running. Without one, the signal works
// only until the first call of Run, which handles it while it runs. After that, the Go runtime discards it.
type Suspender struct {
	signals chan os.Signal
	quit    chan struct{}
	ended   chan struct{}

	mu   sync.Mutex // held while it is suspended, so that no command begins meanwhile
	busy bool       // with a command
}

// NewSuspender starts handling SIGTSTP. Call Stop before the process exits.
func NewSuspender() *Suspender {
	i := &Suspender{signals: listen(1, syscall.SIGTSTP), quit: make(chan struct{}), ended: make(chan struct{})}
	go i.listen()
	return i
}

// Stop stops handling SIGTSTP.
func (i *Suspender) Stop() {
	signal.Stop(i.signals)
	close(i.quit)
	<-i.ended
}

func (i *Suspender) listen() {
	defer close(i.ended)
	for {
		select {
		case <-i.quit:
			return
		case <-i.signals:
			i.suspend()
		}
	}
}

func (i *Suspender) suspend() {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.busy || !jobControl() {
		return
	}
	_ = syscall.Kill(syscall.Getpid(), syscall.SIGSTOP) // the terminal has told the rest of the group itself
	select {
	case <-i.signals: // of before it was continued
	default:
	}
}

// working says that a command runs, until done is called.
func (i *Suspender) working() (done func()) {
	if i == nil {
		return func() {}
	}
	set := func(busy bool) {
		i.mu.Lock()
		defer i.mu.Unlock()
		i.busy = busy
	}
	set(true)
	return func() { set(false) }
}

// suspend stops this process's own group, as the shell expects of a job, and goes
// on where the command was when the job is continued. By then the lock may be
// lost; the command then is not continued but ended.
func (r *supervisor) suspend(wantsTerminal bool) {
	// Only the command itself has stopped so far. What it has started may ignore what
	// stopped it, and would work on when the lock is not renewed any more.
	asleep := r.asleep()
	r.send(syscall.SIGSTOP)
	wantsTerminal = wantsTerminal || r.tty.given
	r.tty.takeBack(r.pgid)
	r.cmd.Log("suspended; the lock will not be renewed until lockctl is resumed")

	select {
	case <-r.continued: // an old one
	default:
	}
	// SIGTSTP would be the polite signal, but has no effect any more: see Idle.
	_ = syscall.Kill(0, syscall.SIGSTOP) // to a group of which this is a member
	select {
	case <-r.continued:
	case <-time.After(suspendWait):
	}

	if r.check(time.Now()); r.lost != nil {
		return
	}
	if wantsTerminal && r.tty.foreground() {
		r.tty.give(r.pgid)
	}
	r.resume(asleep)
}

// asleep are the groups that were stopped by others before this process stops the rest: by the
// command, as a shell does with its jobs, or by another lockctl. Those also continue them.
func (r *supervisor) asleep() []int {
	r.tree.look()
	var asleep []int
	for id, g := range r.tree.groups {
		// Without the terminal the command was stopped by this process, and they with it.
		if g.stopped && id != r.pgid && (g.forwarded || r.tty.given) {
			asleep = append(asleep, id)
		}
	}
	return asleep
}

// resume continues the work, but for what others had stopped.
func (r *supervisor) resume(asleep []int) {
	r.suspending = false
	r.tree.look()
	groups := slices.Collect(maps.Keys(r.tree.groups))
	r.sendTo(slices.DeleteFunc(groups, func(id int) bool { return slices.Contains(asleep, id) }), syscall.SIGCONT)
}
