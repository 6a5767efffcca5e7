//go:build linux

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/cluster"

	"github.com/lockctl/lockctl/chaos/internal/history"
	"github.com/lockctl/lockctl/chaos/internal/worker"
)

// stopTimeout is how long a worker may take to release everything and exit.
const stopTimeout = 45 * time.Second

// A workerPool manages a run's workers, which are clients of the cluster. It is safe for concurrent use once all workers
// have been added.
type workerPool struct {
	cluster cluster.Cluster
	log     *recorder

	mu      sync.Mutex
	workers []*workerProcess
}

// A workerProcess is a worker's configuration and its most recent process.
type workerProcess struct {
	index      int // among the cluster's clients
	config     worker.Config
	generation int // how many times the worker has been started
	proc       string
	client     cluster.Client
	killed     *atomic.Bool
	exited     chan struct{}
	alive      bool
	pausedAt   time.Duration // 0 if the process is not paused
}

func newWorkerPool(c cluster.Cluster, log *recorder) *workerPool {
	return &workerPool{cluster: c, log: log}
}

// add adds a worker that runs as the given client of the cluster, and returns its index in the pool.
func (p *workerPool) add(client int, config worker.Config) int {
	config.URL = p.cluster.URL(client)
	config.LeaseURL = config.URL
	if config.Mutant == splitLeases {
		config.LeaseURL = otherNamespace(config.URL)
	}
	p.workers = append(p.workers, &workerProcess{index: client, config: config})
	return len(p.workers) - 1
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
	w.proc = fmt.Sprintf("%s.%d", workerName(w.index), w.generation)
	config := w.config
	config.Proc = w.proc
	config.Seed += uint64(w.index*1000 + w.generation)
	text, err := json.Marshal(config)
	if err != nil {
		return err
	}
	client, err := p.cluster.StartClient(w.index, workerCommand, string(text))
	if err != nil {
		return err
	}
	killed, exited := new(atomic.Bool), make(chan struct{})
	go func() {
		defer close(exited)
		if err := client.Wait(); err != nil && !killed.Load() {
			p.log.violation("worker", "%s exited unexpectedly: %v", config.Proc, err)
		}
	}()
	w.client, w.killed, w.exited, w.alive, w.pausedAt = client, killed, exited, true, 0
	return nil
}

// terminate sends sig to worker i and waits for it to exit. After SIGTERM, a worker must shut down cleanly.
func (p *workerPool) terminate(i int, sig syscall.Signal) error {
	p.mu.Lock()
	w := p.workers[i]
	if !w.alive {
		p.mu.Unlock()
		return nil
	}
	w.alive = false
	if sig == syscall.SIGKILL {
		w.killed.Store(true)
		p.log.Add(history.Event{Proc: w.proc, Type: history.Killed})
	}
	p.recordPause(w)
	client, exited := w.client, w.exited
	p.mu.Unlock()
	err := client.Stop(sig)
	<-exited
	return err
}

// pause suspends worker i.
func (p *workerPool) pause(i int) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	w := p.workers[i]
	if !w.alive || w.pausedAt != 0 {
		return nil
	}
	w.pausedAt = history.Now()
	return w.client.Pause()
}

// resume resumes worker i if it is paused.
func (p *workerPool) resume(i int) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	w := p.workers[i]
	if !w.alive || w.pausedAt == 0 {
		return nil
	}
	err := w.client.Resume()
	p.recordPause(w)
	return err
}

// client returns worker i's most recent process.
func (p *workerPool) client(i int) cluster.Client {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.workers[i].client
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
		_, _ = io.WriteString(w.client, command+"\n") // fails only if the worker has just exited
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

// loops returns either the steady or the other loops of all running workers. It omits those that record no grants.
func (p *workerPool) loops(steady bool) []loopKey {
	var keys []loopKey
	for i, w := range p.workers {
		proc := p.proc(i)
		for _, l := range w.config.Loops {
			for n := range max(1, l.Times) {
				if proc != "" && l.Steady == steady && l.RecordsGrants() {
					keys = append(keys, loopKey{proc, worker.LoopName(l, n)})
				}
			}
		}
	}
	return keys
}

// stop shuts all workers down cleanly and waits for them to exit.
func (p *workerPool) stop(ctx context.Context) error {
	for i := range p.workers {
		_ = p.resume(i)
		p.send(i, "stop")
	}
	return p.awaitExit(ctx, stopTimeout)
}

// awaitExit waits for all workers to exit, and sends SIGQUIT to any that exceed the limit. If ctx ends, it kills them.
func (p *workerPool) awaitExit(ctx context.Context, limit time.Duration) error {
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	var err error
	for i, w := range p.workers {
		if !w.alive {
			continue
		}
		select {
		case <-w.exited:
		case <-limited.Done():
		}
		switch {
		case isClosed(w.exited):
			w.alive = false
		case ctx.Err() != nil:
			err = errors.Join(err, p.terminate(i, syscall.SIGKILL))
		default:
			err = errors.Join(err, fmt.Errorf("%s did not exit within %v", w.proc, limit))
			_ = p.terminate(i, syscall.SIGQUIT) // prints the goroutine stacks
		}
	}
	return err
}

// killAll kills the remaining workers.
func (p *workerPool) killAll() {
	for i := range p.workers {
		_ = p.terminate(i, syscall.SIGKILL) // it has exited either way
	}
}
