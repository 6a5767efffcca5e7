package jobtest

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/suite"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/job/internal/clock"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/recipetest"
)

// name is the name of every job in the suite. Each test has its own root.
const name = "jobs/1"

// startTime is the fake time at which each test starts. It is halfway between two ticks, which leaves room for 30
// seconds of clock skew.
var startTime = time.Date(2026, 3, 1, 12, 0, 30, 0, time.UTC)

// tick returns the nth tick of a job that runs every minute.
func tick(n int) time.Time {
	return startTime.Truncate(time.Minute).Add(time.Duration(n) * time.Minute)
}

type workFunc func(ctx context.Context, run *job.Run) error

// A fleet is a set of processes that run one job in fake time.
type fleet struct {
	t    *testing.T
	env  *suite.Env
	time *clock.Fake

	// twoHolders disables the check that runs never overlap. Set it before starting a process.
	twoHolders bool

	mu      sync.Mutex
	history []call
	running map[*process]context.Context
}

// A call records one call of the work function.
type call struct {
	by      string
	tick    time.Time
	attempt int
	missed  int
	token   uint64
}

func newFleet(t *testing.T, env *suite.Env) *fleet {
	return &fleet{t: t, env: env, time: clock.NewFake(startTime), running: map[*process]context.Context{}}
}

// A process is one member of a fleet.
type process struct {
	fleet  *fleet
	label  string
	client *recipes.Client
	job    *job.Job
	clock  *clock.FakeClock
	cancel context.CancelFunc
	done   chan struct{} // closed when Run has returned
	err    error         // the result of Run

	mu     sync.Mutex
	events []job.Event
}

// start starts a process with its own client.
func (f *fleet) start(label string, o job.Options, work workFunc) *process {
	f.t.Helper()
	return f.startWith(f.env.Client(f.t, recipetest.Options{Label: label}), label, 0, o, work)
}

// startWith starts a process with the given client and clock skew. The schedule defaults to every minute, and a nil
// work function returns immediately.
func (f *fleet) startWith(c *recipes.Client, label string, skew time.Duration, o job.Options, work workFunc) *process {
	f.t.Helper()
	p := &process{fleet: f, label: label, client: c, clock: f.time.Clock(skew), done: make(chan struct{})}
	if o.Every == 0 && o.Cron == "" {
		o.Every = time.Minute
	}
	o.Notify, o.Overrun = p.onEvent, p.onEvent
	var err error
	p.job, err = job.New(c, name, &o)
	require.NoError(f.t, err)
	ctx, cancel := context.WithCancel(context.Background())
	p.cancel = cancel
	go func() {
		defer close(p.done)
		p.err = p.job.Run(clock.With(ctx, p.clock), func(ctx context.Context, run *job.Run) error {
			f.enter(ctx, p, run)
			if work == nil {
				return nil
			}
			return work(ctx, run)
		})
	}()
	f.t.Cleanup(func() {
		p.cancel()
		f.advanceMinutes(24 * 60) // fire any timer that the process is waiting for
		p.stop()
	})
	return p
}

// enter records a call, and fails the test if another run is in progress with a live context.
func (f *fleet) enter(ctx context.Context, p *process, run *job.Run) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for other, ctx := range f.running {
		if ctx.Err() == nil && !f.twoHolders {
			f.t.Errorf("%s started a run while %s was still running", p.label, other.label)
		}
	}
	f.running[p] = ctx
	if owner := run.Owner(); owner.Label != p.label || run.Name() != name || !run.Deadline().After(time.Now()) {
		f.t.Errorf("%s: unexpected run: name %q, owner %v, deadline %v", p.label, run.Name(), owner, run.Deadline())
	}
	f.history = append(f.history, call{p.label, run.Tick, run.Attempt, run.Missed, run.Token})
}

func (f *fleet) leave(p *process) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.running, p)
}

// calls returns the calls of the work function so far.
func (f *fleet) calls() []call {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.history)
}

