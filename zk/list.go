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
	// List uses a side connection if a folder has more than maxSessionSpace children, or if more than maxSessionQueues
	// queues or maxSessionFolders folders are in scope. Below that, opening a connection costs more than it saves.
	maxSessionSpace   = 512
	maxSessionQueues  = 32
	maxSessionFolders = 64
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

// listOne is List for one queue.
func (s *store) listOne(ctx context.Context, scope driver.Scope) ([]driver.Entry, error) {
	dir, err := s.dir(driver.Queue{Space: scope.Space, Name: scope.Name, Raw: scope.Raw})
	if err != nil {
		return nil, err
	}
	if flat, _, err := s.listFlat(ctx, scope); len(flat) > 0 || err != nil {
		return flat, err
	}
	return s.listDir(ctx, scope, dir)
}

// listDir lists the queue of a scope at the given path. An empty queue takes one round trip.
func (s *store) listDir(ctx context.Context, scope driver.Scope, dir string) ([]driver.Entry, error) {
	q := driver.Queue{Space: scope.Space, Name: scope.Name, Raw: scope.Raw}
	r := newQueueReader(nil, q, dir)
	r.firstOnly, r.idsOnly = scope.First, scope.IDsOnly
	err := s.withConnectTimeout(ctx, func(ctx context.Context) error {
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
	switch {
	case !scope.Prefix:
		q := driver.Queue{Space: scope.Space, Name: scope.Name, Raw: scope.Raw}
		dir, err := s.dir(q)
		if err != nil {
			return nil, err
		}
		return s.readQueues(ctx, z, scope, []queueNode{{q, dir}})
	case scope.Space != "":
		return s.listSpaces(ctx, z, scope, []string{scope.Space})
	}
	spaces, err := z.children(ctx, s.spacePath(""))
	if err != nil {
		return nil, ignoreNoNode(err)
	}
	return s.listSpaces(ctx, z, scope, spaces.Names)
}

// listSpaces reads the queues in a prefix scope. The groups come last, because flat values move there.
func (s *store) listSpaces(ctx context.Context, z *zkSession, scope driver.Scope, spaces []string) ([]driver.Entry, error) {
	folders, err := s.spaceFolders(ctx, scope, spaces...)
	if err != nil {
		return nil, err
	}
	entries, err := s.listFolders(ctx, z, scope, folders)
	if err != nil {
		return nil, err
	}
	groups, err := s.groupFolders(ctx, z, scope, spaces...)
	if err != nil {
		return nil, err
	}
	grouped, err := s.listFolders(ctx, z, scope, groups)
	return withoutMoved(entries, grouped), err
}

// spaceFolders returns the folders of spaces, unless all queues in a prefix scope are in one group.
func (s *store) spaceFolders(ctx context.Context, scope driver.Scope, spaces ...string) (folders []folder, _ error) {
	if _, isGroup := s.folderOf(scope.Space, scope.Name); isGroup {
		if found, err := s.hasFlatNodes(ctx); !found || err != nil {
			return nil, err
		}
	}
	for _, space := range spaces {
		folders = append(folders, s.spaceFolder(space))
	}
	return folders, nil
}

// groupFolders returns the groups of spaces that can have queues in a prefix scope.
func (s *store) groupFolders(ctx context.Context, z *zkSession, scope driver.Scope, spaces ...string) (all []folder, _ error) {
	for _, space := range spaces {
		groups, err := s.findGroups(scope, space, func(node string) ([]string, error) {
			list, err := z.children(ctx, node)
			return list.Names, skipUnreadable(err, scope, space)
		})
		if err != nil {
			return nil, err
		}
		all = append(all, groups...)
	}
	return all, nil
}

// listFolders reads the queues in scope in the given folders.
func (s *store) listFolders(ctx context.Context, z *zkSession, scope driver.Scope, folders []folder) (_ []driver.Entry, err error) {
	var queues []queueNode
	large := folders
	if s.userConn != nil || len(folders) <= maxSessionFolders {
		if queues, large, err = s.findQueues(ctx, z, scope, folders, s.userConn == nil); err != nil {
			return nil, err
		}
	}
	if s.userConn == nil && (len(large) > 0 || len(queues) > maxSessionQueues) {
		if entries, rest, err := s.listInBulk(ctx, z, scope, large, queues); err == nil {
			more, err := s.readQueues(ctx, z, scope, rest)
			return append(entries, more...), err
		}
		// The session's connection may still work, and otherwise it reports the problem.
		if queues, _, err = s.findQueues(ctx, z, scope, folders, false); err != nil {
			return nil, err
		}
	}
	return s.readQueues(ctx, z, scope, queues)
}

// findQueues returns the queues in scope. If skipLarge is set, it returns the large folders instead of listing them.
func (s *store) findQueues(ctx context.Context, z *zkSession, scope driver.Scope, folders []folder, skipLarge bool) (queues []queueNode, large []folder, err error) {
	if scope.Space == driver.SpaceRecord && len(folders) > 0 {
		queues, err = s.listRecords(ctx, z, scope)
		return queues, nil, err
	}
	var mu sync.Mutex
	listFolder := func(ctx context.Context, f folder) error {
		if skipLarge {
			stat, err := z.stat(ctx, f.path)
			if err != nil || stat.NumChildren == 0 {
				return err
			}
			if stat.NumChildren > maxSessionSpace {
				mu.Lock()
				defer mu.Unlock()
				large = append(large, f)
				return nil
			}
		}
		list, err := z.children(ctx, f.path)
		mu.Lock()
		defer mu.Unlock()
		queues = append(queues, s.queuesIn(f, list.Names, scope)...)
		return err
	}
	err = parallel.For(ctx, len(folders), maxConcurrentReads, func(ctx context.Context, i int) error {
		return skipUnreadable(listFolder(ctx, folders[i]), scope, folders[i].space)
	})
	return queues, large, err
}

// skipUnreadable returns the error of listing a folder, unless the folder is missing or a scope of all spaces can do without it.
func skipUnreadable(err error, scope driver.Scope, space string) error {
	if errors.Is(err, driver.ErrDenied) && scope.Space == "" && mayOmit(scope, space) {
		return nil
	}
	return ignoreNoNode(err)
}

// readQueues reads queues on the session's connection, with one request for each queue and entry.
func (s *store) readQueues(ctx context.Context, z *zkSession, scope driver.Scope, queues []queueNode) ([]driver.Entry, error) {
	all := make([][]driver.Entry, len(queues))
	err := parallel.For(ctx, len(queues), maxConcurrentReads, func(ctx context.Context, i int) (err error) {
		r := newQueueReader(z, queues[i].Queue, queues[i].dir)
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
