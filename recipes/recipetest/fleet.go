package recipetest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
)

const (
	partitionName = "jobs"
	shardCount    = 16
	// shortSettle makes members rebalance quickly.
	shortSettle = 40 * time.Millisecond
)

// noOwners is the owners string of a partition without members. An owners string has one byte per shard: the initial
// of the member's name, or '.' for none.
var noOwners = strings.Repeat(".", shardCount)

// balanced reports whether all shards are divided evenly among members, which has one initial per member.
func balanced(owners, members string) bool {
	if members == "" {
		return owners == noOwners
	}
	total := 0
	for _, member := range members {
		n := strings.Count(owners, string(member))
		if n != shardCount/len(members) && n != (shardCount+len(members)-1)/len(members) {
			return false
		}
		total += n
	}
	return total == shardCount
}

func partition(t testing.TB, c *recipes.Client, opts *recipes.PartitionOptions) *recipes.Partition {
	t.Helper()
	p, err := c.Partition(partitionName, shardCount, opts)
	require.NoError(t, err)
	return p
}

// runPartition calls p.Run in the background. stop cancels the call and requires it to return context.Canceled.
func runPartition(t testing.TB, p *recipes.Partition, work func(context.Context, *recipes.Shard) error) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	run := runAsync(func() error { return p.Run(ctx, work) })
	return func() {
		t.Helper()
		cancel()
		require.ErrorIs(t, run.Wait(t).Err, context.Canceled)
	}
}

// A fleet runs the members of a partition and tracks their work. It fails the test if two members work on a shard
// concurrently, or if a shard's fencing token does not increase.
type fleet struct {
	t testing.TB

	mu         sync.Mutex
	workers    map[int]shardWorker   // by shard
	lastToken  map[int]uint64        // by shard
	starts     int                   // how many times work has started
	cancels    map[string]int        // by member, how many times work was canceled
	lostAt     map[int]time.Time     // by shard, when work last detected a loss
	startedAt  map[int]time.Time     // by shard, when work last started
	mayOverlap map[string]bool       // see allowOverlap
	gates      map[int]chan struct{} // by shard; canceled work returns only after its gate is closed
}

type shardWorker struct {
	member string
	token  uint64
}

func newFleet(t testing.TB) *fleet {
	return &fleet{
		t: t, workers: map[int]shardWorker{}, lastToken: map[int]uint64{}, cancels: map[string]int{}, mayOverlap: map[string]bool{},
		lostAt: map[int]time.Time{}, startedAt: map[int]time.Time{},
	}
}

type fleetMember struct {
	client  *recipes.Client
	cancel  context.CancelCauseFunc
	done    chan struct{}
	err     error // returned by Run
	errs    int   // number of OnError calls; guarded by fleet.mu
	onError func(error)
}

// join runs a member until it is stopped or the test ends.
func (f *fleet) join(c *recipes.Client, name string) *fleetMember {
	f.t.Helper()
	m := &fleetMember{client: c, done: make(chan struct{})}
	p := partition(f.t, c, &recipes.PartitionOptions{
		Member: name, Settle: shortSettle,
		OnError: func(err error) {
			f.mu.Lock()
			m.errs++
			onError := m.onError
			f.mu.Unlock()
			if onError != nil {
				onError(err)
			}
		},
	})
	ctx, cancel := context.WithCancelCause(context.Background())
	m.cancel = cancel
	go func() {
		defer close(m.done)
		m.err = p.Run(ctx, func(ctx context.Context, shard *recipes.Shard) error { return f.work(ctx, name, shard) })
	}()
	f.t.Cleanup(func() {
		f.unblockStops()
		cancel(nil)
		await(f.t, m.done, "a member to exit")
	})
	return m
}

var errStopping = errors.New("stopping")

// stop cancels the member and waits for Run to return.
func (m *fleetMember) stop(t testing.TB) {
	t.Helper()
	m.cancel(errStopping)
	await(t, m.done, "a member to exit")
	require.ErrorIs(t, m.err, errStopping)
}

