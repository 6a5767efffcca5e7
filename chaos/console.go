//go:build linux

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"time"
	"unicode/utf8"

	"github.com/lockctl/lockctl/chaos/internal/history"
	"github.com/lockctl/lockctl/internal/cli"
	"github.com/lockctl/lockctl/internal/freeport"
)

// serveConsole runs "lockctl console" with the space-separated arguments in text, and returns its exit code.
func serveConsole(text string) int {
	p := cli.FromOS()
	p.Args = append([]string{"console"}, strings.Fields(text)...)
	return cli.Main(context.Background(), p)
}

// A consoleProcess is a run's console, with a goroutine that keeps checking its responses.
type consoleProcess struct {
	url     string
	cmd     *exec.Cmd
	log     *recorder
	timeout time.Duration // the longest permitted time without a valid response
	stop    context.CancelFunc
	polling sync.WaitGroup
}

// startConsole starts the console as a child process, and polls it until close is called. program is this executable.
func startConsole(ctx context.Context, program, backend string, timeout time.Duration, log *recorder, stderr io.Writer) (*consoleProcess, error) {
	addr, err := freeport.Addr()
	if err != nil {
		return nil, err
	}
	c := &consoleProcess{url: "http://" + addr, log: log, timeout: timeout}
	c.cmd = exec.Command(program, consoleCommand, "--listen "+addr+" --backend "+backend)
	c.cmd.Stdout, c.cmd.Stderr = stderr, stderr
	c.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: true} // shield it from Ctrl-C
	if err := c.cmd.Start(); err != nil {
		return nil, err
	}
	ctx, c.stop = context.WithCancel(ctx)
	c.polling.Go(func() { c.poll(ctx) })
	return c, nil
}

// close stops polling and kills the console.
func (c *consoleProcess) close() {
	c.stop()
	c.polling.Wait()
	_ = c.cmd.Process.Kill() // if it has already exited, poll has noticed
	_ = c.cmd.Wait()
}

// poll calls checkPages once per second. It records a violation if there is no valid response within the timeout.
func (c *consoleProcess) poll(ctx context.Context) {
	const pause = time.Second
	for lastOK := history.Now(); ; {
		err := c.checkPages(ctx)
		now := history.Now()
		switch {
		case ctx.Err() != nil:
			return
		case err == nil:
			lastOK = now
		case now-c.log.stallFreeSince(lastOK) > c.timeout:
			c.log.violation("console", "the console gave no valid response for %v: %v", now-lastOK, err)
			return
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
		}
	}
}

// checkPages validates the API's object list, and fetches the pages of a few random objects.
func (c *consoleProcess) checkPages(ctx context.Context) error {
	list, err := c.get(ctx, "/api/objects")
	if err != nil {
		return err
	}
	var all struct {
		Objects []struct{ Backend, Kind, Name string }
	}
	switch {
	case !utf8.Valid(list):
		return errors.New("the object list is not valid UTF-8")
	case json.Unmarshal(list, &all) != nil:
		return errors.New("the object list is not valid JSON")
	case len(all.Objects) == 0:
		return errors.New("the object list is empty")
	}
	const pages, maxPageSize = 10, 2 << 20
	for range pages {
		o := all.Objects[rand.IntN(len(all.Objects))]
		query := url.Values{"backend": {o.Backend}, "kind": {o.Kind}, "name": {o.Name}}
		page, err := c.get(ctx, "/object?"+query.Encode())
		if err == nil && len(page) > maxPageSize {
			err = fmt.Errorf("the page for %s %q is too large (%d bytes)", o.Kind, o.Name, len(page))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (c *consoleProcess) get(ctx context.Context, path string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, c.url+path, nil)
	if err != nil {
		return nil, err
	}
	resp, err := http.DefaultClient.Do(request)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s: %s", path, resp.Status)
	}
	return io.ReadAll(resp.Body)
}

// peakRSS returns a process's peak resident memory in bytes, or 0 if the process has exited.
func peakRSS(pid int) int {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return 0
	}
	kilobytes := 0
	_, rest, _ := strings.Cut(string(status), "VmHWM:")
	_, _ = fmt.Sscan(rest, &kilobytes) // a zombie has no VmHWM line
	return kilobytes << 10
}

// A memoryUsage holds the peak memory of the console and of the largest worker, in bytes.
type memoryUsage struct{ console, worker int }

func (f memoryUsage) String() string {
	return fmt.Sprintf("console %d MB, worker %d MB", f.console>>20, f.worker>>20)
}

func (r *run) peakMemory() memoryUsage {
	f := memoryUsage{console: peakRSS(r.console.cmd.Process.Pid)}
	for _, w := range r.pool.workers {
		f.worker = max(f.worker, peakRSS(w.cmd.Process.Pid))
	}
	return f
}

// checkMemoryGrowth records a violation if peak memory has grown by more than normal fluctuation.
func (r *run) checkMemoryGrowth(before memoryUsage) {
	const slack = 100 << 20
	after := r.peakMemory()
	r.log.note("peak memory before faults: %v; after faults: %v", before, after)
	r.logf("peak memory before faults: %v; after faults: %v", before, after)
	if after.console > 2*before.console+slack || after.worker > 2*before.worker+slack {
		r.log.violation("memory", "peak memory grew too much (before faults: %v; after faults: %v)", before, after)
	}
}
