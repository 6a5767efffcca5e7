package recipes

import (
	"context"
	"time"

	"github.com/lockctl/lockctl/internal/batch"
	"github.com/lockctl/lockctl/internal/dispatch"
	"github.com/lockctl/lockctl/recipes/driver"
)

// An interceptedSession is like interceptedStore. Calls that block until something changes, such as Await, pass through.
type interceptedSession struct {
	storeSession
	i *interceptor
}

func (d *storeSession) intercept(i interceptor) {
	w := &interceptedSession{*d, &i}
	d.Session = w
	replace[batch.Session](&d.batcher, w)
	replace[driver.Claimer](&d.claimer, w)
	replace[driver.DetachableEnterer](&d.detachable, w)
	replace[dispatch.Dispatcher](&d.dispatcher, w)
	replace[driver.LeaseJoiner](&d.joiner, w)
	replace[batch.Recorder](&d.recorder, w)
	replace[driver.Surveyor](&d.surveyor, w)
	replace[driver.VariableSession](&d.variable, w)
	replace[driver.Verifier](&d.verifier, w)
}

func (w *interceptedSession) Joined(own driver.Entry) (driver.Entry, bool) {
	return w.joiner.Joined(own)
}
func (w *interceptedSession) OnLeaseLost(f func(driver.Entry)) { w.joiner.OnLeaseLost(f) }
func (w *interceptedSession) Batches(q driver.Queue) bool      { return w.batcher.Batches(q) }
func (w *interceptedSession) NoticeDelay() time.Duration       { return w.joiner.NoticeDelay() }
func (w *interceptedSession) Watches(own driver.Entry) bool    { return w.verifier.Watches(own) }

func (w *interceptedSession) WatchItems(queue string, interrupt <-chan struct{}) (func(context.Context, time.Duration) bool, func()) {
	return w.dispatcher.WatchItems(queue, interrupt)
}

func (w *interceptedSession) Renew(ctx context.Context) error {
	return w.i.in(laneDirect).do(ctx, "renew", "", func() error { return w.Session.Renew(ctx) })
}

func (w *interceptedSession) Enter(ctx context.Context, q driver.Queue, value []byte) (driver.Entry, *driver.Entry, error) {
	return send2(ctx, w.i.in(laneDirect), "enter", displayName(q), func() (driver.Entry, *driver.Entry, error) { return w.Session.Enter(ctx, q, value) })
}

func (w *interceptedSession) Ahead(ctx context.Context, own driver.Entry) (*driver.Entry, error) {
	return send(ctx, w.i, "ahead", displayName(own.Queue), func() (*driver.Entry, error) { return w.Session.Ahead(ctx, own) })
}

func (w *interceptedSession) Update(ctx context.Context, own driver.Entry, value []byte) (driver.Entry, error) {
	return send(ctx, w.i, "update", displayName(own.Queue), func() (driver.Entry, error) { return w.Session.Update(ctx, own, value) })
}

func (w *interceptedSession) Leave(ctx context.Context, own driver.Entry) error {
	return w.i.in(laneUpkeep).do(ctx, "leave", displayName(own.Queue), func() error { return w.Session.Leave(ctx, own) })
}

func (w *interceptedSession) Close(ctx context.Context) error {
	return w.i.in(laneDirect).do(ctx, "close", "", func() error { return w.Session.Close(ctx) })
}

func (w *interceptedSession) EnterDetachable(ctx context.Context, q driver.Queue, value []byte, mark string) (driver.Entry, *driver.Entry, error) {
	return send2(ctx, w.i.in(laneDirect), "enter", displayName(q), func() (driver.Entry, *driver.Entry, error) {
		return w.detachable.EnterDetachable(ctx, q, value, mark)
	})
}

func (w *interceptedSession) CountEmpty(ctx context.Context, queues []driver.Queue) (int, error) {
	return send(ctx, w.i, "list", "", func() (int, error) { return w.batcher.CountEmpty(ctx, queues) })
}

func (w *interceptedSession) EnterBatch(ctx context.Context, entries []driver.Entry) ([]batch.Entered, error) {
	return send(ctx, w.i.in(laneDirect), "enter", "", func() ([]batch.Entered, error) { return w.batcher.EnterBatch(ctx, entries) })
}

func (w *interceptedSession) LeaveBatch(ctx context.Context, own []driver.Entry) ([]error, error) {
	return send(ctx, w.i.in(laneUpkeep), "leave", "", func() ([]error, error) { return w.batcher.LeaveBatch(ctx, own) })
}

