package job

import (
	"context"
	"encoding/json"
	"slices"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes"
)

// The intervals at which a waiting process compares its schedule with the holder's. It polls because a watch on the job
// would also deliver every tick to every process.
const (
	firstScheduleCheck = 200 * time.Millisecond
	maxScheduleCheck   = 10 * time.Second
)

// entryMetadata is what a process publishes in its entry in the job's wait queue. Older versions publish nothing.
type entryMetadata struct {
	Schedule string `json:"schedule"`
}

// publishedSchedule returns the schedule that an entry's process published, or "".
func publishedSchedule(e recipes.Entry) string {
	var m entryMetadata
	if e.Kind != recipes.KindJob || json.Unmarshal(e.Published, &m) != nil {
		return ""
	}
	return m.Schedule
}

// An activeSchedule is the schedule of the job's holder.
type activeSchedule struct {
	text   string
	holder recipes.Owner
}

// lock waits for the job's lock, and meanwhile reports whether the holder has another schedule.
func (r *runner) lock(ctx context.Context) (hold *recipes.Hold, err error) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	returned := false
	defer func() {
		cancel()
		wg.Wait()
		if !returned && hold != nil { // Options.Notify panicked
			_ = hold.Unlock(ctx) // the release continues in the background
		}
	}()
	// Lock runs on another goroutine, because Options.Notify must be called on this one.
	locked, observed := make(chan struct{}), make(chan activeSchedule)
	wg.Go(func() {
		defer close(locked)
		hold, err = r.mutex.Lock(ctx)
	})
	wg.Go(func() { r.observeSchedules(ctx, observed) })
	for {
		select {
		case active := <-observed:
			r.compareSchedule(ctx, active)
		case <-locked:
			returned = true
			return hold, err
		}
	}
}

// observeSchedules sends the holder's schedule to observed until ctx is done. It returns early once this process is in
// the wait queue and all processes there share its schedule, because no later process can overtake it. It ignores
// errors, which the wait for the lock reports.
func (j *Job) observeSchedules(ctx context.Context, observed chan<- activeSchedule) {
	differs := func(e recipes.Entry) bool { return !j.plan.schedule.equivalent(publishedSchedule(e)) }
	own := func(e recipes.Entry) bool { return e.Session == j.client.SessionID() }
	for backoff := (retry.Backoff{Initial: firstScheduleCheck, Max: maxScheduleCheck}); retry.Sleep(ctx, backoff.Next()) == nil; {
		lock, err := j.client.Inspect(ctx, j.name)
		if err != nil || len(lock.Holders()) == 0 {
			continue
		}
		holder := lock.Holders()[0]
		if text := j.scheduleOf(ctx, holder); text != "" {
			select {
			case observed <- activeSchedule{text, holder.Owner}:
			case <-ctx.Done():
			}
		}
		if slices.ContainsFunc(lock.Waiters(), own) && !slices.ContainsFunc(lock.Entries, differs) {
			return
		}
	}
}

// scheduleOf returns the schedule of the job's holder, or "" if it is unknown or the holder is an ordinary lock.
func (j *Job) scheduleOf(ctx context.Context, holder recipes.Entry) string {
	if text := publishedSchedule(holder); text != "" || holder.Kind != recipes.KindJob {
		return text
	}
	stored, err := j.state.Get(ctx) // an older version only stores its schedule
	if err != nil {
		return ""
	}
	return stored.Value.Schedule
}

// compareSchedule emits an event if the schedule in effect has changed since the last one. Initially, that is assumed
// to be this process's own.
func (r *runner) compareSchedule(ctx context.Context, active activeSchedule) {
	own := r.plan.schedule
	e := Event{Kind: ScheduleDiffers, Schedule: own.text, HolderSchedule: clip(active.text), Holder: active.holder}
	if own.equivalent(active.text) {
		e.Kind, active.text = ScheduleMatches, ""
	}
	if active.text == r.otherSchedule {
		return
	}
	r.otherSchedule = active.text
	r.emit(e)
	if t := r.client.Trace(); t != nil && t.ScheduleChanged != nil {
		t.ScheduleChanged(ctx, recipes.ScheduleInfo{
			Engine: r.client.Engine(), Name: r.name,
			Schedule: e.Schedule, HolderSchedule: e.HolderSchedule, Holder: e.Holder, Differs: e.Kind == ScheduleDiffers,
		})
	}
}
