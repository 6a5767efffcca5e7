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

// A process as the system's table of processes shows it.
type process struct {
	pid, parent, group, session int

	name    string
	start   string // when it began, in the system's own unit; "" if it is not known
	stopped bool
	ended   bool // but its parent has not waited for it

	forwarded  bool // another lockctl above it forwards signals to it
	unkillable bool // this process may not signal it
	relay      bool // it can hand on signals to one that is immune, as sudo does
}

// The processTree is the command and what it has started: the processes below this one that are in its
// session. What was there before the command, and what that starts, is not part of it.
type processTree struct {
	all     bool           // whatever the session
	session int            // of this process
	name    string         // of this process, by which another lockctl is known
	foreign map[int]string // processes that are not part of the work, and when they began
	relays  map[int]string // processes that have handed on signals to immune ones, and when they began
	members []process      // when last looked at; parents come first
	groups  map[int]*group // of the members, and those that outlived them
}

// A group is a process group of the work.
type group struct {
	forwarded bool // as all its members
	stopped   bool
}

// newProcessTree notes what there is before the command.
func newProcessTree(all bool) *processTree {
	w := &processTree{all: all, foreign: map[int]string{}, relays: map[int]string{}, groups: map[int]*group{}}
	w.session, _ = unix.Getsid(0)  // can't fail
	self, _ := lookAt(os.Getpid()) // without a table nothing is compared with it
	w.name = self.name
	if inheritsOrphans {
		before, _, _ := descendants() // nor with these
		for _, p := range before {
			w.foreign[p.pid] = p.start
		}
	}
	return w
}

// exclude takes a child of this process out of the work.
func (w *processTree) exclude(pid int) {
	p, _ := lookAt(pid) // without a table nothing is compared with it
	w.foreign[pid] = p.start
}

// look brings the members and groups up to date.
func (w *processTree) look() {
	living, ended, err := descendants()
	w.members = w.own(living)
	// What a process had started that ended just now may have been missed. When nothing seems to
	// be left, that must be sure.
	for known := []int{}; err == nil && len(w.members) == 0 && !subset(ended, known); {
		known = ended
		living, ended, err = descendants()
		w.members = w.own(living)
	}
	before := w.groups
	w.groups = map[int]*group{}
	for _, p := range w.members {
		g := w.groups[p.group]
		if g == nil {
			g = &group{forwarded: true, stopped: true}
			w.groups[p.group] = g
		}
		g.forwarded = g.forwarded && p.forwarded
		g.stopped = g.stopped && p.stopped
	}
	if err != nil || !inheritsOrphans { // orphans are then known by their groups only
		for id, g := range before {
			if w.groups[id] == nil && exists(id) {
				w.groups[id] = g
			}
		}
	}
}

// left reports whether anything is left of the work when the command has ended.
func (w *processTree) left() bool {
	if inheritsOrphans {
		w.look()
	} else {
		maps.DeleteFunc(w.groups, func(id int, _ *group) bool { return !exists(id) })
	}
	return len(w.groups) > 0
}

// parentsFirst is the order in which groups get a signal. A script that sees its child die before it is
// signalled itself goes on with its next line.
func (w *processTree) parentsFirst(groups []int) []int {
	first := map[int]int{}
	for i, p := range slices.Backward(w.members) {
		first[p.group] = i
	}
	return slices.SortedFunc(slices.Values(groups), func(a, b int) int { return first[a] - first[b] })
}

// exists reports whether a process group has processes. Its number can't be given to another as
// long as it has.
func exists(group int) bool { return !errors.Is(syscall.Kill(-group, 0), syscall.ESRCH) }

func subset(some, all []int) bool {
	return !slices.ContainsFunc(some, func(pid int) bool { return !slices.Contains(all, pid) })
}

// own returns which of the processes below this one are part of the work.
func (w *processTree) own(living []process) []process {
	foreign, forwarded := map[int]bool{}, map[int]bool{}
	var below []process
	for _, p := range living {
		start, before := w.foreign[p.pid]
		if foreign[p.parent] || before && start == p.start || p.group == unix.Getpgrp() {
			foreign[p.pid] = true
			continue
		}
		p.forwarded = forwarded[p.parent]
		forwarded[p.pid] = p.forwarded || p.name == w.name
		below = append(below, p)
	}
	w.markUnkillable(below)
	return slices.DeleteFunc(below, func(p process) bool { return !w.all && p.session != w.session })
}

// landmarks are the processes by which the watcher finds the work: children of this process,
// which nothing else leads to when it has died, and the leaders of groups.
func (w *processTree) landmarks() []string {
	var marks []string
	led := map[int]bool{}
	for _, p := range w.members {
		led[p.group] = led[p.group] || p.pid == p.group
		if p.parent == os.Getpid() || p.pid == p.group {
			marks = append(marks, fmt.Sprintf("%d:%s", p.pid, p.start))
		}
	}
	for _, id := range slices.Sorted(maps.Keys(w.groups)) {
		if led[id] {
			continue
		}
		start := "ended"
		if p, err := lookAt(id); err == nil { // it was not waited for
			start = p.start
		}
		marks = append(marks, fmt.Sprintf("%d:%s", id, start))
	}
	return marks
}

// names says which processes these are, "" for none.
func names(processes []process) string {
	const most = 3
	var names []string
	for i, p := range processes {
		if i == most {
			names = append(names, fmt.Sprintf("%d more", len(processes)-most))
			break
		}
		names = append(names, fmt.Sprintf("%s (%d)", p.name, p.pid))
	}
	return strings.Join(names, ", ")
}
