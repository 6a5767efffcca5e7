package zk

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	gozk "github.com/go-zookeeper/zk"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/lockctl/lockctl/internal/concurrency/inflight"
	"github.com/lockctl/lockctl/internal/testing/faultlink"
	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// These tests change a queue between two requests of a client, or apply a request late.

// startHookProxy returns the address of a proxy that calls before with each request for a node at or
// below dir, and then forwards the request. rest is the request after the path, and may be modified.
func startHookProxy(t *testing.T, s *zkserver.Server, dir string, before func(op int32, path string, rest []byte)) string {
	return startRewriteProxy(t, s.Addrs()[0], func(request []byte) {
		if path, rest, ok := cutField(request[8:]); ok && strings.HasPrefix(string(path), dir) { // after the xid and opcode
			before(int32(binary.BigEndian.Uint32(request[4:])), string(path), rest)
		}
	})
}

// eachConnection runs a test with clients from Dial, and with clients on a user's connection.
func eachConnection(t *testing.T, test func(t *testing.T, open func(addr string, o Options) *recipes.Client)) {
	t.Run("Dial", func(t *testing.T) {
		t.Parallel()
		test(t, func(addr string, o Options) *recipes.Client { return dial(t, "zk://"+addr, &o) })
	})
	t.Run("Open", func(t *testing.T) {
		t.Parallel()
		test(t, func(addr string, o Options) *recipes.Client {
			o.TTL = quiet.TTL
			c, err := Open(testCtx(t), connect(t, []string{addr}, o.TTL), withLongTimeouts(&o))
			require.NoError(t, err)
			t.Cleanup(func() { require.NoError(t, c.Close()) })
			return c
		})
	})
}

func rwMutexOf(t *testing.T, c *recipes.Client) *recipes.RWMutex {
	t.Helper()
	m, err := c.RWMutex("job", nil)
	require.NoError(t, err)
	return m
}

func awaitQueued(t *testing.T, c *recipes.Client, n int) {
	t.Helper()
	eventually(t, strconv.Itoa(n)+" entries", func() bool {
		l, err := c.Inspect(testCtx(t), "job")
		return err == nil && len(l.Entries) == n
	})
}