// waitRuns waits until the work function has been called exactly n times and all outcomes are recorded.
func (f *fleet) waitRuns(n int) {
	f.t.Helper()
	testwait.Eventually(f.t, fmt.Sprintf("%d runs", n), func() bool {
		f.mu.Lock()
		defer f.mu.Unlock()
		return len(f.history) >= n && len(f.running) == 0
	})
	require.Len(f.t, f.calls(), n)
}

// expect waits for the given runs and checks them. Each has the form "LABEL TICK [attempt N] [missed N]".
func (f *fleet) expect(want ...string) {
	f.t.Helper()
	f.waitRuns(len(want))
	var got []string
	for _, s := range f.calls() {
		text := fmt.Sprintf("%s %d", s.by, int(s.tick.Sub(tick(0))/time.Minute))
		if s.attempt != 1 {
			text += fmt.Sprintf(" attempt %d", s.attempt)
		}
		if s.missed != 0 {
			text += fmt.Sprintf(" missed %d", s.missed)
		}
		got = append(got, text)
	}
	require.Equal(f.t, want, got)
}

// advanceMinutes advances the fake time by n minutes.
func (f *fleet) advanceMinutes(n float64) { f.time.Advance(time.Duration(n * float64(time.Minute))) }

// stop cancels Run and waits for it to return.
func (p *process) stop() {
	p.cancel()
	testwait.Await(p.fleet.t, p.done, "Run of "+p.label+" to return")
}

// onEvent records an event. A run counts as finished only once its outcome is recorded, because time that passes before
// then is added to the run's duration.
func (p *process) onEvent(e job.Event) {
	if e.Kind == job.Ended || e.Kind == job.Unrecorded {
		p.fleet.leave(p)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.events = append(p.events, e)
}

// waitEvents waits until the process has received at least n events of a kind, and returns them.
func (p *process) waitEvents(kind job.EventKind, n int) []job.Event {
	p.fleet.t.Helper()
	var found []job.Event
	testwait.Eventually(p.fleet.t, fmt.Sprintf("%d %v events on %s", n, kind, p.label), func() bool {
		p.mu.Lock()
		defer p.mu.Unlock()
		found = nil
		for _, e := range p.events {
			if e.Kind == kind {
				found = append(found, e)
			}
		}
		return len(found) >= n
	})
	return found
}

// lastEvent waits for an event of a kind, and returns the latest one.
func (p *process) lastEvent(kind job.EventKind) job.Event {
	p.fleet.t.Helper()
	events := p.waitEvents(kind, 1)
	return events[len(events)-1]
}

// waitHolding waits until the process has acquired the lock for the nth time and the job's schedule is stored.
func (p *process) waitHolding(n int) *process {
	p.fleet.t.Helper()
	p.waitEvents(job.Holding, n)
	testwait.Eventually(p.fleet.t, "the state to be recorded", func() bool { return p.state().Schedule != "" })
	return p
}

// waitQueued waits until the job's wait queue has n entries.
func (p *process) waitQueued(n int) *process {
	p.fleet.t.Helper()
	suite.WaitForEntries(p.fleet.t, p.client, name, n)
	return p
}

func (p *process) state() job.State {
	p.fleet.t.Helper()
	s, err := p.job.State(testwait.Context(p.fleet.t))
	require.NoError(p.fleet.t, err)
	return s
}

// expire makes the store expire the process's session before its TTL has passed. The process therefore learns of the
// loss only after another process can acquire the lock, so its run is exempt from the overlap check.
func (p *process) expire() {
	p.fleet.t.Helper()
	// The Started event precedes the call of the work function, which would undo the exemption.
	started := len(p.waitEvents(job.Started, 0))
	testwait.Eventually(p.fleet.t, p.label+" should have entered its run", func() bool {
		return len(slices.DeleteFunc(p.fleet.calls(), func(c call) bool { return c.by != p.label })) >= started
	})
	p.fleet.leave(p)
	p.fleet.env.Server.Expire(p.fleet.t, p.client.SessionID())
}
