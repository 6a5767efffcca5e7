package recipes_test

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/batch"
	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
)

// batchLatency is how long each write of a batchStore takes.
const batchLatency = time.Millisecond

// A batchStore adds batches to a memory store, and records the size of each write.
type batchStore struct {
	driver.Store
	beforeEnter func() // may be nil
	declined    string // the name of a queue
	leaveErr    error  // is returned by LeaveBatch after it has been applied
	outdated    bool   // CountEmpty finds all queues empty

	mu             sync.Mutex
	enters, leaves []int
}

type batchSession struct {
	driver.Session
	store *batchStore
}

func (s *batchStore) Connect(ctx context.Context) (driver.Session, error) {
	session, err := s.Store.Connect(ctx)
	return batchSession{session, s}, err
}

func (s *batchStore) write(sizes *[]int, n int) {
	s.mu.Lock()
	*sizes = append(*sizes, n)
	s.mu.Unlock()
	time.Sleep(batchLatency)
}

func (s batchSession) Enter(ctx context.Context, q driver.Queue, value []byte) (driver.Entry, *driver.Entry, error) {
	s.store.write(&s.store.enters, 1)
	return s.Session.Enter(ctx, q, value)
}

func (s batchSession) Leave(ctx context.Context, own driver.Entry) error {
	s.store.write(&s.store.leaves, 1)
	return s.Session.Leave(ctx, own)
}

func (batchSession) Batches(q driver.Queue) bool { return q.Name != "contended" }

func (s batchSession) CountEmpty(ctx context.Context, queues []driver.Queue) (int, error) {
	for i, q := range queues {
		if entries, err := s.store.List(ctx, driver.Scope{Space: q.Space, Name: q.Name}); len(entries) > 0 && !s.store.outdated || err != nil {
			return i, err
		}
	}
	return len(queues), nil
}

func (s batchSession) EnterBatch(ctx context.Context, entries []driver.Entry) (outcomes []batch.Entered, _ error) {
	s.store.write(&s.store.enters, len(entries))
	if s.store.beforeEnter != nil {
		s.store.beforeEnter()
	}
	seen := map[driver.Queue]bool{}
	for _, e := range entries {
		if seen[e.Queue] {
			return nil, errors.Join(driver.ErrRefused, errors.New("two entries of one queue"))
		}
		seen[e.Queue] = true
		if e.Queue.Name == s.store.declined {
			outcomes = append(outcomes, batch.Failed(batch.ErrDeclined))
			continue
		}
		own, ahead, err := s.Session.Enter(ctx, e.Queue, e.Value)
		outcomes = append(outcomes, func(context.Context) (driver.Entry, *driver.Entry, error) { return own, ahead, err })
	}
	return outcomes, nil
}

func (s batchSession) LeaveBatch(ctx context.Context, own []driver.Entry) (outcomes []error, _ error) {
	s.store.write(&s.store.leaves, len(own))
	for _, e := range own {
		if e.Queue.Name == s.store.declined {
			outcomes = append(outcomes, batch.ErrDeclined)
		} else {
			outcomes = append(outcomes, s.Session.Leave(ctx, e))
		}
	}
	return outcomes, s.store.leaveErr
}

// A batchTest has a client with batches, and a rival without.
type batchTest struct {
	*testing.T
	*batchStore
	server        *memory.Server
	client, rival *recipes.Client
}

func runBatchTests(t *testing.T, tests map[string]func(b batchTest)) {
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				server := memory.NewServer()
				store, err := memory.NewStore(server, nil)
				require.NoError(t, err)
				b := batchTest{T: t, batchStore: &batchStore{Store: store}, server: server, rival: open(t, server, nil)}
				b.client = newClient(t, b.batchStore)
				defer func() { require.NoError(t, errors.Join(b.client.Close(), b.rival.Close())) }()
				test(b)
			})
		})
	}
}

// occupied waits for background removals, and returns the name of the lock of each entry.
func (b batchTest) occupied() (names []string) {
	time.Sleep(10 * batch.MaxDelay)
	entries, err := b.List(b.Context(), driver.Scope{Space: driver.SpaceLock, Prefix: true})
	require.NoError(b, err)
	for _, e := range entries {
		names = append(names, e.Queue.Name)
	}
	return slices.Sorted(slices.Values(names))
}

// freezeInFlight freezes a lock during the next EnterBatch.
func (b batchTest) freezeInFlight(name string) {
	b.beforeEnter = sync.OnceFunc(func() {
		_, err := b.rival.Freeze(b.Context(), name, &recipes.FreezeOptions{Reason: "audit"})
		require.NoError(b, err)
	})
}

