package ui

import (
	"slices"
	"strings"

	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/recipes"
)

// A jobState is a condition of a job. Its value is also used in CSS classes.
type jobState string

const (
	jobRunning  jobState = "running"
	jobFailed   jobState = "failed"
	jobNoRunner jobState = "no-runner"
	jobPaused   jobState = "paused"
	jobFrozen   jobState = "frozen"
	jobIdle     jobState = "idle"
	jobUnknown  jobState = "unknown" // the stored state is malformed, or has not been written yet
)

func (s jobState) label() string { return strings.ReplaceAll(string(s), "-", " ") }

// A jobStatus holds the conditions that apply to a job.
type jobStatus struct {
	state jobState   // the most important one
	also  []jobState // the others
}

func newJobStatus(s job.State) jobStatus {
	if s.Schedule == "" {
		return jobStatus{state: jobUnknown}
	}
	var all []jobState
	add := func(state jobState, applies bool) {
		if applies {
			all = append(all, state)
		}
	}
	last := lastEnded(s)
	add(jobRunning, s.Running || s.RunningManually())
	add(jobFailed, last != nil && last.Outcome != job.Completed)
	add(jobNoRunner, s.Holder == nil || s.Holder.Kind != recipes.KindJob && s.Waiting == 0)
	add(jobPaused, s.Pause != nil)
	add(jobFrozen, s.Frozen != nil)
	add(jobIdle, all == nil)
	return jobStatus{all[0], all[1:]}
}

// statusOf returns the status of a snapshot's job. It is cached, because the list of jobs sorts all jobs every second.
func statusOf(s *live.Snapshot) jobStatus {
	cached := &cacheOf(s).job
	if cached.Load() == nil {
		state, err := job.StateOf(s.Object)
		if err != nil {
			state = job.State{}
		}
		cached.Store(new(newJobStatus(state)))
	}
	return *cached.Load()
}

// withFreeze returns the status of the job if the freeze, which may be nil, covers it.
func (s jobStatus) withFreeze(freeze *recipes.Freeze) jobStatus {
	switch {
	case freeze == nil || s.state == jobUnknown || s.has(jobFrozen):
		return s
	case s.state == jobIdle:
		return jobStatus{state: jobFrozen}
	}
	return jobStatus{s.state, append(slices.Clip(s.also), jobFrozen)}
}

func (s jobStatus) has(state jobState) bool {
	return s.state == state || slices.Contains(s.also, state)
}

// rank orders jobs by how urgently they need attention.
func (s jobStatus) rank() int {
	urgent := []jobState{jobFailed, jobNoRunner, jobUnknown, jobPaused, jobFrozen}
	if i := slices.IndexFunc(urgent, s.has); i >= 0 {
		return i
	}
	return len(urgent) // running and idle jobs share a rank, so that rows don't move with every run
}