// testReaderSeesUpgrade upgrades a hold while another client reads the queue. The waiting writer that made the Upgrade
// possible, by separating the hold from later readers, leaves before that client has read it.
func testReaderSeesUpgrade(t *testing.T, s *zkserver.Server) {
	// setUp queues a reader that holds the lock, a writer and another reader. upgrade also removes the writer.
	setUp := func(t *testing.T) (root string, cancelReader, upgrade, release func()) {
		root = rootFor(t)
		direct := dial(t, urlFor(s, root), nil)
		holder := rwMutexOf(t, direct)
		hold := locktest.Lock(t, holder.RLock)
		queued := func() int {
			l, err := direct.Inspect(testCtx(t), "job")
			require.NoError(t, err)
			return len(l.Entries)
		}
		join := func(lock func(context.Context) (*recipes.Hold, error)) (leave func()) {
			ctx, cancel := context.WithCancel(testCtx(t))
			t.Cleanup(cancel)
			n := queued()
			locktest.Async(ctx, lock)
			awaitQueued(t, direct, n+1)
			return func() {
				n := queued()
				cancel()
				awaitQueued(t, direct, n-1)
			}
		}
		cancelWriter := join(rwMutexOf(t, dial(t, urlFor(s, root), nil)).Lock)
		cancelReader = join(rwMutexOf(t, dial(t, urlFor(s, root), nil)).RLock)
		return root, cancelReader, func() {
			require.NoError(t, holder.Upgrade(testCtx(t), hold))
			cancelWriter()
		}, func() { locktest.Unlock(t, hold) }
	}
	// stopAt returns the URL of a proxy that pauses at the first two requests for which stop returns true.
	stopAt := func(t *testing.T, root string, stop func(stops int, op int32, rest []byte) bool) (url string, stopped, resume chan struct{}) {
		stops := 0
		stopped, resume = make(chan struct{}, 2), make(chan struct{})
		proxy := startHookProxy(t, s, queueDir(root, "job"), func(op int32, _ string, rest []byte) {
			if stops < 2 && stop(stops, op, rest) {
				stops++
				stopped <- struct{}{}
				<-resume
			}
		})
		return "zk://" + proxy + root, stopped, resume
	}

	t.Run("RLock", func(t *testing.T) {
		root, cancelReader, upgrade, release := setUp(t)
		cancelReader()
		url, stopped, resume := stopAt(t, root, func(stops int, op int32, rest []byte) bool {
			return op == opGetData && (stops == 0 || rest[0] == 1)
		})
		defer close(resume)
		reader := locktest.Async(testCtx(t), rwMutexOf(t, dial(t, url, nil)).RLock)
		testwait.Await(t, stopped, "the reader to read the writer's entry")
		upgrade()
		resume <- struct{}{}
		select {
		case <-stopped: // the reader is setting a watch
			resume <- struct{}{}
		case <-reader.Done():
			t.Fatalf("RLock returned while a writer holds the lock: %v", reader.Err)
		}
		release()
		locktest.Unlock(t, reader.Granted(t))
	})

	t.Run("List", func(t *testing.T) {
		root, cancelReader, upgrade, _ := setUp(t)
		url, stopped, resume := stopAt(t, root, func(stops int, op int32, _ []byte) bool {
			return stops == 0 && op == opGetData || stops == 1 && op == opGetChildren2
		})
		defer close(resume)
		c := dial(t, url, nil)
		listing := locktest.Async(testCtx(t), func(ctx context.Context) (recipes.Object, error) { return c.Inspect(ctx, "job") })
		testwait.Await(t, stopped, "the client to read the entries")
		cancelReader()
		resume <- struct{}{}
		testwait.Await(t, stopped, "the client to list again")
		upgrade()
		resume <- struct{}{}
		entries := listing.Granted(t).Entries
		require.Len(t, entries, 1)
		require.False(t, entries[0].Shared)
	})
}

// testListBusyQueue lists a queue in which every entry but the first disappears just before it is read, and the first
// changes each time. List must terminate and return the first entry's latest value.
func testListBusyQueue(t *testing.T, s *zkserver.Server) {
	for name, tc := range map[string]struct {
		behind int
		suffix string // for a sequence number that does not order the entries
	}{"short": {behind: 5}, "long": {behind: 3 * maxConcurrentReads}, "same number": {behind: 2 * maxConcurrentReads, suffix: "2147483647"}} {
		t.Run(name, func(t *testing.T) {
			root := rootFor(t)
			dir := queueDir(root, "job")
			admin := connectTo(t, s)
			createAll(t, admin, nil, dir)
			add := func(prefix string) string {
				flags := int32(gozk.FlagEphemeralSequential)
				if tc.suffix != "" {
					flags = gozk.FlagEphemeral
				}
				path, err := admin.Create(dir+"/"+prefix+tc.suffix, nil, flags, gozk.WorldACL(gozk.PermAll))
				assert.NoError(t, err)
				return path
			}
			first := add("_c_8" + lockMarker) // in the middle, if sorted by name
			var writes atomic.Int64
			proxy := startHookProxy(t, s, dir, func(op int32, path string, _ []byte) {
				switch {
				case op == opGetChildren2:
					for range tc.behind {
						add(newPrefix())
					}
				case op == opGetData && path != first:
					_, err := admin.Set(first, strconv.AppendInt(nil, writes.Add(1), 10), anyVersion)
					assert.NoError(t, err)
					assert.NoError(t, admin.Delete(path, anyVersion))
				}
			})
			st := newSessionAt(t, []string{proxy}, root, quiet.TTL).store
			entries, err := st.List(testCtx(t), driver.Scope{Space: driver.SpaceLock, Name: "job"})
			require.NoError(t, err)
			require.Len(t, entries, 1)
			require.Equal(t, strconv.FormatInt(writes.Load(), 10), string(entries[0].Value))
		})
	}
}

