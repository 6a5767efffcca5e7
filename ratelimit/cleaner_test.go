package ratelimit

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
)

// A keyStore counts the requests that concern keys, and can delay or fail them.
type keyStore struct {
	driver.Store
	reads, writes, batches atomic.Int64

	delayNextWrite atomic.Int64 // in nanoseconds, before the write is applied
	loseNextReply  atomic.Bool  // the write's reply does not arrive before its context is done
	denyDeletes    atomic.Bool
}

func (s *keyStore) List(ctx context.Context, scope driver.Scope) ([]driver.Entry, error) {
	if strings.Contains(scope.Name, "/") {
		s.reads.Add(1)
	}
	return s.Store.List(ctx, scope)
}

func (s *keyStore) Swap(ctx context.Context, old driver.Entry, value []byte) (driver.Entry, error) {
	if !strings.Contains(old.Queue.Name, "/") {
		return s.Store.Swap(ctx, old, value)
	}
	s.writes.Add(1)
	if value == nil && s.denyDeletes.Load() {
		return driver.Entry{}, driver.ErrDenied
	}
	time.Sleep(time.Duration(s.delayNextWrite.Swap(0)))
	entry, err := s.Store.Swap(ctx, old, value)
	if s.loseNextReply.Swap(false) {
		<-ctx.Done()
		return driver.Entry{}, ctx.Err()
	}
	return entry, err
}

func (s *keyStore) DeleteBatch(ctx context.Context, old []driver.Entry) ([]bool, error) {
	s.batches.Add(1)
	if s.denyDeletes.Load() {
		return make([]bool, len(old)), driver.ErrDenied
	}
	return s.Store.(driver.BatchDeleter).DeleteBatch(ctx, old)
}

// counts returns the reads, writes and batches since the last call.
func (s *keyStore) counts() []int64 {
	return []int64{s.reads.Swap(0), s.writes.Swap(0), s.batches.Swap(0)}
}

// A keyFixture is a server and an observer. It must be created in a synctest bubble.
type keyFixture struct {
	t        *testing.T
	server   *memory.Server
	observer *recipes.Client
}

func withKeyFixture(t *testing.T, name string, test func(t *testing.T, f *keyFixture)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			f := &keyFixture{t: t, server: memory.NewServer()}
			f.observer = newClient(t, f.server, nil)
			t.Cleanup(func() { require.NoError(t, f.observer.Close()) })
			test(t, f)
		})
	})
}

// join returns a limiter with its own client.
func (f *keyFixture) join(o Options) (*Limiter, *keyStore) {
	store := &keyStore{Store: newStore(f.t, f.server, nil)}
	client := clientOf(f.t, store)
	l := mustNew(f.t, client, &o)
	f.t.Cleanup(func() {
		require.NoError(f.t, l.Close(context.Background()))
		require.NoError(f.t, client.Close())
	})
	return l, store
}

// stored returns the number of stored keys.
func (f *keyFixture) stored() int {
	keys, err := f.observer.Objects(f.t.Context(), recipes.Filter{Kinds: []recipes.Kind{recipes.KindLimiter}, Prefix: "api/"})
	require.NoError(f.t, err)
	return len(keys)
}

// requireDeletedAfter checks that the only key stays for d, and is deleted shortly afterward.
func (f *keyFixture) requireDeletedAfter(d, slack time.Duration) {
	f.t.Helper()
	time.Sleep(d - time.Millisecond)
	require.Equal(f.t, 1, f.stored(), "deleted too early")
	time.Sleep(slack)
	require.Zero(f.t, f.stored(), "not deleted")
}

func TestStreamOfOneTimeKeys(t *testing.T) {
	for _, keys := range []int64{2000, 8000} {
		withKeyFixture(t, fmt.Sprint(keys), func(t *testing.T, f *keyFixture) {
			l, store := f.join(Options{Config: Config{Rate: PerSecond(10)}, MaxKeys: 100})
			for i := range keys {
				require.True(t, mustAllow(t, l, fmt.Sprint(i)).OK)
				time.Sleep(time.Millisecond)
			}
			require.LessOrEqual(t, f.stored(), 1500, "a key should be gone after 1.35 s")
			require.Len(t, l.allBuckets(), 101)
			time.Sleep(3 * time.Second)
			require.Zero(t, f.stored())
			counts := store.counts()
			require.Equal(t, []int64{1, keys}, counts[:2], "only the first key should be read")
			require.LessOrEqual(t, counts[2], keys/50)
		})
	}
}

