package recipes_test

import (
	"context"
	"errors"
	"runtime"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
)

// These tests run in virtual time, so they can assert exact times.

const (
	shards = 8
	settle = time.Second
)

// A member is a caller of Partition.Run.
type member struct {
	client *recipes.Client
	cancel context.CancelFunc
	done   chan struct{}
	err    error

	mu  sync.Mutex
	log memberLog
}

// A memberLog records what has happened to a member.
type memberLog struct {
	started  []time.Time // when each call of the work function started
	canceled []time.Time // when each call was canceled
	causes   []error     // why each call was canceled
	errs     []error     // the errors passed to OnError
}

func startMember(t *testing.T, server *memory.Server, name string, link *memory.Link) *member {
	t.Helper()
	m := &member{client: open(t, server, &memory.Options{TTL: ttl, Link: link}), done: make(chan struct{})}
	p, err := m.client.Partition("p", shards, &recipes.PartitionOptions{Member: name, OnError: func(err error) {
		m.update(func(log *memberLog) { log.errs = append(log.errs, err) })
	}})
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(context.Background())
	m.cancel = cancel
	go func() {
		defer close(m.done)
		m.err = p.Run(ctx, func(ctx context.Context, _ *recipes.Shard) error {
			m.update(func(log *memberLog) { log.started = append(log.started, time.Now()) })
			<-ctx.Done()
			m.update(func(log *memberLog) {
				log.canceled = append(log.canceled, time.Now())
				log.causes = append(log.causes, context.Cause(ctx))
			})
			return nil
		})
	}()
	return m
}

func (m *member) update(f func(log *memberLog)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f(&m.log)
}

// snapshot waits until all goroutines are idle and returns the member's log.
func (m *member) snapshot() memberLog {
	synctest.Wait()
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.log
}

// owns returns the number of shards that the member is working on.
func (m *member) owns() int {
	log := m.snapshot()
	return len(log.started) - len(log.canceled)
}

// stop stops the member and closes its client.
func (m *member) stop(t *testing.T) {
	t.Helper()
	m.cancel()
	<-m.done
	require.ErrorIs(t, m.err, context.Canceled)
	require.NoError(t, m.client.Close())
}

// TestPartitionMovesShardsOnlyAfterSettle adds members that leave again within Settle, and then one that stays.
func TestPartitionMovesShardsOnlyAfterSettle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server, start := memory.NewServer(), time.Now()
		a := startMember(t, server, "a", nil)
		time.Sleep(settle/2 - 1)
		require.Zero(t, a.owns())
		time.Sleep(time.Nanosecond)
		require.Equal(t, shards, a.owns(), "shards should be acquired half of Settle after joining")
		for range 5 {
			b := startMember(t, server, "b", nil)
			time.Sleep(settle - 1)
			b.stop(t)
			require.Zero(t, b.owns())
			require.Equal(t, shards, a.owns())
		}
		time.Sleep(10 * settle)
		require.Empty(t, a.snapshot().canceled, "no shard should have moved")

		joined := time.Now()
		b := startMember(t, server, "b", nil)
		time.Sleep(settle - 1)
		require.Empty(t, a.snapshot().canceled)
		time.Sleep(time.Nanosecond)
		require.Equal(t, shards, a.owns()+b.owns(), "a handoff should take no time")
		require.NotEmpty(t, b.snapshot().started)
		for i, at := range a.snapshot().canceled {
			require.Equal(t, joined.Add(settle), at)
			require.Equal(t, joined.Add(settle), b.snapshot().started[i])
			require.ErrorIs(t, a.snapshot().causes[i], context.Canceled)
			require.NotErrorIs(t, a.snapshot().causes[i], recipes.ErrLost)
		}
		for _, at := range a.snapshot().started {
			require.Equal(t, start.Add(settle/2), at)
		}
		b.stop(t)
		require.Equal(t, shards, a.owns())
		a.stop(t)
		require.Empty(t, server.Left(""))
	})
}

// TestPartitionStartsWithoutMoves checks that members that join within half of Settle get their final shards
// immediately.
func TestPartitionStartsWithoutMoves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := memory.NewServer()
		var members []*member
		for _, name := range []string{"a", "b", "c"} {
			members = append(members, startMember(t, server, name, nil))
			time.Sleep(settle / 5)
		}
		time.Sleep(10 * settle)
		total := 0
		for _, m := range members {
			total += m.owns()
			require.Empty(t, m.snapshot().canceled)
			require.NotEmpty(t, m.snapshot().started)
		}
		require.Equal(t, shards, total)
		for _, m := range members { // cancel all first, so that none waits for a successor
			m.cancel()
		}
		began := time.Now()
		for _, m := range members {
			m.stop(t)
		}
		require.Less(t, time.Since(began), settle/2)
	})
}

// TestPartitionMovesOnlyAffectedShards starts as many members as shards, and replaces two at a time. The other
// members must keep their shards, however long the replacement takes.
func TestPartitionMovesOnlyAffectedShards(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := memory.NewServer()
		var members []*member
		for i := range shards {
			members = append(members, startMember(t, server, string(rune('a'+i)), nil))
		}
		shares := func() (owned []int, canceled int) {
			for _, m := range members {
				owned = append(owned, m.owns())
				canceled += len(m.snapshot().canceled)
			}
			slices.Sort(owned)
			return owned, canceled
		}
		time.Sleep(10 * settle)
		for _, absence := range []time.Duration{10 * settle, time.Minute, time.Hour} {
			owned, _ := shares()
			require.Equal(t, slices.Repeat([]int{1}, shards), owned)
			gone := members[:2]
			members = members[2:]
			_, before := shares()
			for _, m := range gone {
				m.stop(t)
				time.Sleep(absence)
			}
			owned, canceled := shares()
			require.Equal(t, []int{1, 1, 1, 1, 2, 2}, owned)
			require.Equal(t, before, canceled, "after %s", absence)
			for _, name := range []string{"x", "y"} {
				members = append(members, startMember(t, server, name+absence.String(), nil))
			}
			time.Sleep(10 * settle)
			_, canceled = shares()
			require.Equal(t, before+2, canceled)
		}
		for _, m := range members {
			m.cancel()
		}
		for _, m := range members {
			m.stop(t)
		}
	})
}

