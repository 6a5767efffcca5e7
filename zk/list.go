package zk

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/lockctl/lockctl/recipes/driver"
)

// readers bounds the requests in flight of one List or Watch.
const readers = 16

// List implements driver.Store.
func (s *store) List(ctx context.Context, scope driver.Scope) (entries []driver.Entry, err error) {
	err = untilAnswered(ctx, func() error {
		var z *zkSession
		err := s.promptly(ctx, func(ctx context.Context) (err error) {
			if z, err = s.ready(ctx, scope.Behind == ""); err != nil {
				return err
			}
			return z.awaitServer(ctx)
		})
		if err == nil {
			entries, err = s.list(ctx, z, scope)
		}
		return resumable(err)
	})
	return entries, err
}

// caughtUp returns a session whose server has caught up with the leader, which makes
// what is read from it linearizable.
func (s *store) caughtUp(ctx context.Context) (z *zkSession, err error) {
	err = s.promptly(ctx, func(ctx context.Context) error {
		z, err = s.ready(ctx, true)
		return err
	})
	return z, err
}

// ready waits for a session and, if sync is set, for its server to catch up.
func (s *store) ready(ctx context.Context, sync bool) (z *zkSession, err error) {
	err = untilAnswered(ctx, func() error {
		if z, err = s.zkSession(ctx, false); err == nil && sync {
			err = z.sync(ctx)
		}
		return resumable(err)
	})
	return z, err
}

// errNoAnswer says that no server answered within ConnectTimeout.
var errNoAnswer = errors.New("no response")

// promptly bounds a request. Without servers a connection keeps requests for as long as
// it takes; a caller without a deadline is better served with an error.
func (s *store) promptly(ctx context.Context, request func(ctx context.Context) error) error {
	bounded, cancel := context.WithTimeout(ctx, s.opts.Client.ConnectTimeout)
	defer cancel()
	err := request(bounded)
	if err != nil && ctx.Err() == nil && bounded.Err() != nil {
		err = fmt.Errorf("%w within %v: %w", errNoAnswer, s.opts.Client.ConnectTimeout, err)
	}
	return err
}

func (s *store) list(ctx context.Context, z *zkSession, scope driver.Scope) ([]driver.Entry, error) {
	queues, err := s.queues(ctx, z, scope)
	if err != nil {
		return nil, err
	}
	all := make([][]driver.Entry, len(queues))
	err = each(ctx, len(queues), func(ctx context.Context, i int) (err error) {
		dir, err := s.dir(queues[i])
		if err != nil {
			return err
		}
		r := newQueueReader(z, queues[i], dir)
		r.first, r.behind = scope.First, scope.Behind
		all[i], _, err = r.read(ctx)
		if scope.Prefix && errors.Is(err, driver.ErrDenied) {
			return nil // another application's; see the package's comment
		}
		return ignoreNoNode(err)
	})
	return slices.Concat(all...), err
}

// queues lists the queues in scope.
func (s *store) queues(ctx context.Context, z *zkSession, scope driver.Scope) ([]driver.Queue, error) {
	if !scope.Prefix {
		return []driver.Queue{{Space: scope.Space, Name: scope.Name, Raw: scope.Raw}}, nil
	}
	spaces := []string{scope.Space}
	if scope.Space == "" {
		list, err := z.children(ctx, s.space(""))
		if err != nil {
			return nil, ignoreNoNode(err)
		}
		spaces = list.names
	}
	all := make([][]driver.Queue, len(spaces))
	err := each(ctx, len(spaces), func(ctx context.Context, i int) error {
		list, err := z.children(ctx, s.space(spaces[i]))
		if scope.Space == "" && errors.Is(err, driver.ErrDenied) {
			return nil // another application's
		}
		all[i] = queuesOf(list.names, spaces[i], scope)
		return ignoreNoNode(err)
	})
	return slices.Concat(all...), err
}

// each calls f for 0 to n-1, some at a time, and returns the first error.
func each(ctx context.Context, n int, f func(ctx context.Context, i int) error) error {
	if n == 1 {
		return f(ctx, 0)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var wg sync.WaitGroup
	room := make(chan struct{}, readers)
	for i := range n {
		select {
		case room <- struct{}{}:
		case <-ctx.Done():
		}
		if ctx.Err() != nil {
			break
		}
		wg.Go(func() {
			defer func() { <-room }()
			if err := f(ctx, i); err != nil {
				cancel(err)
			}
		})
	}
	wg.Wait()
	return context.Cause(ctx)
}
