package worker

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/history"
	"github.com/lockctl/lockctl/recipes"
)

// idPeriod is how long all processes use the same IDs for new calls.
const idPeriod = 4 * time.Second

// withID returns a request for one of the named locks. All calls with one ID have the same locks and kind of client.
func (c *combined) withID(l *loop, client string, names []string) history.Event {
	return history.Event{IDs: names, ID: fmt.Sprintf("%s-%s%d-%d", c.Name, client, len(names), l.log.Now()/idPeriod)}
}

// sometimesNumbered adds a build number to some requests.
func (l *loop) sometimesNumbered(e history.Event) history.Event {
	if l.oneIn(4) {
		e.Build = l.nextBuild()
	}
	return e
}

func (c *combined) anonymousRequest(l *loop) history.Event {
	return l.sometimesNumbered(history.Event{IDs: c.someLocks(l)})
}

func (c *combined) singleRequest(l *loop) history.Event {
	return l.sometimesNumbered(c.withID(l, "queue", []string{c.Name}))
}

func (c *combined) poolRequest(l *loop) history.Event {
	return l.sometimesNumbered(c.withID(l, "queue", c.members(l)))
}

func (c *combined) leaseRequest(l *loop) history.Event {
	if l.oneIn(3) {
		return history.Event{IDs: c.someLocks(l)}
	}
	return c.withID(l, "lease", c.someLocks(l))
}

// privateSuffix ends the IDs that only one call uses. They start with the name of its process.
const privateSuffix = "-private"

func isPrivate(id string) bool { return strings.HasSuffix(id, privateSuffix) }
func isShared(id string) bool  { return id != "" && !isPrivate(id) }

func (c *combined) privateRequest(l *loop) history.Event {
	return history.Event{IDs: []string{c.Name}, ID: fmt.Sprintf("%s-%d%s", l.config.Proc, l.ops.Add(1), privateSuffix)}
}

// evicting returns an action that sometimes cancels the private ID of a waiter before it runs next. A waiter with a shared ID
// could legitimately start over because of a twin.
func (c *combined) evicting(next action) action {
	return func(ctx context.Context, l *loop) {
		if l.oneIn(2) && !l.calm.Load() {
			if err := c.evict(ctx, l); err != nil {
				l.errorText(err)
			}
		}
		next(ctx, l)
	}
}

func (c *combined) evict(ctx context.Context, l *loop) error {
	ctx, cancel := context.WithTimeout(ctx, takeTimeout)
	defer cancel()
	lock, err := c.client.Inspect(ctx, c.Name)
	i := slices.IndexFunc(lock.Waiters(), func(e recipes.Entry) bool { return isPrivate(e.HoldID()) })
	if i < 0 {
		return err
	}
	request := history.Event{Type: history.Evicting, ID: lock.Waiters()[i].HoldID(), IDs: []string{c.Name}}
	l.log.Add(request)
	return l.cancelID(ctx, c.client, request)
}

// cancelID cancels the ID of a request, and records which entries remain.
func (l *loop) cancelID(ctx context.Context, client detacher, request history.Event) error {
	before, _ := l.entriesWithID(ctx, request)
	start := l.log.Now()
	l.log.Add(history.Event{T: start, Type: history.Canceling, ID: request.ID})
	released, evicted, err := client.CancelDetached(ctx, request.ID, request.IDs...)
	if err != nil {
		return err
	}
	l.log.Add(history.Event{Type: history.Canceled, ID: request.ID, Since: start, IDs: released, N: evicted})
	if after, ok := l.entriesWithID(ctx, request); ok {
		survivors := slices.DeleteFunc(before, func(entry string) bool { return !slices.Contains(after, entry) })
		l.log.Add(history.Event{Type: history.Remaining, ID: request.ID, Since: start, IDs: survivors, N: len(after)})
	}
	return nil
}

// entriesWithID identifies the holders and waiters that have the request's ID.
func (l *loop) entriesWithID(ctx context.Context, request history.Event) (entries []string, ok bool) {
	for _, name := range request.IDs {
		lock, err := l.client.Inspect(ctx, name)
		if err != nil {
			l.errorText(err)
			return nil, false
		}
		for _, e := range slices.Concat(lock.Holders(), lock.Waiters()) {
			if e.HoldID() == request.ID {
				entries = append(entries, fmt.Sprintf("%s:%s:%d", name, e.ID, e.Token))
			}
		}
	}
	return entries, true
}