func TestKeyIsDeletedOnceFull(t *testing.T) {
	bucket, window := Config{Rate: PerSecond(1), Burst: 30}, Config{Rate: Rate{30, time.Minute}, Policy: Window}
	for name, tc := range map[string]struct {
		config, later Config
		refill, slack time.Duration
	}{
		"bucket":           {config: bucket, refill: 30 * time.Second, slack: time.Second},
		"window":           {config: window, refill: time.Minute, slack: time.Second},
		"rate lowered":     {config: Config{Rate: PerSecond(3), Burst: 30}, later: bucket, refill: 30 * time.Second, slack: 15 * time.Second},
		"burst raised":     {config: bucket, later: Config{Rate: PerSecond(1), Burst: 50}, refill: 50 * time.Second, slack: 35 * time.Second},
		"bucket to window": {config: bucket, later: window, refill: time.Minute, slack: 35 * time.Second},
	} {
		for _, evicted := range []bool{false, true} {
			withKeyFixture(t, fmt.Sprint(name, ",evicted=", evicted), func(t *testing.T, f *keyFixture) {
				l, _ := f.join(Options{Config: tc.config, MaxKeys: 1})
				require.True(t, mustAllowN(t, l, strings.Repeat("long", 200), 30).OK)
				if evicted {
					_, err := l.bucket("other")
					require.NoError(t, err)
				}
				const idle = 5 * time.Second // the limiter has stopped polling its configuration
				time.Sleep(idle)
				if tc.later != (Config{}) {
					_, err := Set(t.Context(), f.observer, "api", tc.later)
					require.NoError(t, err)
				}
				f.requireDeletedAfter(tc.refill+minPristineTime-idle, tc.slack)
			})
		}
	}
}

func TestCleanerHandlesChangedKeys(t *testing.T) {
	o := Options{Config: Config{Rate: PerSecond(1), Burst: 30}}
	withKeyFixture(t, "written by a process that exits", func(t *testing.T, f *keyFixture) {
		l, _ := f.join(o)
		require.True(t, mustAllow(t, l, "ann").OK)
		d, err := Take(t.Context(), f.observer, "api", "ann", 29, nil)
		require.NoError(t, err)
		require.True(t, d.OK)
		f.requireDeletedAfter(31*time.Second, 5*time.Second)
	})
	withKeyFixture(t, "leased by a process that crashes", func(t *testing.T, f *keyFixture) {
		fast := Options{Config: Config{Rate: PerSecond(100), Burst: 1000}}
		l, _ := f.join(fast)
		require.True(t, mustAllow(t, l, "ann").OK)
		client := newClient(t, f.server, nil)
		crashing := mustNew(t, client, &fast)
		for range 50 {
			require.True(t, mustAllow(t, crashing, "ann").OK)
		}
		synctest.Wait()
		require.NoError(t, client.Close())
		require.Error(t, crashing.Close(t.Context()), "it should have a lease")
		f.requireDeletedAfter(4*time.Second, 4*time.Second)
	})
	withKeyFixture(t, "configured", func(t *testing.T, f *keyFixture) {
		l, _ := f.join(o)
		require.True(t, mustAllow(t, l, "ann").OK)
		_, err := Set(t.Context(), f.observer, "api/ann", o.Config)
		require.NoError(t, err)
		time.Sleep(time.Minute)
		require.Equal(t, 1, f.stored())
		require.False(t, l.cleaner.has("ann"))
	})
	withKeyFixture(t, "in use elsewhere", func(t *testing.T, f *keyFixture) {
		l, store := f.join(o)
		require.True(t, mustAllow(t, l, "ann").OK)
		for range 300 {
			time.Sleep(time.Second)
			_, err := Take(t.Context(), f.observer, "api", "ann", 1, nil)
			require.NoError(t, err)
		}
		require.LessOrEqual(t, store.reads.Load(), int64(12))
	})
	withKeyFixture(t, "created by a write that timed out", func(t *testing.T, f *keyFixture) {
		l, store := f.join(o)
		mustAllow(t, l, "")
		require.NoError(t, l.refreshConfig(t.Context()))
		store.loseNextReply.Store(true)
		require.True(t, mustAllow(t, l, "ann").Degraded)
		f.requireDeletedAfter(time.Second, 20*time.Second)
	})
}