func TestConcurrentLocksShareRequests(t *testing.T) {
	names := locktest.Names("order", 30)
	runBatchTests(t, map[string]func(batchTest){
		"one or two callers never wait": func(b batchTest) {
			start := time.Now()
			require.Empty(b, locktest.Burst(b, b.client, names[:2]))
			require.Equal(b, 2*batchLatency, time.Since(start))
			require.Equal(b, []int{1, 1, 1, 1}, append(b.enters, b.leaves...))
		},
		"many callers": func(b batchTest) {
			require.Empty(b, locktest.Burst(b, b.client, names))
			require.ElementsMatch(b, []int{1, 1, 4, 6, 12, 6}, b.enters)
			require.ElementsMatch(b, []int{1, 1, 4, 6, 12, 6}, b.leaves)
			require.Empty(b, b.occupied())
		},
		"a declined member is sent alone": func(b batchTest) {
			b.declined = names[15]
			require.Empty(b, locktest.Burst(b, b.client, names))
			require.Empty(b, b.occupied())
		},
		"the reply to the releases is lost": func(b batchTest) {
			b.leaveErr = errors.New("no reply")
			require.Empty(b, locktest.Burst(b, b.client, names))
			require.Len(b, b.leaves, 6+28, "each retry is sent alone")
		},
		"waiters of one lock are sent alone": func(b batchTest) {
			var wg sync.WaitGroup
			for range 8 {
				wg.Go(func() { locktest.Unlock(b, lock(b.T, b.client, "hot")) })
			}
			wg.Wait()
			require.Equal(b, 1, slices.Max(append(b.enters, b.leaves...)))
		},
		"callers give up in flight": func(b batchTest) {
			var attempts []*locktest.Attempt[*recipes.Hold]
			for i, name := range names {
				ctx, cancel := context.WithTimeout(b.Context(), time.Duration(i%2)*time.Hour+batchLatency/2)
				defer cancel()
				attempts = append(attempts, locktest.Async(ctx, newMutex(b, b.client, name, nil).Lock))
			}
			var held []string
			for i, a := range attempts {
				if i%2 == 0 {
					require.ErrorIs(b, a.Wait(b).Err, recipes.ErrUnavailable)
				} else {
					held = append(held, a.Granted(b).Name())
				}
			}
			require.Equal(b, held, b.occupied())
		},
	})
}

