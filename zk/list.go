package zk

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/lockctl/lockctl/internal/concurrency/parallel"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/zk/internal/wire"
)

const (
	// maxConcurrentReads limits the concurrency of each loop over nodes.
	maxConcurrentReads = 16
	// List uses a side connection if a space has more than maxSessionSpace children, or if more than maxSessionQueues
	// queues are in scope. Below that, opening a connection costs more than it saves.
	maxSessionSpace  = 512
	maxSessionQueues = 32
)

// List implements driver.Store.
func (s *store) List(ctx context.Context, scope driver.Scope) (entries []driver.Entry, err error) {
	err = retryUntilReply(ctx, func() error {
		if !scope.Prefix && scope.Behind == "" {
			entries, err = s.listOne(ctx, scope)
			return asInterrupted(err)
		}
		var z *zkSession
		err := s.withConnectTimeout(ctx, func(ctx context.Context) (err error) {
			if z, err = s.awaitSession(ctx, freshnessOf(scope)); err != nil {
				return err
			}
			return z.awaitServer(ctx)
		})
		if err == nil {
			entries, err = s.list(ctx, z, scope)
		}
		return asInterrupted(err)
	})
	return entries, err
}

// listOne is List for one queue. An empty queue takes one round trip.
func (s *store) listOne(ctx context.Context, scope driver.Scope) ([]driver.Entry, error) {
	q := driver.Queue{Space: scope.Space, Name: scope.Name, Raw: scope.Raw}
	dir, err := s.dir(q)
	if err != nil {
		return nil, err
	}
	r := newQueueReader(nil, q, dir)
	r.firstOnly, r.idsOnly = scope.First, scope.IDsOnly
	err = s.withConnectTimeout(ctx, func(ctx context.Context) error {
		return retryUntilReply(ctx, func() (err error) {
			r.zk, err = s.zkSession(ctx, false)
			if err == nil {
				_, r.listed, err = r.zk.readFresh(ctx, freshnessOf(scope), "", dir)
			}
			return asInterrupted(err)
		})
	})
	if err != nil || len(r.listed) == 0 {
		return nil, err
	}
	entries, _, err := r.read(ctx)
	return entries, ignoreNoNode(err)
}

// freshSession is awaitSession, limited to ConnectTimeout.
func (s *store) freshSession(ctx context.Context, f freshness) (z *zkSession, err error) {
	err = s.withConnectTimeout(ctx, func(ctx context.Context) error {
		z, err = s.awaitSession(ctx, f)
		return err
	})
	return z, err
}

// awaitSession waits for a session, and for its server to catch up.
func (s *store) awaitSession(ctx context.Context, f freshness) (z *zkSession, err error) {
	err = retryUntilReply(ctx, func() error {
		if z, err = s.zkSession(ctx, false); err == nil {
			err = z.catchUp(ctx, f)
		}
		return asInterrupted(err)
	})
	return z, err
}

// withConnectTimeout runs request with ConnectTimeout as its limit. During an outage, a connection queues requests
// indefinitely, and a caller without a deadline should get an error instead.
func (s *store) withConnectTimeout(ctx context.Context, request func(ctx context.Context) error) error {
	bounded, cancel := context.WithTimeout(ctx, s.opts.Client.ConnectTimeout)
	defer cancel()
	err := request(bounded)
	if err != nil && ctx.Err() == nil && bounded.Err() != nil {
		err = fmt.Errorf("%w within %v: %w", wire.ErrNoResponse, s.opts.Client.ConnectTimeout, err)
	}
	return err
}

func (s *store) list(ctx context.Context, z *zkSession, scope driver.Scope) ([]driver.Entry, error) {
	if !scope.Prefix {
		return s.readQueues(ctx, z, scope, []driver.Queue{{Space: scope.Space, Name: scope.Name, Raw: scope.Raw}})
	}
	spaces := []string{scope.Space}
	if scope.Space == "" {
		list, err := z.children(ctx, s.spacePath(""))
		if err != nil {
			return nil, ignoreNoNode(err)
		}
		spaces = list.Names
	}
	queues, large, err := s.listSpaces(ctx, z, scope, spaces, s.userConn == nil)
	if err != nil {
		return nil, err
	}
	if s.userConn == nil && (len(large) > 0 || len(queues) > maxSessionQueues) {
		if entries, rest, err := s.listInBulk(ctx, z, scope, large, queues); err == nil {
			more, err := s.readQueues(ctx, z, scope, rest)
			return append(entries, more...), err
		}
		// The session's connection may still work, and otherwise it reports the problem.
		if queues, _, err = s.listSpaces(ctx, z, scope, spaces, false); err != nil {
			return nil, err
		}
	}
	return s.readQueues(ctx, z, scope, queues)
}

// listSpaces returns the queues in scope. If skipLarge is set, it returns the names of large spaces instead of listing
// them.
func (s *store) listSpaces(ctx context.Context, z *zkSession, scope driver.Scope, spaces []string, skipLarge bool) (queues []driver.Queue, large []string, err error) {
	if scope.Space == driver.SpaceRecord {
		queues, err = s.listRecords(ctx, z, scope)
		return queues, nil, err
	}
	var mu sync.Mutex
	listSpace := func(ctx context.Context, space string) error {
		if skipLarge {
			stat, err := z.stat(ctx, s.spacePath(space))
			if err != nil || stat.NumChildren == 0 {
				return err
			}
			if stat.NumChildren > maxSessionSpace {
				mu.Lock()
				defer mu.Unlock()
				large = append(large, space)
				return nil
			}
		}
		list, err := z.children(ctx, s.spacePath(space))
		mu.Lock()
		defer mu.Unlock()
		queues = append(queues, queuesOf(list.Names, space, scope)...)
		return err
	}
	err = parallel.For(ctx, len(spaces), maxConcurrentReads, func(ctx context.Context, i int) error {
		err := listSpace(ctx, spaces[i])
		if errors.Is(err, driver.ErrDenied) && scope.Space == "" && mayOmit(scope, spaces[i]) {
			return nil
		}
		return ignoreNoNode(err)
	})
	return queues, large, err
}

// readQueues reads queues on the session's connection, with one request for each queue and entry.
func (s *store) readQueues(ctx context.Context, z *zkSession, scope driver.Scope, queues []driver.Queue) ([]driver.Entry, error) {
	all := make([][]driver.Entry, len(queues))
	err := parallel.For(ctx, len(queues), maxConcurrentReads, func(ctx context.Context, i int) (err error) {
		dir, err := s.dir(queues[i])
		if err != nil {
			return err
		}
		r := newQueueReader(z, queues[i], dir)
		r.firstOnly, r.behind, r.idsOnly, r.bulk = scope.First, scope.Behind, scope.IDsOnly && !scope.Prefix, scope.Prefix
		all[i], _, err = r.read(ctx)
		if errors.Is(err, driver.ErrDenied) && mayOmit(scope, queues[i].Space) {
			return nil
		}
		return ignoreNoNode(err)
	})
	return slices.Concat(all...), err
}

// mayOmit reports whether a scope can do without the unreadable nodes of a space. The empty space stands for the root.
func mayOmit(scope driver.Scope, space string) bool {
	return scope.Partial && space != "" && !slices.Contains(strings.Split(scope.Needs, ","), space)
}
