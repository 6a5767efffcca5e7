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

// inheritsOrphans is whether processes whose parents have ended stay below this one.
const inheritsOrphans = false

// pipeAtomic is how much a pipe takes at once or not at all.
const pipeAtomic = 512

// descendants returns the processes below this one, parents before their children.
func descendants() (living []process, ended []int, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	table, err := exec.CommandContext(ctx, "/bin/ps", "-A",
		"-o", "pid=", "-o", "ppid=", "-o", "pgid=", "-o", "stat=", "-o", "ucomm=").Output()
	if err != nil {
		return nil, nil, err
	}
	children := map[int][]process{}
	for line := range strings.Lines(string(table)) {
		fields := strings.Fields(line)
		if len(fields) < 5 || fields[3][0] == 'Z' {
			continue
		}
		p := process{name: strings.Join(fields[4:], " "), stopped: fields[3][0] == 'T'}
		for i, number := range []*int{&p.pid, &p.parent, &p.group} {
			*number, _ = strconv.Atoi(fields[i]) // ps wrote it
		}
		children[p.parent] = append(children[p.parent], p)
	}
	living = children[os.Getpid()]
	for i := 0; i < len(living); i++ {
		living[i].session, _ = unix.Getsid(living[i].pid) // 0, which is no session, if it may not be known
		living = append(living, children[living[i].pid]...)
	}
	return living, nil, nil
}

// lookAt tells of this process and its children what is known without the table.
func lookAt(pid int) (process, error) {
	return process{pid: pid, name: filepath.Base(os.Args[0])}, nil
}

// newest is not known.
func newest() int { return 0 }