// TestPartitionCancelsWorkBeforeTakeover disconnects a member. Its work must be canceled at the deadline, one
// margin before another member takes over.
func TestPartitionCancelsWorkBeforeTakeover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server, link := memory.NewServer(), &memory.Link{}
		a := startMember(t, server, "a", link)
		time.Sleep(settle)
		require.Equal(t, shards, a.owns())
		b := startMember(t, server, "b", nil)
		time.Sleep(2 * settle)
		rest := a.owns()
		require.Equal(t, shards, rest+b.owns())
		link.StallReplies() // requests still arrive, including the one that closes the session
		handed := len(a.snapshot().canceled)
		for a.owns() > 0 {
			time.Sleep(ttl / 64)
		}
		lost := a.snapshot().canceled[handed]
		for i, at := range a.snapshot().canceled[handed:] {
			require.Equal(t, lost, at, "all work should be canceled at the same time")
			require.ErrorIs(t, a.snapshot().causes[handed+i], recipes.ErrLost)
		}
		for b.owns() < shards {
			time.Sleep(ttl / 64)
		}
		for _, at := range b.snapshot().started[shards-rest:] {
			require.Equal(t, lost.Add(ttl/8), at, "the takeover should follow one margin later")
		}
		link.Resume()
		time.Sleep(10 * settle)
		require.Equal(t, rest, a.owns(), "the member should have rejoined")
		require.Equal(t, shards, a.owns()+b.owns())
		require.NotEmpty(t, a.snapshot().errs)
		require.ErrorIs(t, a.snapshot().errs[0], recipes.ErrLost)
		a.stop(t)
		b.stop(t)
	})
}

// TestPartitionKeepsShardsWithoutSuccessor checks that shards stay with their owner if the new member cannot
// acquire them, and that a stopping member waits exactly Settle for such a successor.
func TestPartitionKeepsShardsWithoutSuccessor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server, link := memory.NewServer(), &memory.Link{}
		a := startMember(t, server, "a", nil)
		time.Sleep(settle)
		b := startMember(t, server, "b", link)
		time.Sleep(settle / 4)
		link.StallBoth() // b stays a member until its session expires
		time.Sleep(5 * settle)
		require.Equal(t, shards, a.owns())
		require.Empty(t, a.snapshot().canceled)
		link.Resume()
		time.Sleep(2 * settle)
		require.NotZero(t, b.owns(), "b should acquire shards after reconnecting")
		require.Equal(t, shards, a.owns()+b.owns())

		link.StallBoth()
		rest, ending := a.owns(), time.Now()
		a.cancel()
		time.Sleep(settle - 1)
		require.Equal(t, rest, a.owns())
		a.stop(t)
		require.Equal(t, settle, time.Since(ending))
		link.Resume()
		time.Sleep(settle)
		require.Equal(t, shards, b.owns())
		b.stop(t)
	})
}

func TestPartitionRetriesWhileUnreachable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server, link := memory.NewServer(), &memory.Link{}
		link.StallBoth()
		a := startMember(t, server, "a", link)
		time.Sleep(time.Minute)
		require.Zero(t, a.owns())
		require.Greater(t, len(a.snapshot().errs), 5)
		require.ErrorIs(t, a.snapshot().errs[0], recipes.ErrUnavailable)
		link.Resume()
		time.Sleep(10 * settle)
		require.Equal(t, shards, a.owns())
		a.stop(t)
	})
}

// TestPartitionBacksOffFailingWork runs work that fails immediately on one shard, and after a while on the other.
func TestPartitionBacksOffFailingWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := open(t, memory.NewServer(), &memory.Options{TTL: ttl})
		defer c.Close()
		var mu sync.Mutex
		calls, reported := [2]int{}, 0
		p, err := c.Partition("p", 2, &recipes.PartitionOptions{OnError: func(error) {
			mu.Lock()
			defer mu.Unlock()
			reported++
		}})
		require.NoError(t, err)
		ctx, cancel := context.WithTimeout(context.Background(), settle/2+time.Hour)
		defer cancel()
		err = p.Run(ctx, func(ctx context.Context, shard *recipes.Shard) error {
			mu.Lock()
			calls[shard.Index()]++
			mu.Unlock()
			if shard.Index() == 1 {
				time.Sleep(11 * time.Second)
			}
			return errors.New("work failed")
		})
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.Equal(t, calls[0]+calls[1], reported)
		require.InDelta(t, 3600/7.5, calls[0], 60, "the backoff should grow to 10 s")
		require.InDelta(t, 3600/11.1, calls[1], 3, "the backoff should reset after a long run")
	})
}

func TestPartitionReacquiresShardAfterGoexit(t *testing.T) {
	c := open(t, memory.NewServer(), nil)
	defer c.Close()
	p, err := c.Partition("p", 1, &recipes.PartitionOptions{Settle: 1})
	require.NoError(t, err)
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	var tokens []uint64
	err = p.Run(ctx, func(_ context.Context, shard *recipes.Shard) error {
		if tokens = append(tokens, shard.Token()); len(tokens) == 1 {
			runtime.Goexit()
		}
		cancel()
		return nil
	})
	require.ErrorIs(t, err, context.Canceled)
	require.Len(t, tokens, 2)
	require.Greater(t, tokens[1], tokens[0])
}