// testLateDowngradeHasNoEffect delivers the write of a canceled Downgrade after the next Upgrade has returned. That
// Upgrade writes the value that the node already has.
func testLateDowngradeHasNoEffect(t *testing.T, s *zkserver.Server) {
	eachConnection(t, func(t *testing.T, open func(string, Options) *recipes.Client) {
		root := rootFor(t)
		downgrading, cancel := context.WithCancel(testCtx(t))
		defer cancel()
		withheld, returned := make(chan gozk.SetDataRequest, 1), make(chan struct{})
		proxy := startHookProxy(t, s, root, func(op int32, path string, rest []byte) {
			if op != opSetData || downgrading.Err() != nil {
				return
			}
			data, version, _ := cutField(rest)
			withheld <- gozk.SetDataRequest{Path: path, Data: data, Version: int32(binary.BigEndian.Uint32(version))}
			binary.BigEndian.PutUint32(version, math.MaxInt32) // a wrong version makes this copy fail
			cancel()
			<-returned
		})
		writer, reader := rwMutexOf(t, open(proxy, Options{Root: root})), rwMutexOf(t, dial(t, urlFor(s, root), nil))
		hold := locktest.Lock(t, writer.Lock)
		err := writer.Downgrade(downgrading, hold)
		close(returned)
		require.ErrorIs(t, err, context.Canceled)
		require.NoError(t, writer.Upgrade(testCtx(t), hold))

		late := <-withheld
		_, _ = connectTo(t, s).Set(late.Path, late.Data, late.Version)
		_, err = reader.TryRLock(testCtx(t))
		require.ErrorIs(t, err, recipes.ErrHeld, "a reader and a writer must not hold the lock together")

		require.NoError(t, writer.Downgrade(testCtx(t), hold))
		locktest.Unlock(t, locktest.Lock(t, reader.TryRLock))
	})
}

// testTokenAfterLostCreateReply removes an entry's predecessor before the client has found out that the entry exists.
func testTokenAfterLostCreateReply(t *testing.T, s *zkserver.Server) {
	eachConnection(t, func(t *testing.T, open func(string, Options) *recipes.Client) {
		root, link := rootFor(t), linkTo(t, s.Addrs()[0])
		direct := dial(t, urlFor(s, root), nil)
		first := locktest.Lock(t, rwMutexOf(t, direct).Lock)
		var stall sync.Once
		proxy := startRewriteProxy(t, link.Addr(), func(request []byte) {
			if bytes.Contains(request, []byte(queueDir(root, "job")+"/")) {
				stall.Do(func() { link.Stall(faultlink.Replies) })
			}
		})
		waiter := locktest.Async(testCtx(t), rwMutexOf(t, open(proxy, Options{Root: root})).Lock)
		awaitQueued(t, direct, 2)
		locktest.Unlock(t, first)
		link.Cut()
		link.Resume()

		result := waiter.Wait(t)
		require.NoError(t, result.Err)
		lock, err := direct.Inspect(testCtx(t), "job")
		require.NoError(t, err)
		require.Equal(t, result.Hold.Token(), lock.Entries[0].Token)
	})
}

// testUpdateAfterUnknownWrite updates an entry whose version was changed by a write whose reply was lost.
func testUpdateAfterUnknownWrite(t *testing.T, s *zkserver.Server) {
	root := rootFor(t)
	sess, admin := newSession(t, s, root, quiet.TTL), connectTo(t, s)
	own := enter(t, sess, lockQueue("job"), []byte("old"))
	path := queueDir(root, "job") + "/" + own.ID
	for _, value := range []string{"same", "other"} {
		unknown, err := admin.Set(path, []byte("same"), anyVersion)
		require.NoError(t, err)
		own, err = sess.Update(testCtx(t), own, []byte(value))
		require.NoError(t, err)
		data, stat, err := admin.Get(path)
		require.NoError(t, err)
		require.Equal(t, value, string(data))
		require.Equal(t, unknown.Version+1, stat.Version)
		require.Equal(t, uint64(stat.Mzxid), own.Version)
	}
	require.NoError(t, admin.Delete(path, anyVersion))
	_, err := sess.Update(testCtx(t), own, nil)
	require.ErrorIs(t, err, driver.ErrGone)
}

