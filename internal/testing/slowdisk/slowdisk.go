// Package slowdisk delays the flushes of a running server, as a slow or stuck disk would. It attaches strace to the server,
// which requires Linux and the permission to trace it.
package slowdisk

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/lockctl/lockctl/internal/testing/child"
	"github.com/lockctl/lockctl/internal/testing/testserver"
)

// Stuck is a delay that outlasts any test.
const Stuck = time.Hour

const attachTimeout = 30 * time.Second

// A Disk is the slow disk of one process. It is safe for concurrent use.
type Disk struct {
	strace *child.Process
	trace  trace
}

// A trace collects the output of strace.
type trace struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (t *trace) Write(b []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.text.Write(b)
}

func (t *trace) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.text.String()
}

// Available returns a [testserver.NotInstalledError] unless Start can work on this machine.
func Available() error {
	if _, err := testserver.LookPath("strace"); err != nil {
		return err
	}
	scope, err := os.ReadFile("/proc/sys/kernel/yama/ptrace_scope")
	if err == nil && strings.TrimSpace(string(scope)) != "0" && os.Geteuid() != 0 {
		return testserver.NotInstalledError("strace cannot attach to a server: run as root, or set kernel.yama.ptrace_scope to 0")
	}
	return nil
}

// Start delays each fsync and fdatasync of a process until Stop is called. If there are files, it delays only their flushes.
func Start(pid int, delay time.Duration, files ...string) (_ *Disk, err error) {
	if err := Available(); err != nil {
		return nil, err
	}
	d := &Disk{}
	cmd := exec.Command("strace", "-f", "-e", "trace=fsync,fdatasync", "-e", "signal=none",
		"-e", fmt.Sprintf("inject=fsync,fdatasync:delay_enter=%dms", delay.Milliseconds()), "-p", strconv.Itoa(pid))
	for _, file := range files {
		cmd.Args = append(cmd.Args, "-P", file)
	}
	d.strace, err = child.Start(cmd, child.Options{Output: &d.trace, OwnGroup: true})
	if err != nil {
		return nil, err
	}
	for start := time.Now(); !strings.Contains(d.trace.String(), " attached"); time.Sleep(10 * time.Millisecond) {
		if !d.strace.Running() || time.Since(start) > attachTimeout {
			_ = d.Stop() // its output explains more
			return nil, fmt.Errorf("attach strace to process %d: %s", pid, d.trace.String())
		}
	}
	return d, nil
}

// Delayed returns how many flushes have been delayed, including those that still are.
func (d *Disk) Delayed() int { return strings.Count(d.trace.String(), "sync(") }

// Stop lets the delayed flushes proceed.
func (d *Disk) Stop() error { return d.strace.Stop(syscall.SIGTERM) }
