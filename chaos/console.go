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

// serveConsole is the process of a run's console: "lockctl console" with these arguments.
func serveConsole(text string) int {
	p := cli.FromOS()
	p.Args = append([]string{"console"}, strings.Fields(text)...)
	return cli.Main(context.Background(), p)
}

// A site is the console of a run, and who reads in it all the time.
type site struct {
	url     string
	cmd     *exec.Cmd
	log     *recorder
	patient time.Duration // the longest for which it may give no right answer
	stop    context.CancelFunc
	reading sync.WaitGroup
}

// startConsole runs the console and reads in it until it is closed. The command is that of a worker
// for another child of this program.
func startConsole(ctx context.Context, program, backend string, patient time.Duration, log *recorder, stderr io.Writer) (*site, error) {
	addr, err := freeport.Addr()
	if err != nil {
		return nil, err
	}
	s := &site{url: "http://" + addr, log: log, patient: patient}
	s.cmd = exec.Command(program, consoleCommand, "--listen "+addr+" --backend "+backend)
	s.cmd.Stdout, s.cmd.Stderr = stderr, stderr
	s.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: true} // Ctrl-C is for the harness
	if err := s.cmd.Start(); err != nil {
		return nil, err
	}
	ctx, s.stop = context.WithCancel(ctx)
	s.reading.Go(func() { s.read(ctx) })
	return s, nil
}

// close ends the console.
func (s *site) close() {
	s.stop()
	s.reading.Wait()
	_ = s.cmd.Process.Kill() // it may have ended, which was noticed
	_ = s.cmd.Wait()
}

// read looks at the list of all objects and at the page of one of them, again and again. It records
// what is wrong when there was no right answer for too long.
func (s *site) read(ctx context.Context) {
	const pause = time.Second
	for good := history.Now(); ; {
		err := s.look(ctx)
		now := history.Now()
		switch {
		case ctx.Err() != nil:
			return
		case err == nil:
			good = now
		case now-s.log.calm(good) > s.patient:
			s.log.wrong("console", "the console gave no valid response for %v: %v", now-good, err)
			return
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
		}
	}
}

// look reads the list as a strict reader does, and some pages.
func (s *site) look(ctx context.Context) error {
	list, err := s.get(ctx, "/api/objects")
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
	const pages, most = 10, 2 << 20
	for range pages {
		o := all.Objects[rand.IntN(len(all.Objects))]
		query := url.Values{"backend": {o.Backend}, "kind": {o.Kind}, "name": {o.Name}}
		page, err := s.get(ctx, "/object?"+query.Encode())
		if err == nil && len(page) > most {
			err = fmt.Errorf("the page for %s %q is too large (%d bytes)", o.Kind, o.Name, len(page))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (s *site) get(ctx context.Context, path string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, s.patient)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, s.url+path, nil)
	if err != nil {
		return nil, err
	}
	answer, err := http.DefaultClient.Do(request)
	if err != nil {
		return nil, err
	}
	defer answer.Body.Close()
	if answer.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s: %s", path, answer.Status)
	}
	return io.ReadAll(answer.Body)
}

// memory is the most that a process has had in memory, in bytes; 0 if it is gone.
func memory(pid int) int {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return 0
	}
	kilobytes := 0
	_, rest, _ := strings.Cut(string(status), "VmHWM:")
	_, _ = fmt.Sscan(rest, &kilobytes) // a process that has ended has none
	return kilobytes << 10
}

// A footprint is the most memory that the console has had, and any worker.
type footprint struct{ console, worker int }

func (f footprint) String() string {
	return fmt.Sprintf("console %d MB, worker %d MB", f.console>>20, f.worker>>20)
}

func (r *run) footprint() footprint {
	f := footprint{console: memory(r.site.cmd.Process.Pid)}
	for _, h := range r.crew.workers {
		f.worker = max(f.worker, memory(h.cmd.Process.Pid))
	}
	return f
}

// compareMemory records memory that has grown by more than what comes and goes.
func (r *run) compareMemory(before footprint) {
	const spare = 100 << 20
	after := r.footprint()
	r.log.note("peak memory before faults: %v; after faults: %v", before, after)
	r.say("peak memory before faults: %v; after faults: %v", before, after)
	if after.console > 2*before.console+spare || after.worker > 2*before.worker+spare {
		r.log.wrong("memory", "peak memory grew too much (before faults: %v; after faults: %v)", before, after)
	}
}
