package supervise

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"

	"golang.org/x/sys/unix"
)

// inheritsOrphans reports whether orphans remain descendants of this process.
const inheritsOrphans = true

// pipeBuf is PIPE_BUF, the size of the largest atomic write to a pipe.
const pipeBuf = 4096

var errNoProcfs = errors.New("/proc does not match this process's PID namespace")

// descendants returns the living descendants of this process, parents first, and the PIDs of those that have exited.
// The children of an exited process have been reparented, possibly to a process that the scan had already visited.
func descendants() (living []process, ended []int, err error) {
	self := os.Getpid()
	if !hasProcfs() {
		return nil, nil, errNoProcfs
	}
	children := childrenByTask
	if _, err := os.Stat(fmt.Sprintf("/proc/%d/task/%d/children", self, self)); err != nil {
		if children, err = childrenByParent(); err != nil { // the kernel was built without the children files
			return nil, nil, err
		}
	}
	for parents := []int{self}; len(parents) > 0; parents = parents[1:] {
		pids, err := children(parents[0])
		if err != nil {
			ended = append(ended, parents[0])
		}
		for _, pid := range pids {
			p, err := readProcess(pid)
			if err != nil || p.zombie {
				ended = append(ended, pid)
				continue
			}
			p.parent = parents[0]
			living, parents = append(living, p), append(parents, pid)
		}
	}
	return living, ended, nil
}

// childrenByTask returns the children of a process, from the children file of each of its threads.
func childrenByTask(pid int) ([]int, error) {
	dir := fmt.Sprintf("/proc/%d/task", pid)
	tasks, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	var children []int
	for _, task := range tasks {
		list, err := os.ReadFile(dir + "/" + task.Name() + "/children")
		if err != nil {
			return children, err
		}
		for _, field := range strings.Fields(string(list)) {
			if child, err := strconv.Atoi(field); err == nil {
				children = append(children, child)
			}
		}
	}
	return children, nil
}

// childrenByParent returns a substitute for childrenByTask.
func childrenByParent() (func(pid int) ([]int, error), error) {
	table, err := allProcesses()
	children := map[int][]int{}
	for _, p := range table {
		children[p.parent] = append(children[p.parent], p.pid)
	}
	return func(pid int) ([]int, error) { return children[pid], nil }, err
}

// hasProcfs reports whether /proc is mounted, and belongs to this process's PID namespace.
var hasProcfs = sync.OnceValue(func() bool {
	name, err := os.Readlink("/proc/self")
	return err == nil && name == strconv.Itoa(os.Getpid())
})

// allProcesses reads every process on the system.
func allProcesses() (table []process, err error) {
	if !hasProcfs() {
		return nil, errNoProcfs
	}
	entries, err := os.ReadDir("/proc")
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil {
			continue
		}
		if p, err := readProcess(pid); err == nil {
			table = append(table, p)
		}
	}
	return table, err
}

// hasVariable reports whether a process was started with variable, which has the form "name=value".
func hasVariable(pid int, variable string) bool {
	environ, _ := os.ReadFile(fmt.Sprintf("/proc/%d/environ", pid)) // another user's may be unreadable
	return bytes.Contains(append([]byte{0}, environ...), []byte("\x00"+variable+"\x00"))
}

// readProcess reads a process from /proc.
func readProcess(pid int) (process, error) {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil || !hasProcfs() {
		return readHiddenProcess(pid)
	}
	open, end := bytes.IndexByte(stat, '('), bytes.LastIndexByte(stat, ')') // the name may contain any character
	fields := strings.Fields(string(stat[end+1:]))
	if open < 0 || end < open || len(fields) < 20 {
		return process{}, fmt.Errorf("/proc/%d/stat: %q", pid, stat)
	}
	number := func(i int) int {
		n, _ := strconv.Atoi(fields[i]) // the kernel writes valid numbers
		return n
	}
	return process{
		pid: pid, parent: number(1), group: number(2), session: number(3),
		name: string(stat[open+1 : end]), start: fields[19], stopped: fields[0] == "T",
		zombie: strings.Contains("ZX", fields[0]) && number(17) <= 1, // other threads can outlive the main thread
	}, nil
}

// readHiddenProcess returns what can be learned about another user's process if /proc is mounted with hidepid.
func readHiddenProcess(pid int) (process, error) {
	group, err := unix.Getpgid(pid)
	if err != nil {
		return process{}, err
	}
	session, err := unix.Getsid(pid)
	return process{pid: pid, group: group, session: session}, err
}

// lastPID returns the most recently allocated PID, or 0 if it is unknown.
func lastPID() int {
	load, _ := os.ReadFile("/proc/loadavg") // an error leaves load empty
	fields := strings.Fields(string(load))
	if len(fields) == 0 {
		return 0
	}
	pid, _ := strconv.Atoi(fields[len(fields)-1]) // the kernel writes a valid number
	return pid
}
