//go:build unix

package supervise

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// A process is an entry in the system's process table.
type process struct {
	pid, parent, group, session int

	name    string
	start   string // start time in the system's own unit; "" if unknown
	stopped bool
	zombie  bool

	forwarded  bool // a nested lockctl among its ancestors forwards signals to it
	unkillable bool // this process is not permitted to signal it
	relay      bool // it can relay signals to an unkillable process, as sudo does
}

// A processTree tracks the command and its descendants: all descendants of this process, except those that predate the
// command, and their descendants. Those in other sessions are members only if all is set or their session is adopted.
type processTree struct {
	all     bool           // include processes in other sessions
	session int            // this process's session
	name    string         // this process's name, which identifies a nested lockctl
	marker  string         // a variable in the command's environment; see runVariable
	foreign map[int]string // start times of excluded processes, by PID
	relays  map[int]string // start times of the relays seen so far, by PID
	owned   []process      // the command and all of its descendants as of the last refresh, parents first
	members []process      // the subset of owned that counts as part of the command
	groups  map[int]*group // the members' groups, and earlier groups that may contain orphans

	sessions map[int]bool // the other sessions as of the last refresh: true for the command's, and false for excluded ones
	attached map[int]bool // see noteAttached
	adopted  map[int]bool // other sessions whose processes are members
	isInit   bool         // this process also inherits unrelated orphans, such as those of "docker exec"
}

// A group is a process group in the tree. Each flag is set only if it is set for all members.
type group struct {
	forwarded bool
	stopped   bool
}

// newProcessTree returns a tree that excludes the current descendants. Call it before starting the command.
func newProcessTree(all bool, marker string) *processTree {
	t := &processTree{all: all, marker: marker, foreign: map[int]string{}, relays: map[int]string{}, groups: map[int]*group{}}
	t.sessions, t.isInit = map[int]bool{}, os.Getpid() == 1 && !all
	t.session, _ = unix.Getsid(0)       // can't fail
	self, _ := readProcess(os.Getpid()) // without a process table, the name is not used
	t.name = self.name
	if inheritsOrphans {
		before, _, _ := descendants() // likewise
		for _, p := range before {
			t.foreign[p.pid], t.sessions[p.session] = p.start, false
		}
	}
	return t
}

// exclude removes a child of this process from the tree.
func (t *processTree) exclude(pid int) {
	p, _ := readProcess(pid) // without a process table, the start time is not used
	t.foreign[pid] = p.start
}

// refresh updates members and groups from the process table.
func (t *processTree) refresh() {
	living, ended, err := descendants()
	t.members = t.selectMembers(living)
	// A scan can miss the children of a process that has just exited. Before concluding that nothing is left, repeat
	// the scan until it finds no new exits.
	for known := []int{}; err == nil && len(t.members) == 0 && !isSubset(ended, known); {
		known = ended
		living, ended, err = descendants()
		t.members = t.selectMembers(living)
	}
	before := t.groups
	t.groups = map[int]*group{}
	for _, p := range t.members {
		g := t.groups[p.group]
		if g == nil {
			g = &group{forwarded: true, stopped: true}
			t.groups[p.group] = g
		}
		g.forwarded = g.forwarded && p.forwarded
		g.stopped = g.stopped && p.stopped
	}
	if err != nil || !inheritsOrphans { // orphans can then be tracked only by their groups
		for id, g := range before {
			if t.groups[id] == nil && groupExists(id) {
				t.groups[id] = g
			}
		}
	}
}

// anyAlive reports whether any process remains after the command has exited.
func (t *processTree) anyAlive() bool {
	if inheritsOrphans {
		t.refresh()
	} else {
		maps.DeleteFunc(t.groups, func(id int, _ *group) bool { return !groupExists(id) })
	}
	return len(t.groups) > 0
}

// parentsFirst returns groups in the order in which to signal them. A script whose child dies before the script is
// signaled would continue with its next line.
func (t *processTree) parentsFirst(groups []int) []int {
	first := map[int]int{}
	for i, p := range slices.Backward(t.members) {
		first[p.group] = i
	}
	return slices.SortedFunc(slices.Values(groups), func(a, b int) int { return first[a] - first[b] })
}

// groupExists reports whether a process group has any members. Its ID cannot be reused while it does.
func groupExists(group int) bool { return !errors.Is(syscall.Kill(-group, 0), syscall.ESRCH) }

func isSubset(some, all []int) bool {
	return !slices.ContainsFunc(some, func(pid int) bool { return !slices.Contains(all, pid) })
}

// selectMembers returns those descendants of this process that belong to the tree.
func (t *processTree) selectMembers(living []process) []process {
	foreign, forwarded, sessions := map[int]bool{}, map[int]bool{}, map[int]bool{}
	t.owned = nil
	for _, p := range living {
		start, before := t.foreign[p.pid]
		owned, known := t.sessions[p.session]
		orphan := p.parent == os.Getpid() && p.session != t.session
		switch {
		case foreign[p.parent] || before && start == p.start || p.group == unix.Getpgrp() || orphan && known && !owned:
			foreign[p.pid] = true
			if !owned {
				sessions[p.session] = false
			}
		case orphan && !known && t.isInit && !hasVariable(p.pid, t.marker):
			// Its session stays unknown, because a process has no environment while it executes a program.
			foreign[p.pid] = true
		default:
			p.forwarded = forwarded[p.parent]
			forwarded[p.pid] = p.forwarded || p.name == t.name
			t.owned, sessions[p.session] = append(t.owned, p), true
		}
	}
	t.sessions = sessions
	t.markUnkillable(t.owned)
	return slices.DeleteFunc(slices.Clone(t.owned), func(p process) bool { return !t.all && p.session != t.session && !t.adopted[p.session] })
}

// noteAttached records the other sessions whose processes still descend from one in this session. A daemon has no such parent.
func (t *processTree) noteAttached() {
	t.refresh()
	linked := map[int]bool{}
	for _, p := range t.owned {
		linked[p.pid] = p.session == t.session || linked[p.parent]
		if linked[p.pid] && p.session != t.session {
			if t.attached == nil {
				t.attached = map[int]bool{}
			}
			t.attached[p.session] = true
		}
	}
}

// roots returns the processes from which the watcher finds all others, as PID:START. They are the group leaders, and
// the children of this process, which would be unreachable after its death. START is "ended" if a group has outlived its leader.
func (t *processTree) roots() []string {
	var roots []string
	hasLeader := map[int]bool{}
	for _, p := range t.owned {
		hasLeader[p.group] = hasLeader[p.group] || p.pid == p.group
		if p.parent == os.Getpid() || p.pid == p.group {
			roots = append(roots, fmt.Sprintf("%d:%s", p.pid, p.start))
		}
	}
	for _, id := range slices.Sorted(maps.Keys(t.groups)) {
		if hasLeader[id] {
			continue
		}
		start := "ended"
		if p, err := readProcess(id); err == nil { // the leader has not been reaped yet
			start = p.start
		}
		roots = append(roots, fmt.Sprintf("%d:%s", id, start))
	}
	return roots
}

// describeProcesses lists processes for a message. It returns "" if there are none.
func describeProcesses(processes []process) string {
	const maxListed = 3
	var names []string
	for i, p := range processes {
		if i == maxListed {
			names = append(names, fmt.Sprintf("%d more", len(processes)-maxListed))
			break
		}
		names = append(names, fmt.Sprintf("%s (%d)", p.name, p.pid))
	}
	return strings.Join(names, ", ")
}