func (w *interceptedSession) EnterAndCheck(
	ctx context.Context, q driver.Queue, value []byte, registers []driver.Queue,
) (own driver.Entry, ahead *driver.Entry, empty []bool, err error) {
	err = w.i.in(laneDirect).do(ctx, "enter", displayName(q), func() (err error) {
		own, ahead, empty, err = w.recorder.EnterAndCheck(ctx, q, value, registers)
		return err
	})
	return own, ahead, empty, err
}

func (w *interceptedSession) CreateAndLeave(ctx context.Context, register driver.Queue, value []byte, own driver.Entry) error {
	return w.i.in(laneUpkeep).do(ctx, "leave", displayName(own.Queue), func() error { return w.recorder.CreateAndLeave(ctx, register, value, own) })
}

func (w *interceptedSession) Peek(ctx context.Context, seen driver.Entry) (driver.Entry, error) {
	return send(ctx, w.i, "list", displayName(seen.Queue), func() (driver.Entry, error) { return w.claimer.Peek(ctx, seen) })
}

func (w *interceptedSession) Claim(ctx context.Context, q driver.Queue, claim []byte, old driver.Entry, value []byte) (driver.Entry, driver.Entry, error) {
	return send2(ctx, w.i, "enter", displayName(q), func() (driver.Entry, driver.Entry, error) {
		return w.claimer.Claim(ctx, q, claim, old, value)
	})
}

func (w *interceptedSession) Complete(ctx context.Context, own, old driver.Entry) error {
	return w.i.in(laneUpkeep).do(ctx, "leave", displayName(own.Queue), func() error { return w.claimer.Complete(ctx, own, old) })
}

func (w *interceptedSession) TakeItems(ctx context.Context, request dispatch.Take) ([]dispatch.Taken, []bool, error) {
	i := w.i
	if len(request.Acks) > 0 {
		i = i.in(laneUpkeep)
	}
	return send2(ctx, i, "enter", request.Queue, func() ([]dispatch.Taken, []bool, error) {
		return w.dispatcher.TakeItems(ctx, request)
	})
}

func (w *interceptedSession) PeekItems(ctx context.Context, queue string) (dispatch.Outlook, error) {
	return send(ctx, w.i, "list", queue, func() (dispatch.Outlook, error) { return w.dispatcher.PeekItems(ctx, queue) })
}

func (w *interceptedSession) JoinLease(ctx context.Context, own driver.Entry) (driver.Entry, error) {
	return send(ctx, w.i, "acquire", displayName(own.Queue), func() (driver.Entry, error) { return w.joiner.JoinLease(ctx, own) })
}

func (w *interceptedSession) Deliver(ctx context.Context, session string, value []byte) error {
	return w.i.do(ctx, "enter", session, func() error { return w.joiner.Deliver(ctx, session, value) })
}

func (w *interceptedSession) EnterTagged(ctx context.Context, q driver.Queue, value []byte, tag uint32) (driver.Entry, []driver.Surveyed, error) {
	return send2(ctx, w.i.in(laneDirect), "enter", displayName(q), func() (driver.Entry, []driver.Surveyed, error) {
		return w.surveyor.EnterTagged(ctx, q, value, tag)
	})
}

func (w *interceptedSession) Survey(ctx context.Context, q driver.Queue) ([]driver.Surveyed, error) {
	return send(ctx, w.i, "list", displayName(q), func() ([]driver.Surveyed, error) { return w.surveyor.Survey(ctx, q) })
}

func (w *interceptedSession) WatchSurvey(ctx context.Context, q driver.Queue) ([]driver.Surveyed, func() error, error) {
	return send2(ctx, w.i, "list", displayName(q), func() ([]driver.Surveyed, func() error, error) { return w.surveyor.WatchSurvey(ctx, q) })
}

func (w *interceptedSession) Read(ctx context.Context, q driver.Queue, id string) (driver.Entry, error) {
	return send(ctx, w.i, "list", displayName(q), func() (driver.Entry, error) { return w.surveyor.Read(ctx, q, id) })
}

func (w *interceptedSession) RenewFor(ctx context.Context, ttl time.Duration) error {
	return w.i.in(laneDirect).do(ctx, "renew", "", func() error { return w.variable.RenewFor(ctx, ttl) })
}

func (w *interceptedSession) Verify(ctx context.Context, own []driver.Entry) ([]bool, error) {
	return send(ctx, w.i.in(laneDirect), "list", "", func() ([]bool, error) { return w.verifier.Verify(ctx, own) })
}
