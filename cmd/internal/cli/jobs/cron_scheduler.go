package jobs

import (
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/runner"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
)

// cronRestartDelay is the delay before restarting a job that needs an operator, for example to grant a permission.
const cronRestartDelay = 30 * time.Second

// A cronScheduler keeps one jobWorker running for each job of a crontab. Only the goroutine of run modifies it.
type cronScheduler struct {
	*runner.Runner
	options cronOptions
	outages outageLog

	wanted          map[string]cronJob     // by name; nil during shutdown
	workers         map[string]*cronWorker // by name, including those that are finishing their last run
	exited          chan *cronWorker
	plans           chan cronPlan
	stopCoordinator func()
	watch           crontabWatch
	reloading       bool // the next plan completes a reload
}

// A cronWorker is a worker with the crontab line that it was started for.
type cronWorker struct {
	*jobWorker
	line cronJob
}

func newCronScheduler(r *runner.Runner, o cronOptions, file crontabRead) *cronScheduler {
	return &cronScheduler{
		Runner: r, options: o, wanted: map[string]cronJob{}, workers: map[string]*cronWorker{}, exited: make(chan *cronWorker),
		plans: make(chan cronPlan), stopCoordinator: func() {}, watch: crontabWatch{loaded: file},
	}
}

// run runs the jobs until a shutdown signal arrives, ctx is canceled, the output fails or another application has one of
// the jobs. It waits for all workers.
func (s *cronScheduler) run(ctx context.Context, jobs []cronJob, reloads <-chan os.Signal) (err error) {
	canceled := ctx.Done()
	ctx = context.WithoutCancel(ctx)
	poll := time.NewTicker(watchInterval)
	defer poll.Stop()
	s.coordinate(ctx, jobs)
	for s.wanted != nil || len(s.workers) > 0 {
		select {
		case <-reloads:
			s.reload(ctx, readCrontab(s.options.file))
		case <-poll.C:
			if file := readCrontab(s.options.file); s.watch.changed(file) {
				s.reload(ctx, file)
			}
		case plan := <-s.plans:
			if plan.err != nil && s.wanted != nil {
				err = plan.err
				s.signal(syscall.SIGTERM)
			}
			s.apply(ctx, plan.jobs)
		case sig := <-s.Signals:
			if !slices.Contains(reloadSignals, sig) {
				s.signal(sig)
			}
		case <-canceled:
			canceled = nil
			s.signal(syscall.SIGTERM)
		case w := <-s.exited:
			delete(s.workers, w.Name)
			if w.result != nil && s.wanted != nil { // lockctl's output has failed, which affects every job
				err = w.result
				s.signal(syscall.SIGTERM)
			}
			if j, ok := s.wanted[w.Name]; ok {
				s.start(ctx, j)
			}
		}
	}
	s.stopCoordinator()
	return err
}

// signal passes a signal to every worker.
func (s *cronScheduler) signal(sig os.Signal) {
	if !runner.IsCommandSignal(sig) {
		s.wanted = nil
	}
	for _, w := range s.workers {
		w.handleSignal(sig)
	}
}

func (s *cronScheduler) reload(ctx context.Context, file crontabRead) {
	if s.wanted == nil {
		return
	}
	s.watch.loaded = file
	jobs, err := loadCrontab(s.Env, &s.options, file)
	if err != nil {
		s.Env.Logf("%v; keeping the previous jobs", err)
		s.Env.NotifyStatus("the last reload failed; running the previous jobs")
		return
	}
	s.reloading = true
	s.coordinate(ctx, jobs)
}

// coordinate replaces the cronCoordinator with one for the given lines.
func (s *cronScheduler) coordinate(ctx context.Context, lines []cronJob) {
	s.stopCoordinator()
	c := &cronCoordinator{Runner: s.Runner, options: s.options, lines: lines, previous: s.wanted, outages: &s.outages, plans: s.plans}
	s.stopCoordinator = cmdutil.Go(ctx, c.run)
}

// reportChanges logs how the jobs differ from the previous ones.
func (s *cronScheduler) reportChanges(previous map[string]cronJob, jobs []cronJob) {
	for _, j := range jobs {
		if j.derivedName != j.options.Name && j.derivedName != previous[j.options.Name].derivedName {
			s.Env.Logf("%s:%d: this line continues job %q, which is named after an earlier command", s.options.file, j.Line, j.options.Name)
		}
	}
	s.warnAboutRenames(previous, jobs)
	for _, name := range slices.Sorted(maps.Keys(previous)) {
		if _, kept := s.wanted[name]; !kept {
			s.Env.Logf("job %q is no longer in the file", name)
		}
	}
	if s.reloading {
		s.reloading = false
		s.Env.Logf("reloaded %s (jobs: %d)", s.options.file, len(jobs))
	}
}

// warnAboutRenames warns if a reload has replaced a job with another that has the same schedule or command.
func (s *cronScheduler) warnAboutRenames(previous map[string]cronJob, jobs []cronJob) {
	for _, j := range jobs {
		if _, existed := previous[j.options.Name]; existed {
			continue
		}
		for name, old := range previous {
			if _, kept := s.wanted[name]; !kept && (old.Schedule == j.Schedule || old.Command == j.Command) {
				s.Env.Logf("%s:%d: warning: job %q is new; if it replaces %q, both run until every host has reloaded, and a pause does not carry over",
					s.options.file, j.Line, j.options.Name, name)
				break
			}
		}
	}
}

// apply replaces the set of jobs. A job keeps its lock or its place in the wait queue, unless its schedule or settings have
// changed. It then finishes its run and rejoins the queue behind the hosts that have not reloaded yet, so that the fleet
// switches to the new schedule only once.
func (s *cronScheduler) apply(ctx context.Context, jobs []cronJob) {
	if s.wanted == nil {
		return
	}
	previous, wanted := s.wanted, map[string]cronJob{}
	for _, j := range jobs {
		wanted[j.options.Name] = j
		if s.workers[j.options.Name] == nil {
			s.start(ctx, j)
		}
	}
	for name, w := range s.workers {
		if j, ok := wanted[name]; ok && j.schedule() == w.line.schedule() && slices.Equal(j.Settings, w.line.Settings) {
			w.command.Store(s.command(j))
		} else {
			w.cancel()
		}
	}
	s.wanted = wanted
	s.reportChanges(previous, jobs)
	s.Env.NotifyStatus(fmt.Sprintf("running %s (jobs: %d)", s.options.file, len(jobs)))
}

func (s *cronScheduler) command(j cronJob) *jobCommand {
	r := *s.Runner
	r.Name = j.options.Name
	return &jobCommand{&r, j.Input, func() (runner.Process, error) { return cronProcess(s.Env, j.Entry, func(string) {}) }}
}

// start starts a worker, which is sent to s.exited after it has been stopped.
func (s *cronScheduler) start(ctx context.Context, j cronJob) {
	ctx, cancel := context.WithCancel(ctx)
	worker, err := newJobWorker(s.command(j), j.options, cancel)
	if err != nil { // loadCrontab has validated the job, but a store may have stricter limits
		cancel()
		s.Env.Logf("%s:%d: %v", s.options.file, j.Line, err)
		return
	}
	w := &cronWorker{worker, j}
	w.outages = &s.outages
	s.workers[w.Name] = w
	go func() {
		for ctx.Err() == nil {
			if err := w.run(ctx); ctx.Err() == nil {
				s.Env.Logf("job %q stopped, and restarts in %v: %v", w.Name, cronRestartDelay, err)
				retry.Sleep(ctx, cronRestartDelay)
			}
		}
		s.exited <- w
	}()
}