// work is the work function of every member. It blocks until ctx is canceled and the shard's gate, if any, is closed.
func (f *fleet) work(ctx context.Context, name string, shard *recipes.Shard) error {
	i, worker := shard.Index(), shardWorker{name, shard.Token()}
	f.mu.Lock()
	if other, busy := f.workers[i]; busy && !f.mayOverlap[other.member] {
		f.t.Errorf("shard %d has two workers, %s and %s", i, other.member, name)
	}
	if worker.token <= f.lastToken[i] {
		f.t.Errorf("shard %d: token %d after %d", i, worker.token, f.lastToken[i])
	}
	f.workers[i], f.lastToken[i] = worker, worker.token
	f.starts++
	f.startedAt[i] = time.Now()
	f.mu.Unlock()

	<-ctx.Done()
	at := time.Now()
	f.mu.Lock()
	f.cancels[name]++
	if errors.Is(context.Cause(ctx), recipes.ErrLost) {
		f.lostAt[i] = at
	}
	gate := f.gates[i]
	f.mu.Unlock()
	if gate != nil {
		<-gate
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.workers[i] == worker {
		delete(f.workers, i)
	}
	return ctx.Err()
}

// blockStops keeps canceled work from returning until unblockStops is called.
func (f *fleet) blockStops() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.gates = map[int]chan struct{}{}
	for i := range shardCount {
		f.gates[i] = make(chan struct{})
	}
}

// unblockStops lets canceled work return on the given shard, or on all shards if none is given.
func (f *fleet) unblockStops(shards ...int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for i, gate := range f.gates {
		if len(shards) == 0 || i == shards[0] {
			close(gate)
			delete(f.gates, i)
		}
	}
}

// allowOverlap lets the member's work overlap with its successor's. When a test forces a session to end, its owner is
// notified no earlier than the other members.
func (f *fleet) allowOverlap(name string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.mayOverlap[name] = true
}

// owners returns the owners string for the work that is running.
func (f *fleet) owners() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	owners := []byte(noOwners)
	for i, p := range f.workers {
		owners[i] = p.member[0]
	}
	return string(owners)
}

// waitForBalance waits until the shards are divided evenly among members, and returns the owners string.
func (f *fleet) waitForBalance(members string) string {
	f.t.Helper()
	var owners string
	eventually(f.t, fmt.Sprintf("even shares of %q", members), func() bool {
		owners = f.owners()
		return balanced(owners, members)
	})
	return owners
}

func (f *fleet) waitForOwners(owners string) {
	f.t.Helper()
	eventually(f.t, fmt.Sprintf("owners %s", owners), func() bool { return f.owners() == owners })
}

// count calls read with f.mu held.
func (f *fleet) count(read func() int) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return read()
}

func (f *fleet) startCount() int { return f.count(func() int { return f.starts }) }

// waitForCancels waits until the member's work has been canceled the given number of times.
func (f *fleet) waitForCancels(name string, times int) {
	f.t.Helper()
	eventually(f.t, fmt.Sprintf("%s's work to be canceled %d times", name, times), func() bool {
		return f.count(func() int { return f.cancels[name] }) == times
	})
}

// readOwners returns owners strings for the current and next owners that Partition.Owners reports.
func readOwners(t testing.TB, p *recipes.Partition) (owners, next string) {
	t.Helper()
	list, err := p.Owners(testContext(t))
	require.NoError(t, err)
	require.Len(t, list, shardCount)
	for i, o := range list {
		require.Equal(t, i, o.Shard)
		require.Equal(t, o.Member != "", o.Token != 0)
		owners, next = owners+initial(o.Member), next+initial(o.Next)
	}
	return owners, next
}

// waitForPublishedShards waits until the shards that the members publish match the work that is running.
func (f *fleet) waitForPublishedShards(c *recipes.Client) {
	f.t.Helper()
	eventually(f.t, "the members to publish their shards", func() bool {
		objects, err := c.Objects(context.Background(), recipes.Filter{Prefix: partitionName})
		require.NoError(f.t, err)
		published := []byte(noOwners)
		for _, e := range objects[0].Entries {
			var state struct {
				Member string
				Has    []int
			}
			require.NoError(f.t, json.Unmarshal(e.Published, &state))
			for _, shard := range state.Has {
				published[shard] = state.Member[0]
			}
		}
		return string(published) == f.owners()
	})
}

func initial(member string) string {
	if member == "" {
		return "."
	}
	return member[:1]
}
