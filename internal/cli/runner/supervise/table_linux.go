package supervise

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// inheritsOrphans is whether processes whose parents have ended stay below this one.
const inheritsOrphans = true

// pipeAtomic is how much a pipe takes at once or not at all.
const pipeAtomic = 4096

var errNoTable = errors.New("/proc does not match this process's PID namespace")

// descendants returns the processes below this one, parents before their children, and the
// numbers of those that turned out to have ended: what they had started has moved to another
// parent, perhaps to one that was looked at before.
func descendants() (living []process, ended []int, err error) {
	self := os.Getpid()
	if name, err := os.Readlink("/proc/self"); err != nil || name != strconv.Itoa(self) {
		return nil, nil, errNoTable // none, or that of another namespace
	}
	children := childrenByTask
	if _, err := os.Stat(fmt.Sprintf("/proc/%d/task/%d/children", self, self)); err != nil {
		if children, err = childrenByParent(); err != nil { // the kernel was built without these lists
			return nil, nil, err
		}
	}
	for parents := []int{self}; len(parents) > 0; parents = parents[1:] {
		below, err := children(parents[0])
		if err != nil {
			ended = append(ended, parents[0])
		}
		for _, pid := range below {
			p, err := lookAt(pid)
			if err != nil || p.ended {
				ended = append(ended, pid)
				continue
			}
			p.parent = parents[0]
			living, parents = append(living, p), append(parents, pid)
		}
	}
	return living, ended, nil
}

// childrenByTask reads the lists of children that each thread of a process has.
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

// childrenByParent looks at all processes of the system.
func childrenByParent() (func(pid int) ([]int, error), error) {
	entries, err := os.ReadDir("/proc")
	if err != nil {
		return nil, err
	}
	children := map[int][]int{}
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil {
			continue
		}
		if p, err := lookAt(pid); err == nil {
			children[p.parent] = append(children[p.parent], pid)
		}
	}
	return func(pid int) ([]int, error) { return children[pid], nil }, nil
}

// lookAt reads what the system tells of a process.
func lookAt(pid int) (process, error) {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return lookAtHidden(pid)
	}
	open, end := bytes.IndexByte(stat, '('), bytes.LastIndexByte(stat, ')') // a name can have anything in it
	fields := strings.Fields(string(stat[end+1:]))
	if open < 0 || end < open || len(fields) < 20 {
		return process{}, fmt.Errorf("/proc/%d/stat: %q", pid, stat)
	}
	number := func(i int) int {
		n, _ := strconv.Atoi(fields[i]) // the kernel wrote it
		return n
	}
	return process{
		pid: pid, parent: number(1), group: number(2), session: number(3),
		name: string(stat[open+1 : end]), start: fields[19], stopped: fields[0] == "T",
		ended: strings.Contains("ZX", fields[0]) && number(17) <= 1, // other threads can outlive the first
	}, nil
}

// lookAtHidden is for a process of another user where /proc hides those.
func lookAtHidden(pid int) (process, error) {
	group, err := unix.Getpgid(pid)
	if err != nil {
		return process{}, err
	}
	session, err := unix.Getsid(pid)
	return process{pid: pid, group: group, session: session}, err
}

// newest is the number that was given to a process last, 0 if it is not known.
func newest() int {
	load, _ := os.ReadFile("/proc/loadavg") // empty if there is none
	fields := strings.Fields(string(load))
	if len(fields) == 0 {
		return 0
	}
	pid, _ := strconv.Atoi(fields[len(fields)-1]) // the kernel wrote it
	return pid
}
