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

// suspendWait is how long this process waits for SIGCONT after stopping itself. Only running time counts.
const suspendWait = 200 * time.Millisecond

// A terminal is the controlling terminal, whose foreground alternates between this process's group and the command's.
// It is nil if there is no controlling terminal.
type terminal struct {
	file       *os.File
	handedOver bool // the command's group is in the foreground
}

func openTerminal() *terminal {
	file, err := os.OpenFile("/dev/tty", os.O_RDWR, 0)
	if err != nil {
		return nil // no controlling terminal
	}
	return &terminal{file: file}
}

// inForeground reports whether this process's group is the foreground group.
func (t *terminal) inForeground() bool {
	pgid, err := unix.IoctlGetInt(int(t.file.Fd()), unix.TIOCGPGRP)
	return err == nil && pgid == unix.Getpgrp()
}

// hasJobControl reports whether a shell can suspend and resume this process's group. Without a shell, as under "ssh -t"
// or in a container, the group is that of the session leader.
func hasJobControl() bool {
	sid, err := unix.Getsid(0)
	return err == nil && sid != unix.Getpgrp()
}

// setForeground makes pgid the foreground group. Calling it from the background would stop this process with SIGTTOU,
// so it ignores that signal permanently. The command has already started and does not inherit the setting.
func (t *terminal) setForeground(pgid int) {
	signal.Ignore(syscall.SIGTTOU)
	if err := unix.IoctlSetPointerInt(int(t.file.Fd()), unix.TIOCSPGRP, pgid); err == nil {
		t.handedOver = pgid != unix.Getpgrp()
	}
}

// reclaim moves the foreground back to this process's group, unless a third group that still exists has taken it.
func (t *terminal) reclaim(from int) {
	now, err := unix.IoctlGetInt(int(t.file.Fd()), unix.TIOCGPGRP)
	if err == nil && t.handedOver && (now == from || syscall.Kill(-now, 0) != nil) {
		t.setForeground(unix.Getpgrp())
	}
}

// release reclaims and closes the terminal.
func (t *terminal) release(from int) {
	if t == nil {
		return
	}
	t.reclaim(from)
	_ = t.file.Close() // nothing was written
}

// handleStop reacts to the command being stopped by a signal. SIGSTOP can also mean Ctrl-Z, because editors and this
// package handle that key or SIGTSTP by stopping themselves.
func (s *supervisor) handleStop(by syscall.Signal) {
	wantsTerminal := by == syscall.SIGTTIN || by == syscall.SIGTTOU
	switch {
	case s.lost != nil:
		s.send(syscall.SIGCONT) // so that it can handle SIGTERM
	case s.tty == nil || by == syscall.SIGSTOP && !s.tty.handedOver && !s.suspending:
		// Another process stopped the command deliberately and will resume it. The lock stays held.
	case wantsTerminal && s.tty.inForeground(), !hasJobControl():
		s.tty.setForeground(s.pgid)
		s.sendTo([]int{s.pgid}, syscall.SIGCONT)
	default:
		s.suspend(wantsTerminal)
	}
}

// A Suspender makes SIGTSTP (Ctrl-Z) suspend this process while no command is running. Without one, the signal works
// only until the first call of Run, which handles it while it runs. After that, the Go runtime discards it.
type Suspender struct {
	signals chan os.Signal
	quit    chan struct{}
	done    chan struct{}

	mu   sync.Mutex // held while suspended, so that no command starts in the meantime
	busy bool       // Run is handling SIGTSTP
}

// NewSuspender starts handling SIGTSTP. Call Stop before the process exits.
func NewSuspender() *Suspender {
	s := &Suspender{signals: notify(1, syscall.SIGTSTP), quit: make(chan struct{}), done: make(chan struct{})}
	go s.loop()
	return s
}

// Stop stops handling SIGTSTP.
func (s *Suspender) Stop() {
	signal.Stop(s.signals)
	close(s.quit)
	<-s.done
}

func (s *Suspender) loop() {
	defer close(s.done)
	for {
		select {
		case <-s.quit:
			return
		case <-s.signals:
			s.suspend()
		}
	}
}

func (s *Suspender) suspend() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.busy || !hasJobControl() {
		return
	}
	_ = syscall.Kill(syscall.Getpid(), syscall.SIGSTOP) // the terminal has signaled the rest of the group
	select {
	case <-s.signals: // discard a signal from before the process was resumed
	default:
	}
}

// pause disables the Suspender while a command runs, until done is called.
func (s *Suspender) pause() (done func()) {
	if s == nil {
		return func() {}
	}
	set := func(busy bool) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.busy = busy
	}
	set(true)
	return func() { set(false) }
}

// suspend stops this process's group, as the shell expects of a job, and resumes the command when the job is continued.
// If the lock has been lost by then, it terminates the command instead.
func (s *supervisor) suspend(wantsTerminal bool) {
	// Only the command itself has stopped so far. Its descendants may ignore the stop signal, and would keep running
	// while the lock is not being renewed.
	keepStopped := s.stoppedByOthers()
	s.send(syscall.SIGSTOP)
	wantsTerminal = wantsTerminal || s.tty.handedOver
	s.tty.reclaim(s.pgid)
	s.cmd.Log("suspended; the lock will not be renewed until lockctl is resumed")

	select {
	case <-s.sigcont: // discard a stale signal
	default:
	}
	// SIGTSTP would be conventional, but the Go runtime no longer stops on it. See Suspender.
	_ = syscall.Kill(0, syscall.SIGSTOP) // includes this process
	select {
	case <-s.sigcont:
	case <-time.After(suspendWait):
	}

	s.checkLease(time.Now())
	if s.lost != nil {
		return
	}
	if wantsTerminal && s.tty.inForeground() {
		s.tty.setForeground(s.pgid)
	}
	s.resume(keepStopped)
}

// stoppedByOthers returns the groups that were already stopped by the command, as a shell stops its jobs, or by a
// nested lockctl. The process that stopped them is responsible for resuming them.
func (s *supervisor) stoppedByOthers() []int {
	s.tree.refresh()
	var keepStopped []int
	for id, g := range s.tree.groups {
		// If the command is in the background, this process stopped it, together with the groups that it signals
		// directly.
		if g.stopped && id != s.pgid && (g.forwarded || s.tty.handedOver) {
			keepStopped = append(keepStopped, id)
		}
	}
	return keepStopped
}

// resume continues all groups except those in keepStopped.
func (s *supervisor) resume(keepStopped []int) {
	s.suspending = false
	s.tree.refresh()
	groups := slices.Collect(maps.Keys(s.tree.groups))
	s.sendTo(slices.DeleteFunc(groups, func(id int) bool { return slices.Contains(keepStopped, id) }), syscall.SIGCONT)
}
