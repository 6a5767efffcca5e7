//go:build linux

package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"sync"
	"syscall"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/history"
	"github.com/lockctl/lockctl/chaos/internal/worker"
)

// stopTimeout is how long a worker may take to release everything and exit.
const stopTimeout = 45 * time.Second

// A workerPool manages a run's workers, which are child processes of this program. Its methods are safe for concurrent
// use, as long as concurrent calls refer to different workers.
type workerPool struct {
	command []string // runs one worker
	configs []worker.Config
	log     *recorder
	stderr  io.Writer

	mu      sync.Mutex
	workers []*workerProcess
}

// A workerProcess is a worker's most recent process.
type workerProcess struct {
	generation int // how many times the worker has been started
	proc       string
	cmd        *exec.Cmd
	stdin      io.WriteCloser
	exited     chan struct{}
	alive      bool
	pausedAt   time.Duration // 0 if the process is not paused
}

func newWorkerPool(command []string, configs []worker.Config, log *recorder, stderr io.Writer) *workerPool {
	p := &workerPool{command: command, configs: configs, log: log, stderr: stderr}
	for range configs {
		p.workers = append(p.workers, &workerProcess{})
	}
	return p
}

// start starts worker i unless it is already running.
func (p *workerPool) start(i int) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	w := p.workers[i]
	if w.alive {
		return nil
	}
	w.generation++
	w.proc = fmt.Sprintf("w%d.%d", i+1, w.generation)
	config := p.configs[i]
	config.Proc = w.proc
	config.Seed += uint64(i*1000 + w.generation)
	text, err := json.Marshal(config)
	if err != nil {
		return err
	}
	cmd := exec.Command(p.command[0], append(p.command[1:len(p.command):len(p.command)], string(text))...)
	cmd.Stdout, cmd.Stderr = p.stderr, p.stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: true} // shield it from Ctrl-C
	if w.stdin, err = cmd.StdinPipe(); err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	exited := make(chan struct{})
	proc := w.proc
	go func() {
		defer close(exited)
		err := cmd.Wait()
		var exitErr *exec.ExitError
		if errors.As(err, &exitErr) && exitErr.Exited() { // not killed by a signal
			p.log.violation("worker", "%s exited unexpectedly: %v", proc, err)
		}
	}()
	w.cmd, w.exited, w.alive, w.pausedAt = cmd, exited, true, 0
	return nil
}

// kill kills worker i and waits for it to exit.
func (p *workerPool) kill(i int) {
	p.mu.Lock()
	w := p.workers[i]
	if !w.alive {
		p.mu.Unlock()
		return
	}
	w.alive = false
	p.log.Add(history.Event{Proc: w.proc, Type: history.Killed})
	p.recordPause(w)
	_ = w.cmd.Process.Kill() // if it has already exited, start's goroutine reports that
	p.mu.Unlock()
	<-w.exited
}

// pause suspends worker i with SIGSTOP.
func (p *workerPool) pause(i int) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	w := p.workers[i]
	if !w.alive || w.pausedAt != 0 {
		return nil
	}
	w.pausedAt = history.Now()
	return w.cmd.Process.Signal(syscall.SIGSTOP)
}

// resume resumes worker i if it is paused.
func (p *workerPool) resume(i int) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	w := p.workers[i]
	if !w.alive || w.pausedAt == 0 {
		return nil
	}
	err := w.cmd.Process.Signal(syscall.SIGCONT)
	p.recordPause(w)
	return err
}

// recordPause ends w's pause, if any, and adds it to the history. p.mu must be held.
func (p *workerPool) recordPause(w *workerProcess) {
	if w.pausedAt != 0 {
		p.log.Add(history.Event{Proc: w.proc, Type: history.Paused, Since: w.pausedAt})
		w.pausedAt = 0
	}
}

// send writes a command to worker i's standard input.
func (p *workerPool) send(i int, command string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if w := p.workers[i]; w.alive {
		_, _ = io.WriteString(w.stdin, command+"\n") // fails only if the worker has just exited
	}
}

// proc returns the name of worker i's current process, or "" if it is not running.
func (p *workerPool) proc(i int) string {
	p.mu.Lock()
	defer p.mu.Unlock()
	if w := p.workers[i]; w.alive {
		return w.proc
	}
	return ""
}

// loops returns the loops of all running workers.
func (p *workerPool) loops() []loopKey {
	var keys []loopKey
	for i, config := range p.configs {
		proc := p.proc(i)
		for _, l := range config.Loops {
			for n := range max(1, l.Times) {
				if proc != "" {
					keys = append(keys, loopKey{proc, worker.LoopName(l, n)})
				}
			}
		}
	}
	return keys
}

// stop shuts all workers down cleanly and waits for them to exit.
func (p *workerPool) stop() error {
	for i := range p.workers {
		_ = p.resume(i)
		p.send(i, "stop")
	}
	return p.awaitExit(stopTimeout)
}

// awaitExit waits for all workers to exit, and sends SIGQUIT to any that exceed the limit.
func (p *workerPool) awaitExit(limit time.Duration) error {
	var err error
	deadline := time.After(limit)
	for _, w := range p.workers {
		if !w.alive {
			continue
		}
		select {
		case <-w.exited:
		case <-deadline:
			err = errors.Join(err, fmt.Errorf("%s did not exit within %v", w.proc, limit))
			_ = w.cmd.Process.Signal(syscall.SIGQUIT) // prints the goroutine stacks
			<-w.exited
		}
		w.alive = false
	}
	return err
}

// killAll kills the remaining workers.
func (p *workerPool) killAll() {
	for i := range p.workers {
		p.kill(i)
	}
}
