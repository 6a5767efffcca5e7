package permtest

import (
	"context"
	"errors"
	"iter"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/recipes"
)

func (e *env) holdAsAdmin() *recipes.Hold {
	return must(must(e.admin().Mutex(e.object(), nil)).Lock(e.ctx))
}

func (e *env) firstEntry() recipes.Entry {
	return must(e.admin().Inspect(e.ctx, e.object())).Entries[0]
}

// view also checks that no listing is incomplete without an error.
func view(e *env) {
	hold, mine := e.holdAsAdmin(), recipes.Filter{Prefix: e.object()}
	must(e.queue(e.admin()).Put(e.ctx, 1, nil))
	must(must(e.admin().Counter(e.object())).Add(e.ctx, 1))
	c := e.user()
	require.Len(e.t, must(c.Objects(e.ctx, mine)), 3)
	require.Len(e.t, must(c.Objects(e.ctx, recipes.Filter{Name: e.object()})), 3)
	require.Len(e.t, must(c.Objects(e.ctx, recipes.Filter{Prefix: e.object(), SummarizeAbove: 1})), 3)
	require.Len(e.t, must(c.Explain(e.ctx, e.object())).Lock.Entries, 1)
	require.Len(e.t, must(e.queue(c).List(e.ctx)), 1)
	must(c.Freezes(e.ctx))
	must(c.Acts(e.ctx))
	for _, err := range c.Follow(e.ctx, recipes.Position{}) {
		check(err)
		break
	}
	watchRelease(e, c.Watch(e.ctx, mine), hold)
}

// watchRelease releases a hold once a watch has reported it, and waits for the watch to report that too.
func watchRelease(e *env, watch iter.Seq2[recipes.Change, error], hold *recipes.Hold) {
	for change, err := range watch {
		check(err)
		switch {
		case change.Kind == recipes.WatchSynced:
			check(hold.Unlock(e.ctx))
		case change.Kind == recipes.WatchLost:
			check(change.Err)
		case change.Object.Gone():
			return
		}
	}
	check(errors.New("the watch did not report the release"))
}

func ask(e *env) {
	hold := e.holdAsAdmin()
	require.True(e.t, must(e.user().Probe(e.ctx, e.object(), e.firstEntry())))
	c := e.user()
	asking := e.start(func(ctx context.Context) error { return c.Ask(ctx, e.object(), "urgent") })
	select {
	case <-hold.Asked():
	case <-asking.done:
	}
	check(hold.Unlock(e.ctx))
	asking.wait()
}

func breakLock(e *env) {
	hold := e.holdAsAdmin()
	context.AfterFunc(hold.Context(), func() { _ = hold.Unlock(e.ctx) })
	check(e.user().Break(e.ctx, e.object(), e.firstEntry(), "stuck"))
	must(e.admin().AcquireDetached(e.ctx, e.object(), time.Hour, nil)) // its entry does not leave by itself
	check(e.user().BreakNow(e.ctx, e.object(), e.firstEntry(), "stuck"))
	require.Empty(e.t, must(e.admin().Inspect(e.ctx, e.object())).Entries)
}

func freeze(e *env) {
	e.freeze(e.user())
	must(e.user().Objects(e.ctx, recipes.Filter{Kinds: []recipes.Kind{recipes.KindLock}, Prefix: e.object()})) // as Freeze does later
	must(e.user().Unfreeze(e.ctx, e.object(), "done"))
}

func controlJobs(e *env) {
	running := e.startJob(e.admin())
	check(job.Pause(e.ctx, e.user(), e.object(), nil))
	must(job.Resume(e.ctx, e.user(), e.object()))
	audit(e)
	e.runNow(e.user()).wait()
	must(e.user().Probe(e.ctx, e.object(), e.firstEntry())) // as RunNow does if the run is late
	running.stop()
}

func editQueues(e *env) {
	id := must(e.queue(e.admin()).Put(e.ctx, 1, nil))
	check(must(e.queue(e.admin()).Take(e.ctx)).Return(e.ctx, 0))
	q := e.queue(e.user())
	check(q.Pause(e.ctx, nil))
	check(q.Resume(e.ctx))
	check(q.Revive(e.ctx, id))
	check(q.Remove(e.ctx, id))
	audit(e)
}

func acknowledge(e *env) {
	must(must(recipes.NewRegisterIn[int](e.user(), "ack", e.object())).CompareAndSwap(e.ctx, 0, 1)) // as the console does
	audit(e)
}

func audit(e *env) {
	check(e.user().NoteAct(e.ctx, recipes.Act{Do: recipes.ActReset, Kind: recipes.KindLock, Name: e.object()}))
}

func noteHoldTime(e *env) { check(e.user().NoteHoldTime(e.ctx, e.object(), time.Minute)) }