func testUnreadableReaderBlocksUpgrade(t *testing.T, s *zkserver.Server) {
	root := rootFor(t)
	anonymous := rwMutexOf(t, dial(t, urlFor(s, root), nil))
	hold := locktest.Lock(t, anonymous.RLock)
	other := locktest.Lock(t, rwMutexOf(t, dial(t, urlFor(s, root)+"?acl=auth::cdrwa", &Options{User: "ann", Password: "secret"})).RLock)
	require.ErrorIs(t, anonymous.Upgrade(testCtx(t), hold), recipes.ErrHeld)
	locktest.Unlock(t, other)
	require.NoError(t, anonymous.Upgrade(testCtx(t), hold))
}

// testNameNotReused removes an entry and its queue's container while the reply to the create is lost. The
// sequence numbers restart, and a late copy of that delete must not hit the entry that Enter creates next.
func testNameNotReused(t *testing.T, s *zkserver.Server) {
	root := rootFor(t)
	dir := queueDir(root, "job")
	admin := connectTo(t, s)
	createAll(t, admin, nil, dir)
	removed := make(chan string, 1)
	proxy := startHookProxy(t, s, root, func(op int32, _ string, _ []byte) {
		if op != opSync || len(removed) > 0 {
			return
		}
		if names, _, _ := admin.Children(dir); len(names) == 1 {
			assert.NoError(t, admin.Delete(dir+"/"+names[0], anyVersion))
			assert.NoError(t, admin.Delete(dir, anyVersion))
			removed <- names[0]
		}
	})
	link := linkTo(t, proxy)
	sess := newSessionAt(t, []string{link.Addr()}, root, quiet.TTL)
	link.LoseReply()
	own := enter(t, sess, lockQueue("job"), nil)
	require.Len(t, removed, 1)
	require.NotEqual(t, <-removed, own.ID)
}

// testRevisionIsCzxid enters one queue concurrently from several sessions. Each entry's revision must be its node's
// czxid, which is what other clients see.
func testRevisionIsCzxid(t *testing.T, s *zkserver.Server) {
	admin, root := connectTo(t, s), rootFor(t)
	q := lockQueue("job")
	var all errgroup.Group
	for range 8 {
		sess := newSession(t, s, root, quiet.TTL)
		all.Go(func() error {
			for range 20 {
				own, _, err := sess.Enter(testCtx(t), q, nil)
				if err != nil {
					return err
				}
				_, stat, err := admin.Exists(own.Handle.(*ownNode).path)
				if err != nil || uint64(stat.Czxid) != own.Revision {
					return fmt.Errorf("revision %d, node %+v, %w", own.Revision, stat, err)
				}
				if err := sess.Leave(testCtx(t), own); err != nil {
					return err
				}
			}
			return nil
		})
	}
	require.NoError(t, all.Wait())
}

