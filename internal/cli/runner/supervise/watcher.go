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

// A watcher is a shell that ends the work when this process is killed. It has a session of its
// own, so that no signal of a terminal or a job reaches it, and sleeps until then.
type watcher struct {
	pid  int      // 0 when it has ended
	pipe *os.File // whose end tells it that this process has died
	told string
}

// startWatcher starts one for processes of this one's session, or for all that it starts. It
// returns nil where there is no shell.
func startWatcher(session int, all bool) *watcher {
	counts := strconv.Itoa(session)
	args := []string{"sh", "-c", watcherScript, "sh", strconv.Itoa(os.Getpid()), counts, counts}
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
		Files: append([]*os.File{r, null, null}, make([]*os.File, inherited())...), // nil closes one
		Sys:   &syscall.SysProcAttr{Setsid: true},
	})
	if err != nil {
		_ = w.Close() // nothing was written
		return nil
	}
	pid := process.Pid
	_ = process.Release() // it is waited for with wait4
	return &watcher{pid: pid, pipe: w}
}

// inherited is how many files after the first three may have come from whoever started this
// process, and would go on to its children. Others wait for such a file to be closed.
func inherited() int {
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

// tell says by which processes the work is found, and reports whether they are new. It never
// blocks: what could not be told is told the next time.
func (w *watcher) tell(processes []string) (news bool) {
	if w == nil || w.pid == 0 {
		return false
	}
	line := ""
	for _, p := range processes {
		if len(line)+len(p)+2 > pipeAtomic { // more would arrive in parts, or not at all
			break
		}
		line += p + " "
	}
	conn, err := w.pipe.SyscallConn()
	if err != nil || line == w.told {
		return false
	}
	_ = conn.Write(func(fd uintptr) bool { // fails if the file was closed, which ended does
		if _, err := syscall.Write(int(fd), []byte(line+"\n")); err == nil {
			w.told = line
		}
		return true
	})
	return true
}

// ended is told which children of this process were waited for.
func (w *watcher) ended(pid int) {
	if w != nil && w.pid == pid {
		w.pid = 0
		_ = w.pipe.Close() // nobody reads it
	}
}

// end ends the watcher, when there is nothing to watch any more.
func (w *watcher) end() {
	if w == nil || w.pid == 0 {
		return
	}
	_ = syscall.Kill(w.pid, syscall.SIGKILL) // nobody else has its number until it was waited for
	for {
		if _, err := syscall.Wait4(w.pid, nil, 0, nil); !errors.Is(err, syscall.EINTR) {
			break
		}
	}
	w.ended(w.pid)
}
