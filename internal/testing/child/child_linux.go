package child

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
	"syscall"
	"time"
)

// DieWithParent makes the kernel kill a process that starts with attr if this process dies.
func DieWithParent(attr *syscall.SysProcAttr) { attr.Pdeathsig = syscall.SIGKILL }

// signalChildren sends sig to the children of p. A process group would not do, because each PostgreSQL process has its
// own. signalChildren leaves p suspended, because p must neither fork nor reap a child in the meantime: the ID of a
// reaped child could belong to another process.
func (p *Process) signalChildren(sig syscall.Signal) {
	if state, _ := status(p.PID()); sig == syscall.SIGCONT && state != stopped {
		return
	}
	if !p.suspend() {
		return
	}
	entries, _ := os.ReadDir("/proc") // Linux always has it
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil {
			continue
		}
		if _, parent := status(pid); parent == p.PID() {
			_ = syscall.Kill(pid, sig) // it may have just exited
		}
	}
}

// suspend stops p, and waits until that has taken effect. It returns false if p has exited or does not stop in time.
func (p *Process) suspend() bool {
	for start := time.Now(); time.Since(start) < p.options.StopTimeout && p.cmd.Process.Signal(syscall.SIGSTOP) == nil; time.Sleep(time.Millisecond) {
		if state, _ := status(p.PID()); state == stopped {
			return true
		}
	}
	return false
}

// stopped is the state of a process after SIGSTOP.
const stopped = "T"

// status returns the state and the parent of a process, or zero values if it does not exist.
func status(pid int) (state string, parent int) {
	stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	_, _ = fmt.Sscan(string(stat[bytes.LastIndexByte(stat, ')')+1:]), &state, &parent) // they follow the program's name
	return state, parent
}