// testFastHandoffChecksOwnNode advances a waiter on a contended lock, where it skips the listing. The waiter must reach
// the front only if its node still exists, even if a reconnect has ended the watch on that node.
func testFastHandoffChecksOwnNode(t *testing.T, s *zkserver.Server) {
	root, q := rootFor(t), lockQueue("job")
	holder, waiter := newSession(t, s, root, quiet.TTL), newSession(t, s, root, quiet.TTL)
	dir, err := waiter.store.dir(q)
	require.NoError(t, err)
	waiter.zk.handoffs.acquired = map[string]time.Time{}
	for _, c := range []struct{ removed, reconnected bool }{{false, false}, {true, false}, {false, true}, {true, true}} {
		ctx := testCtx(t)
		waiter.zk.handoffs.acquired[dir] = time.Now().Add(time.Hour)
		held := enter(t, holder, q, nil)
		own, ahead, err := waiter.Enter(ctx, q, nil)
		require.NoError(t, err)
		require.NotNil(t, own.Handle.(*ownNode).watch)
		if c.reconnected {
			waiter.switchServer()
			testwait.Eventually(t, "a new connection", func() bool { return waiter.zk.conn.pipeline() != nil })
		}
		held, err = holder.Update(ctx, held, []byte("leads"))
		require.NoError(t, err)
		ahead, err = waiter.Advance(ctx, own, *ahead)
		require.NoError(t, err)
		require.NotNil(t, ahead, "an updated holder is still the predecessor: %+v", c)

		if c.removed {
			require.NoError(t, holder.Leave(ctx, own))
		}
		require.NoError(t, holder.Leave(ctx, held))
		for ahead != nil && err == nil {
			ahead, err = waiter.Advance(ctx, own, *ahead)
		}
		// An outdated listing in Enter has the same result, with the existing watch and with a new one.
		for _, lastHandoff := range []time.Time{{}, time.Now().Add(time.Hour)} {
			waiter.zk.handoffs.acquired[dir] = lastHandoff
			first, firstErr := waiter.firstPredecessor(ctx, own, dir, []contender{{name: held.ID}, {name: own.ID}}, 1)
			require.Nil(t, first)
			require.Equal(t, err, firstErr, "%+v", c)
		}
		if c.removed {
			require.ErrorIs(t, err, driver.ErrGone, "%+v", c)
			continue
		}
		require.NoError(t, err, "%+v", c)
		require.NoError(t, waiter.Leave(ctx, own))
	}
}

