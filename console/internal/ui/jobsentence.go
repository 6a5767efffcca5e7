package ui

import (
	"time"

	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/job"
)

// describeJob reports a job's current run, next tick and last run. A failure comes first.
func (m detailModel) describeJob() (s sentence) {
	j, last := m.job, lastEnded(m.job)
	if last != nil && last.failed() {
		s = s.text("The last run started ").ago(last.Started)
		if last.Outcome == job.Abandoned {
			s = s.text(" and was abandoned, because its process died or lost the lock. ")
		} else {
			s = s.text(" and %s. ", last.result())
		}
		if awaitsRetry(j) {
			s = s.text("A retry is pending. ")
		}
	}
	s = s.jobActivity(j).text(".")
	if j.Requested != nil {
		s = s.text(" ").person(j.Requested.By).text(" has requested a run, which has not started yet.")
	}
	if j.Pause != nil {
		s = s.text(" The job is ").suspension("paused", j.Pause.By, j.Pause.Until, j.Pause.Reason).text(".")
	}
	if j.Frozen != nil {
		s = s.text(" The job is ").suspension("frozen", j.Frozen.By, j.Frozen.Until, j.Frozen.Reason).text(".")
	}
	if next, _ := nextRun(j); !next.IsZero() {
		s = s.text(" The next tick is ").due(next).text(".")
	}
	switch {
	case last == nil || last.failed():
	case last.Manual == nil:
		s = s.text(" Last run: completed (scheduled ").ago(last.Tick).text(").")
	case j.Last != nil && j.Last.Outcome != job.Completed:
		s = s.text(" The last scheduled run did not complete, but a manual run completed ").ago(last.Ended).text(".")
	default:
		s = s.text(" Last run: completed (requested ").ago(last.Tick).text(").")
	}
	if j.Waiting > 0 {
		s = s.text(" %s on standby.", human.Plural(j.Waiting, "other process is", "other processes are"))
	}
	return s
}

// jobActivity appends what the job's process is doing.
func (s sentence) jobActivity(j job.State) sentence {
	switch {
	case j.Running:
		s = s.owner(*j.Holder).text(" has been running this job ").since(j.Current.Started)
		if j.Current.Attempt > 1 {
			s = s.text(" (attempt %d)", j.Current.Attempt)
		}
		return s
	case j.RunningManually():
		return s.owner(*j.Holder).text(" has been running this job on request ").since(j.Manual.Started)
	case j.Holder == nil:
		return s.text("No process is running this job, so no run can start")
	case len(s) > 0 || j.Pause != nil || j.Frozen != nil:
		return s.text("The job's lock is held by ").owner(*j.Holder)
	}
	return s.text("Idle. The job's lock is held by ").owner(*j.Holder)
}

// awaitsRetry reports whether the current tick has failed, and will be attempted again.
func awaitsRetry(j job.State) bool {
	return j.Current != nil && j.Current.Outcome != job.Running && j.Holder != nil
}

// nextRun returns the job's next tick, or else why it has none. A tick within a pause or a freeze is not overdue.
func nextRun(j job.State) (tick time.Time, none string) {
	covers := func(until time.Time) bool { return until.IsZero() || until.After(j.Next) }
	switch {
	case j.Next.IsZero():
		return tick, "never"
	case j.Pause != nil && covers(j.Pause.Until):
		return tick, "after the pause"
	case j.Frozen != nil && covers(j.Frozen.Until):
		return tick, "after the freeze"
	}
	return j.Next, ""
}
