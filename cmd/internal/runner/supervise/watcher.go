//go:build unix

package supervise

import (
	_ "embed" // the watcher's script
	"errors"
	"os"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

//go:embed watcher.sh
var watcherScript string

// A watcher is a shell that sleeps until this process dies, and then kills the process tree. It runs in its own
// session, so terminal and job control signals do not reach it.
type watcher struct {
	pid  int      // 0 after the watcher has been reaped
	pipe *os.File // the watcher's standard input; EOF means that this process has died
	sent string   // the last line that was written to pipe
}

// startWatcher starts a watcher for the descendants in the given session, or for all descendants. It returns nil on
// failure, for example if there is no shell.
func startWatcher(session int, all bool) *watcher {
	sid := strconv.Itoa(session)
	args := []string{"sh", "-c", watcherScript, "sh", strconv.Itoa(os.Getpid()), sid, sid}
	if all {
		args[len(args)-1] = "any"
	}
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
	process, err := os.StartProcess("/bin/sh", args, &os.ProcAttr{
		Dir: "/", Env: []string{},
		Files: append([]*os.File{r, null, null}, make([]*os.File, inheritedFiles())...), // nil closes the descriptor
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
	conn, err := w.pipe.SyscallConn()
	if err != nil || line == w.sent {
		return false
	}
	_ = conn.Write(func(fd uintptr) bool { // fails only if reaped has closed the pipe
		if _, err := syscall.Write(int(fd), []byte(line+"\n")); err == nil {
			w.sent = line
		}
		return true
	})
	return true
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
