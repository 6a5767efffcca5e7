package permtest

import (
	"context"
	"errors"
	"slices"

	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
)

// A failure is the panic that ends a use at its first error.
type failure struct{ error }

func check(err error) {
	if err != nil {
		panic(failure{err})
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

// object returns a name that no other use or role shares.
func (e *env) object() string { return e.name + "/" + string(e.use) }

// user returns the client whose permissions are tested.
func (e *env) user() *recipes.Client {
	e.restrict()
	return e.tested.(*recipes.Client)
}

func (e *env) restrict() {
	if e.role.Restrict != nil {
		e.role.Restrict()
	}
}

func (e *env) admin() *recipes.Client { return e.helper.(*recipes.Client) }

// A task is a call that blocks.
type task struct {
	done   chan struct{}
	err    error
	cancel context.CancelFunc
}

// start runs call in the background, until the test ends at the latest.
func (e *env) start(call func(context.Context) error) *task {
	ctx, cancel := context.WithCancel(e.ctx)
	t := &task{done: make(chan struct{}), cancel: cancel}
	go func() {
		defer close(t.done)
		t.err = call(ctx)
	}()
	e.t.Cleanup(t.stop)
	return t
}

// wait returns once the call has succeeded.
func (t *task) wait() {
	<-t.done
	check(t.err)
}

func (t *task) stop() {
	t.cancel()
	<-t.done
}

// until waits for a condition, unless the task fails first.
func (e *env) until(t *task, what string, condition func() bool) {
	testwait.Eventually(e.t, what, func() bool {
		select {
		case <-t.done:
			check(t.err)
		default:
		}
		return condition()
	})
}

// untilListed waits until the use's object has at least n entries.
func (e *env) untilListed(t *task, kind recipes.Kind, n int) {
	e.until(t, "the entries", func() bool {
		objects := must(e.admin().Objects(e.ctx, recipes.Filter{Kinds: []recipes.Kind{kind}, Name: e.object()}))
		return len(objects) > 0 && len(objects[0].Entries) >= n
	})
}

// freeze stores a freeze of the use's object, without waiting for it to take effect.
func (e *env) freeze(c *recipes.Client) {
	freezing := e.start(func(ctx context.Context) error {
		_, err := c.Freeze(ctx, e.object(), nil)
		return err
	})
	e.until(freezing, "the freeze", func() bool {
		return slices.ContainsFunc(must(e.admin().Freezes(e.ctx)), func(f recipes.Freeze) bool { return f.Target == e.object() })
	})
	freezing.stop()
}

// throughFreeze makes acquire wait for a freeze to end. Its client must not have read the freezes yet, because it would
// trust that read for seconds.
func (e *env) throughFreeze(acquire func(context.Context, *recipes.Client) error) {
	e.freeze(e.admin())
	c := must(e.role.Dial(e.ctx, false, e.options)).(*recipes.Client)
	defer c.Close()
	e.restrict()
	waiter := e.start(func(ctx context.Context) error { return acquire(ctx, c) })
	e.untilListed(waiter, recipes.KindLock, 1)
	must(e.admin().Unfreeze(e.ctx, e.object(), ""))
	waiter.wait()
}

// cycle acquires and releases a lock.
func cycle(ctx context.Context, lock recipes.Locker[*recipes.Hold], err error) error {
	if err != nil {
		return err
	}
	hold, err := lock.Lock(ctx)
	if err != nil {
		return err
	}
	return errors.Join(hold.Publish(ctx, "value"), hold.Unlock(ctx))
}
