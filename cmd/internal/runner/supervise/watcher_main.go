//go:build unix

package supervise

import (
	"bufio"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// watcherName is the program name of a watcher process. It does not contain "lockctl", so that a pattern that is meant
// to kill lockctl spares the watcher.
const watcherName = "lock-watchdog1"

// The watcher starts here instead of in main, because each command pays for it, and initializing the drivers takes several times as long.
func init() {
	if len(os.Args) == 4 && os.Args[0] == watcherName {
		supervisor, _ := strconv.Atoi(os.Args[1]) // startWatcher passes valid numbers
		group, _ := strconv.Atoi(os.Args[2])
		watcherMain(supervisor, group, os.Args[3])
		os.Exit(0)
	}
}

// duePrefix starts the line that tells a watcher when to act, by systemClock. Any other line lists the roots of the process tree;
// see processTree.roots.
const duePrefix = "@"

// awaitSupervisor returns the latest roots once the supervisor has died, or has not postponed the watcher's time to act.
func awaitSupervisor(supervisor int) (roots string) {
	lines := make(chan string)
	go func() {
		defer close(lines)
		for input := bufio.NewScanner(os.Stdin); input.Scan(); {
			lines <- input.Text()
		}
	}()
	var overdue <-chan time.Time
	for open := true; open; {
		var line string
		select {
		case line, open = <-lines:
		case <-overdue:
			return roots
		}
		if text, isDue := strings.CutPrefix(line, duePrefix); isDue {
			overdue = nil
			if due, err := time.ParseDuration(text); err == nil {
				overdue = time.After(max(due-systemClock(), catchUpTime))
			}
		} else if open {
			roots = line
		}
	}
	// EOF arrives before the supervisor has fully exited. At that point, the kernel sends SIGHUP and SIGCONT to stopped
	// groups, whose leaders would die before their children are found.
	for os.Getppid() == supervisor {
		time.Sleep(time.Millisecond)
	}
	return roots
}

// catchUpTime lets a watcher that was itself paused read the later lines before it acts on an old one.
const catchUpTime = 20 * time.Millisecond

// watcherMain kills the command's processes once the supervisor no longer can. marker is a variable in the command's environment.
func watcherMain(supervisor, supervisorGroup int, marker string) {
	reportBroadcasts()
	signal.Ignore(syscall.SIGHUP, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGUSR1, syscall.SIGUSR2, syscall.SIGTSTP)
	roots := awaitSupervisor(supervisor)
	h := &hunt{found: map[int]bool{}, groups: map[int]bool{}, spared: supervisorGroup}
	for root := range strings.FieldsSeq(roots) {
		number, start, _ := strings.Cut(root, ":")
		pid, _ := strconv.Atoi(number)
		if p, err := readProcess(pid); err != nil { // the group may have outlived its leader
			h.freeze(pid)
		} else if start == "" || start == p.start { // otherwise, the PID has been reused
			h.add(p)
		}
	}
	h.addRelatives("")
	h.addRelatives(marker) // finds the orphans that the supervisor had not reported yet, but is slower
	for group := range h.groups {
		_ = syscall.Kill(-group, syscall.SIGKILL) // nothing else can be done about another user's processes
	}
}

// A hunt collects the processes to kill. It stops them as it finds them, so that they cannot fork.
type hunt struct {
	found, groups map[int]bool
	spared        int // a process group
}

func (h *hunt) add(p process) {
	h.found[p.pid] = true
	h.freeze(p.group)
}

func (h *hunt) freeze(group int) {
	if group > 1 && group != h.spared && !h.groups[group] {
		h.groups[group] = true
		_ = syscall.Kill(-group, syscall.SIGSTOP)
	}
}

// addRelatives adds the children and group members of the processes found so far, and those that have marker unless that is "".
func (h *hunt) addRelatives(marker string) {
	const maxRounds = 1000 // another user's processes can keep forking
	for round, more := 0, true; more && round < maxRounds; round++ {
		more = false
		table, _ := allProcesses() // without a process table, only the reported groups are killed
		for _, p := range table {
			if !h.found[p.pid] && (h.found[p.parent] || h.groups[p.group] || marker != "" && hasVariable(p.pid, marker)) {
				h.add(p)
				more = true
			}
		}
	}
}
