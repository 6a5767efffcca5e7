package ui

import (
	"cmp"
	"slices"

	"github.com/a-h/templ"

	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/recipes"
)

const maxJobs = 500 // rows in the list of jobs

// jobsModel is the data of the list of jobs.
type jobsModel struct {
	Rows    []jobRow
	Total   int
	Counts  map[jobState]int // a job can count toward several states
	Single  bool
	AllJobs string         // the URL of the object list for jobs, which has no limit
	NotLive []live.Backend // backends whose jobs may be missing
	Leases  []live.Backend // backends that can't have jobs
}

// A jobRow is a job in the list of jobs.
type jobRow struct {
	*live.Snapshot
	Name   safeText
	Href   string
	Status jobStatus
	Job    job.State // zero if the status is jobUnknown
	freeze *recipes.Freeze
}

// rank orders the jobs with unacknowledged problems before the others, because an overdue job can look idle or running.
func (r jobRow) rank() int {
	if r.Flag != nil && !r.Flag.Acknowledged {
		return -1
	}
	return r.Status.rank()
}

// jobsPanel lists all jobs, starting with those that need attention.
func jobsPanel(f *fleet) templ.Component {
	jobs := f.Objects(func(o recipes.Object) bool { return o.Kind == recipes.KindJob })
	rows := make([]jobRow, len(jobs))
	for i, s := range jobs {
		freeze := f.Pages.jobFreeze(f.Backends, s)
		rows[i] = jobRow{Snapshot: s, Status: statusOf(s).withFreeze(freeze), freeze: freeze}
	}
	slices.SortStableFunc(rows, func(a, b jobRow) int { return a.rank() - b.rank() })
	m := jobsModel{
		Total: len(jobs), Counts: map[jobState]int{}, Single: f.Single(), NotLive: live.NotLive(f.Backends),
		AllJobs: f.Site.query(ListQuery{Kind: recipes.KindJob, Backend: f.Backend}),
		Leases:  f.LeaseBackends(),
	}
	for i, row := range rows {
		s := row.Snapshot
		m.Counts[row.Status.state]++
		for _, state := range row.Status.also {
			m.Counts[state]++
		}
		if i >= maxJobs {
			continue
		}
		row.Name, row.Href = newText(s.Object.Name), f.Site.Object(s.Backend.Name, s.Object)
		if row.Status.state != jobUnknown {
			row.Job, _ = job.StateOf(s.Object) // statusOf has decoded the same state
			row.Job.Frozen = cmp.Or(row.freeze, row.Job.Frozen)
		}
		m.Rows = append(m.Rows, row)
	}
	return jobList(m)
}
