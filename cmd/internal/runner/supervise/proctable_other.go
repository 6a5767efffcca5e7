//go:build unix && !linux

package supervise

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// inheritsOrphans reports whether orphans remain descendants of this process.
const inheritsOrphans = false

// pipeBuf is PIPE_BUF, the size of the largest atomic write to a pipe.
const pipeBuf = 512

// allProcesses returns every living process on the system, without its session.
func allProcesses() (all []process, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	table, err := exec.CommandContext(ctx, "/bin/ps", "-A",
		"-o", "pid=", "-o", "ppid=", "-o", "pgid=", "-o", "stat=", "-o", "ucomm=").Output()
	if err != nil {
		return nil, err
	}
	for line := range strings.Lines(string(table)) {
		fields := strings.Fields(line)
		if len(fields) < 5 || fields[3][0] == 'Z' {
			continue
		}
		p := process{name: strings.Join(fields[4:], " "), stopped: fields[3][0] == 'T'}
		for i, number := range []*int{&p.pid, &p.parent, &p.group} {
			*number, _ = strconv.Atoi(fields[i]) // ps prints valid numbers
		}
		all = append(all, p)
	}
	return all, nil
}

// hasVariable reports false, because the environment of another process is unknown.
func hasVariable(int, string) bool { return false }

// descendants returns the living descendants of this process, parents first.
func descendants() (living []process, ended []int, err error) {
	all, err := allProcesses()
	if err != nil {
		return nil, nil, err
	}
	children := map[int][]process{}
	for _, p := range all {
		children[p.parent] = append(children[p.parent], p)
	}
	living = children[os.Getpid()]
	for i := 0; i < len(living); i++ {
		living[i].session, _ = unix.Getsid(living[i].pid) // on error, the result matches no session
		living = append(living, children[living[i].pid]...)
	}
	return living, nil, nil
}

// readProcess returns what is known without running ps. The name is valid only for this process.
func readProcess(pid int) (process, error) {
	group, err := unix.Getpgid(pid)
	return process{pid: pid, group: group, name: filepath.Base(os.Args[0])}, err
}

// lastPID returns 0, because the most recently allocated PID is unknown.
func lastPID() int { return 0 }
