//go:build unix

package supervise

import (
	"cmp"
	"errors"
	"os"
	"os/exec"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// A watcher is a process that kills the process tree if this one dies or misses the lease's deadline (see watcherMain). It runs
// in its own session, so terminal and job control signals do not reach it.
type watcher struct {
	pid  int       // 0 after the watcher has been reaped
	due  time.Time // when the watcher acts although this process is alive, or zero
	pipe *os.File  // the watcher's standard input; EOF means that this process has died
	sent string    // the last roots that were written to pipe
}

// ownExecutable returns a path that starts this program.
func ownExecutable() (string, error) {
	const link = "/proc/self/exe" // remains valid when an upgrade replaces the file
	if _, err := os.Stat(link); err == nil {
		return link, nil
	}
	if path, err := os.Executable(); err == nil {
		return path, nil
	}
	return exec.LookPath(os.Args[0]) // Linux without /proc
}

// startWatcher starts a watcher for the command that has marker in its environment. It returns nil on failure.
// stdout may be nil.
func startWatcher(marker string, stdout *os.File) *watcher {
	self, err := ownExecutable()
	if err != nil {
		return nil
	}
	args := []string{watcherName, strconv.Itoa(os.Getpid()), strconv.Itoa(unix.Getpgrp()), marker}
	null, err := os.OpenFile(os.DevNull, os.O_WRONLY, 0)
	if err != nil {
		return nil
	}
	defer null.Close()
	r, w, err := os.Pipe()
	if err != nil {
		return nil
	}
	defer r.Close()
	process, err := os.StartProcess(self, args, &os.ProcAttr{
		Env:   []string{"GOMAXPROCS=1"},
		Files: append([]*os.File{r, cmp.Or(stdout, null), null}, make([]*os.File, inheritedFiles())...), // nil closes the descriptor
		Sys:   &syscall.SysProcAttr{Setsid: true},
	})
	if err != nil {
		_ = w.Close() // nothing was written
		return nil
	}
	pid := process.Pid
	_ = process.Release() // reaped with wait4
	return &watcher{pid: pid, pipe: w}
}

// inheritedFiles returns how many descriptors after standard error a child must close so that it inherits none. Other
// processes may be waiting for such a descriptor to be closed.
func inheritedFiles() int {
	files, err := os.ReadDir("/dev/fd")
	if err != nil {
		return 0
	}
	last := 2
	for _, f := range files {
		fd, err := strconv.Atoi(f.Name())
		if err != nil {
			continue
		}
		if flags, err := unix.FcntlInt(uintptr(fd), unix.F_GETFD, 0); err == nil && flags&unix.FD_CLOEXEC == 0 {
			last = max(last, fd)
		}
	}
	return last - 2
}

// update sends the roots of the process tree to the watcher, and reports whether they have changed. It never blocks; if
// the write fails, the next call retries it.
func (w *watcher) update(processes []string) (changed bool) {
	if w == nil || w.pid == 0 {
		return false
	}
	line := ""
	for _, p := range processes {
		if len(line)+len(p)+2 > pipeBuf { // a longer write would not be atomic
			break
		}
		line += p + " "
	}
	if changed = line != w.sent; changed && w.write(line) {
		w.sent = line
	}
	return changed
}

// setDue makes the watcher act at due, unless that is zero or changes again. Like update, it never blocks.
func (w *watcher) setDue(due time.Time) {
	if w == nil || w.pid == 0 || due.Equal(w.due) {
		return
	}
	line := duePrefix
	if !due.IsZero() {
		line += (systemClock() + timeLeft(due, time.Now())).String()
	}
	if w.write(line) {
		w.due = due
	}
}

// isOverdue reports whether the watcher may have killed the process tree.
func (w *watcher) isOverdue() bool { return w != nil && !w.due.IsZero() && time.Until(w.due) <= 0 }

// write sends a line, and reports whether the pipe had room.
func (w *watcher) write(line string) (written bool) {
	conn, err := w.pipe.SyscallConn()
	if err != nil {
		return false
	}
	_ = conn.Write(func(fd uintptr) bool { // fails only if reaped has closed the pipe
		_, err := syscall.Write(int(fd), []byte(line+"\n"))
		written = err == nil
		return true
	})
	return written
}

// reaped records that a child of this process, which may be the watcher, has been reaped.
func (w *watcher) reaped(pid int) {
	if w != nil && w.pid == pid {
		w.pid = 0
		_ = w.pipe.Close() // the reader is gone
	}
}

// stop kills and reaps the watcher.
func (w *watcher) stop() {
	if w == nil || w.pid == 0 {
		return
	}
	_ = syscall.Kill(w.pid, syscall.SIGKILL) // the PID cannot be reused until it is reaped
	for {
		if _, err := syscall.Wait4(w.pid, nil, 0, nil); !errors.Is(err, syscall.EINTR) {
			break
		}
	}
	w.reaped(w.pid)
}