func TestMultiEntersFreeLocksTogether(t *testing.T) {
	names := locktest.Names("", 8)
	runBatchTests(t, map[string]func(batchTest){
		"all are free": func(b batchTest) {
			names := locktest.Names("", 130)
			hold := locktest.Lock(b, locktest.Multi(b, b.client, names).TryLock)
			require.Equal(b, names, b.occupied())
			locktest.Unlock(b, hold)
			require.Equal(b, []int{60, 60, 10}, b.enters)
			require.Equal(b, []int{60, 60, 10}, b.leaves)
			require.Empty(b, b.occupied())
		},
		"too few": func(b batchTest) {
			locktest.Lock(b, locktest.Multi(b, b.client, names[:3]).Lock)
			require.Equal(b, []int{1, 1, 1}, b.enters)
		},
		"one is held": func(b batchTest) {
			held := lock(b.T, b.rival, names[5])
			waiter := locktest.Async(b.Context(), locktest.Multi(b, b.client, names).Lock)
			require.Equal(b, append(names[:6:6], names[5]), b.occupied())
			locktest.Unlock(b, held)
			require.Len(b, waiter.Granted(b).Tokens(), len(names))
			require.Equal(b, []int{5, 1, 1, 1}, b.enters)
		},
		"one is taken after the read": func(b batchTest) {
			b.outdated = true
			held := lock(b.T, b.rival, names[1])
			multi := locktest.Multi(b, b.client, names)
			_, err := multi.TryLock(b.Context())
			require.ErrorIs(b, err, recipes.ErrHeld)
			require.Equal(b, names[1:2], b.occupied())
			waiter := locktest.Async(b.Context(), multi.Lock)
			require.Equal(b, append(names[:2:2], names[1]), b.occupied(), "the rival must be able to take the later locks")
			locktest.Unlock(b, held)
			waiter.Granted(b)
			require.Equal(b, names, b.occupied())
		},
		"one is declined": func(b batchTest) {
			b.declined, b.outdated = names[2], true
			held := lock(b.T, b.rival, names[2])
			waiter := locktest.Async(b.Context(), locktest.Multi(b, b.client, names).Lock)
			require.Equal(b, append(names[:3:3], names[2]), b.occupied())
			locktest.Unlock(b, held)
			locktest.Unlock(b, waiter.Granted(b))
			require.Empty(b, b.occupied())
		},
		"one is frozen during the batch": func(b batchTest) {
			b.freezeInFlight(names[2])
			waiter := locktest.Async(b.Context(), locktest.Multi(b, b.client, names).Lock)
			time.Sleep(time.Minute)
			require.Empty(b, b.occupied())
			_, err := b.rival.Unfreeze(b.Context(), names[2], "done")
			require.NoError(b, err)
			waiter.Granted(b)
			require.Equal(b, names, b.occupied())
		},
		"one is frozen for TryLock": func(b batchTest) {
			b.freezeInFlight(names[2])
			_, err := locktest.Multi(b, b.client, names).TryLock(b.Context())
			require.ErrorIs(b, err, recipes.ErrFrozen)
			require.Empty(b, b.occupied())
		},
		"the caller gives up in flight": func(b batchTest) {
			ctx, cancel := context.WithCancel(b.Context())
			b.beforeEnter = func() { cancel(); time.Sleep(batchLatency) }
			_, err := locktest.Multi(b, b.client, names).Lock(ctx)
			require.ErrorIs(b, err, recipes.ErrUnavailable)
			require.ErrorIs(b, err, context.Canceled)
			require.Empty(b, b.occupied())
		},
		"the session ends in flight": func(b batchTest) {
			b.beforeEnter = func() { b.server.Expire(b.client.SessionID()) }
			locktest.Lock(b, locktest.Multi(b, b.client, names).Lock)
			require.Equal(b, names, b.occupied())
		},
		"two are broken before the release": func(b batchTest) {
			hold := locktest.Lock(b, locktest.Multi(b, b.client, names).Lock)
			b.declined = names[4]
			b.server.Remove("/lockctl", names[3])
			b.server.Remove("/lockctl", names[4])
			require.ErrorIs(b, hold.Unlock(b.Context()), recipes.ErrLost)
			for name, h := range hold.Holds() {
				if name == names[3] || name == names[4] {
					locktest.RequireLost(b, h.Unlock(b.Context()), recipes.LostBroken)
				} else {
					locktest.Unlock(b, h)
				}
			}
			require.Empty(b, b.occupied())
		},
	})
}

// A lock that can't be part of a batch ends it, because the caller may have to wait there.
func TestMultiBatchEndsAtOtherLocks(t *testing.T) {
	tests := map[string]func(batchTest){}
	for name, fifth := range map[string]func(b batchTest) recipes.Locker[*recipes.Hold]{
		"another client": func(b batchTest) recipes.Locker[*recipes.Hold] { return newMutex(b, b.rival, "x", nil) },
		"contended":      func(b batchTest) recipes.Locker[*recipes.Hold] { return newMutex(b, b.client, "contended", nil) },
		"a duplicate":    func(b batchTest) recipes.Locker[*recipes.Hold] { return newMutex(b, b.client, "0000", nil) },
		"a build": func(b batchTest) recipes.Locker[*recipes.Hold] {
			return newMutex(b, b.client, "x", &recipes.MutexOptions{Build: 1})
		},
		"a path": func(b batchTest) recipes.Locker[*recipes.Hold] {
			return newMutex(b, b.client, "x", &recipes.MutexOptions{Path: "/x"})
		},
		"retained": func(b batchTest) recipes.Locker[*recipes.Hold] {
			return newMutex(b, b.client, "x", &recipes.MutexOptions{Retain: time.Second})
		},
		"frozen": func(b batchTest) recipes.Locker[*recipes.Hold] {
			_, err := b.rival.Freeze(b.Context(), "x", &recipes.FreezeOptions{Reason: "audit"})
			require.NoError(b, err)
			return newMutex(b, b.client, "x", nil)
		},
	} {
		tests[name] = func(b batchTest) {
			locks := map[string]recipes.Locker[*recipes.Hold]{}
			for _, name := range locktest.Names("", 6) {
				locks[name] = newMutex(b, b.client, name, nil)
			}
			locks["0004"] = fifth(b)
			multi, err := recipes.NewMulti(locks)
			require.NoError(b, err)
			_, err = multi.TryLock(b.Context())
			require.Equal(b, name == "a duplicate" || name == "frozen", err != nil, err)
			require.Equal(b, 4, slices.Max(b.enters))
		}
	}
	runBatchTests(t, tests)
}