// testRemovedWaiterIsNotGranted releases a lock after a waiter has listed the queue, and before it reads the holder's
// entry. If the waiter was removed first, it must not be granted the lock without an entry.
func testRemovedWaiterIsNotGranted(t *testing.T, s *zkserver.Server) {
	type acquireFunc = func(context.Context) (*recipes.Hold, error)
	writer := func(t *testing.T, c *recipes.Client) acquireFunc { return rwMutexOf(t, c).Lock }
	reader := func(t *testing.T, c *recipes.Client) acquireFunc { return rwMutexOf(t, c).RLock }
	permit := func(t *testing.T, c *recipes.Client) acquireFunc {
		sem, err := c.Semaphore("job", 1, nil)
		require.NoError(t, err)
		return sem.Lock
	}
	type holderFunc = func(t *testing.T, c *recipes.Client, dir string) (publish, release func())
	ends := func(downgrade bool, untagged int) holderFunc {
		return func(t *testing.T, c *recipes.Client, dir string) (publish, release func()) {
			m, admin := rwMutexOf(t, c), connectTo(t, s)
			hold := locktest.Lock(t, m.Lock)
			for range untagged {
				create(t, admin, dir+"/old-lock-", []byte(`{"kind":"rwmutex","mode":"shared","owner":{}}`),
					gozk.FlagEphemeralSequential, gozk.WorldACL(gozk.PermAll))
			}
			release = func() { locktest.Unlock(t, hold) }
			if downgrade {
				release = func() { require.NoError(t, m.Downgrade(testCtx(t), hold)) }
			}
			return func() { require.NoError(t, hold.Publish(testCtx(t), 1)) }, release
		}
	}
	unlocks := ends(false, 0)
	lastNumber := func(t *testing.T, c *recipes.Client, dir string) (publish, release func()) {
		defer locktest.Unlock(t, lock(t, c, "job")) // creates dir
		admin := connectTo(t, s)
		path := create(t, admin, dir+"/a-lock-2147483647", nil, gozk.FlagEphemeral, gozk.WorldACL(gozk.PermAll))
		return nil, func() { require.NoError(t, admin.Delete(path, anyVersion)) }
	}
	for name, tc := range map[string]struct {
		holder  holderFunc
		acquire func(*testing.T, *recipes.Client) acquireFunc
		wake    bool // the listing follows a wake-up, instead of the waiter's arrival
	}{
		"new writer": {unlocks, writer, false}, "woken writer": {unlocks, writer, true},
		"new reader": {unlocks, reader, false}, "woken reader": {unlocks, reader, true},
		"new permit":       {unlocks, permit, false},
		"downgrade":        {ends(true, 0), reader, true},
		"untagged readers": {ends(false, 2*maxConcurrentReads), reader, false},
		"ambiguous order":  {lastNumber, writer, false},
	} {
		for _, removed := range []bool{true, false} {
			t.Run(fmt.Sprintf("%s,removed=%v", name, removed), func(t *testing.T) {
				eachConnection(t, func(t *testing.T, open func(string, Options) *recipes.Client) {
					root := rootFor(t)
					dir, admin, other := queueDir(root, "job"), connectTo(t, s), dial(t, urlFor(s, root), nil)
					entries := func() []recipes.Entry {
						l, err := other.Inspect(testCtx(t), "job")
						require.NoError(t, err)
						return l.Entries
					}
					publish, release := tc.holder(t, other, dir)
					ahead := entries()
					holder := dir + "/" + ahead[0].ID
					var armed atomic.Bool
					armed.Store(!tc.wake)
					stopped := make(chan struct{})
					paused, resume := context.WithCancel(t.Context())
					defer resume()
					c := open(startHookProxy(t, s, holder, func(int32, string, []byte) {
						if armed.Swap(false) {
							close(stopped)
							<-paused.Done()
						}
					}), Options{Root: root})
					waiter := locktest.Async(testCtx(t), tc.acquire(t, c))
					if tc.wake {
						eventually(t, "the waiter to watch", func() bool { return slices.Contains(watchedPaths(t, s, c.SessionID()), holder) })
						armed.Store(true)
						publish()
					}
					testwait.Await(t, stopped, "the waiter to read the holder's entry")
					if removed {
						require.NoError(t, admin.Delete(dir+"/"+entries()[len(ahead)].ID, anyVersion))
					}
					release()
					resume()
					if err := waiter.Wait(t).Err; removed && err != nil { // a new waiter may rejoin the queue instead
						require.ErrorIs(t, err, recipes.ErrLost)
						return
					}
					require.True(t, slices.ContainsFunc(entries(), func(e recipes.Entry) bool { return e.Session == c.SessionID() }), "the holder has an entry")
					locktest.Unlock(t, waiter.Granted(t))
				})
			})
		}
	}
}

// testWakeupsTakeTurns wakes a waiter while other waiters of its session occupy all slots.
func testWakeupsTakeTurns(t *testing.T, s *zkserver.Server) {
	root, q, ctx := rootFor(t), lockQueue("job"), testCtx(t)
	holder, waiter := newSession(t, s, root, quiet.TTL), newSession(t, s, root, quiet.TTL)
	held := enter(t, holder, q, nil)
	own, ahead, err := waiter.Enter(ctx, q, nil)
	require.NoError(t, err)
	var slot inflight.Slot
	for range inflight.InitialSize {
		slot, err = waiter.wakeups.Acquire(ctx, nil)
		require.NoError(t, err)
	}
	require.NoError(t, holder.Leave(ctx, held))
	advanced := make(chan error, 1)
	go func() {
		ahead, err = waiter.Advance(ctx, own, *ahead)
		advanced <- err
	}()
	ended := make(chan struct{})
	close(ended)
	testwait.Eventually(t, "the waiter to wait for a slot", func() bool { return !waiter.wakeups.AwaitDrained(ctx, ended) })
	slot.Release(nil)
	require.NoError(t, <-advanced)
	require.Nil(t, ahead)
}