func TestMaxIdleKeys(t *testing.T) {
	config := Config{Rate: Rate{1, time.Minute}, Burst: 5}
	fill := func(t *testing.T, l *Limiter) {
		for i := range 3 {
			require.True(t, mustAllow(t, l, fmt.Sprint(i)).OK)
		}
		time.Sleep(2 * time.Second)
	}
	for _, policy := range []Unavailable{FailClosed, FailOpen, Decay} {
		withKeyFixture(t, fmt.Sprint("policy ", policy), func(t *testing.T, f *keyFixture) {
			l, store := f.join(Options{Config: config, MaxKeys: 1, MaxIdleKeys: 3, OnUnavailable: policy})
			fill(t, l)
			require.True(t, mustAllow(t, l, "0").OK, "a stored key should keep working")
			store.counts()
			start := time.Now()
			for _, call := range []func(context.Context, string) (Decision, error){l.Allow, l.Wait} {
				if d, err := call(t.Context(), "new"); policy == FailOpen {
					require.NoError(t, err)
					require.True(t, d.OK && d.Degraded)
				} else {
					require.ErrorIs(t, err, recipes.ErrFull)
					require.ErrorContains(t, err, "raise Options.MaxIdleKeys")
				}
			}
			require.Zero(t, time.Since(start))
			require.Zero(t, store.writes.Load())
			time.Sleep(70 * time.Second)
			d := mustAllow(t, l, "new")
			require.True(t, d.OK && !d.Degraded)
		})
	}
	withKeyFixture(t, "deletions fail", func(t *testing.T, f *keyFixture) {
		l, store := f.join(Options{Config: config, MaxIdleKeys: 3})
		store.denyDeletes.Store(true)
		fill(t, l)
		time.Sleep(5 * time.Minute)
		require.Less(t, store.batches.Load(), int64(60), "the cleaner should back off")
		_, err := l.Allow(t.Context(), "new")
		require.ErrorIs(t, err, recipes.ErrFull)
		require.ErrorContains(t, err, "access denied")
		store.denyDeletes.Store(false)
		time.Sleep(2 * maxCleanBackoff)
		require.Zero(t, f.stored())
	})
}

func TestLeastRecentlyUsedKeyIsEvicted(t *testing.T) {
	withKeyFixture(t, "hot key", func(t *testing.T, f *keyFixture) {
		l, _ := f.join(Options{Config: Config{Rate: PerSecond(1000)}, MaxKeys: 3})
		mustAllow(t, l, "hot")
		hot := l.loadedBucket("hot")
		for i := range 20 {
			for _, key := range []string{fmt.Sprint(i), "hot"} {
				time.Sleep(time.Millisecond)
				mustAllow(t, l, key)
			}
		}
		require.Same(t, hot, l.loadedBucket("hot"))
		require.NotNil(t, l.loadedBucket("18"))
		require.Nil(t, l.loadedBucket("17"))
	})
}

// Close must not wait for a timeout per key.
func TestCloseWithManyLeasesDuringOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		link := &memory.Link{}
		client := newClient(t, memory.NewServer(), link)
		l := mustNew(t, client, &Options{Config: Config{Rate: PerSecond(1000)}})
		for i := range 300 {
			for range 6 {
				mustAllow(t, l, fmt.Sprint(i))
			}
		}
		synctest.Wait()
		link.StallBoth()
		start := time.Now()
		require.ErrorIs(t, l.Close(t.Context()), recipes.ErrUnavailable)
		require.LessOrEqual(t, time.Since(start), DefaultTimeout+3*maxBriefTimeout)
		link.Resume()
		require.NoError(t, client.Close())
	})
}
