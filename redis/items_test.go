package redis_test

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/dispatch"
	"github.com/lockctl/lockctl/internal/testing/redisserver"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/redis"
)

const (
	itemKeys    = "{0}lockctl:recipes:locks:#"
	itemQueue   = "100% é"
	itemSession = "a1"
)

var itemNow = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)

// An itemEnv uses one work queue with the documented ACL rules.
type itemEnv struct {
	txstore.Ops
	t        *testing.T
	admin    *goredis.Client
	reader   txstore.ItemOps // may not write
	sequence uint64
}

func newItemEnv(t *testing.T) *itemEnv {
	t.Helper()
	server := redisserver.Start(t)
	open := func(user string, rules ...string) txstore.Ops {
		createUser(t, server, user, append(strings.Fields(documentedACL(false)), rules...)...)
		b, err := redis.Backend("redis://" + user + ":secret@" + server.Addr() + "?prefix=locks:")
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, b.Leaser.Close()) })
		return b.Ops
	}
	ops := open("writer")
	require.NoError(t, ops.OpenSession(t.Context(), itemSession, time.Hour))
	return &itemEnv{Ops: ops, t: t, admin: server.Client(t), reader: open("reader", "-@write")}
}

func itemWrite(id int, header string) txstore.Write {
	return txstore.Write{Register: txstore.ItemRegister(itemQueue, strconv.Itoa(id)), Value: []byte(`{"write":"w"` + header + `,"value":1}`)}
}

// put adds n items with consecutive IDs.
func (e *itemEnv) put(first, n int, header string) {
	var items []txstore.Write
	for i := range n {
		items = append(items, itemWrite(first+i, header))
	}
	for batch := range slices.Chunk(items, driver.MaxCreated) {
		_, err := e.CreateItems(e.t.Context(), batch)
		require.NoError(e.t, err)
	}
}

func (e *itemEnv) take(limit int, done ...txstore.Completion) (claims []txstore.Completion) {
	e.sequence++
	taken, _, err := e.TakeItems(e.t.Context(), txstore.Take{
		Session: itemSession, Sequence: e.sequence, Queue: itemQueue, Limit: limit, Now: itemNow, ID: fmt.Sprint("c", e.sequence), Completions: done,
	})
	require.NoError(e.t, err)
	for _, rows := range taken {
		claims = append(claims, txstore.Completion{Claim: rows.Claim.Key, Version: rows.Item.Version})
	}
	return claims
}

// drain acknowledges all available items, and returns their names in order.
func (e *itemEnv) drain() (names []string) {
	for ctx := testContext(e.t); ; {
		claims := e.take(dispatch.MaxTake)
		_, err := e.CompleteItems(ctx, claims, false)
		require.NoError(e.t, err)
		for _, c := range claims {
			names = append(names, c.Claim.Queue.Name)
		}
		peeked, err := e.PeekItems(ctx, itemQueue, itemNow)
		require.NoError(e.t, err)
		if !peeked.Ready {
			return names
		}
	}
}

// asOldRelease undoes the changes that write makes to the item index.
func (e *itemEnv) asOldRelease(write func()) {
	require.NoError(e.t, e.admin.ZUnionStore(e.t.Context(), "saved", &goredis.ZStore{Keys: []string{itemKeys + "items"}}).Err())
	write()
	require.NoError(e.t, e.admin.ZUnionStore(e.t.Context(), itemKeys+"items", &goredis.ZStore{Keys: []string{"saved"}}).Err())
}

func (e *itemEnv) deleteKey(suffix string) {
	require.NoError(e.t, e.admin.Del(e.t.Context(), itemKeys+suffix).Err())
}

func (e *itemEnv) rows(space string) []txstore.Row {
	snapshot, err := e.Read(e.t.Context(), driver.Scope{Space: space, Name: itemQueue, Prefix: true})
	require.NoError(e.t, err)
	return snapshot.Rows
}

// expected returns the names of the items in each state, in delivery order, without using the item index.
func (e *itemEnv) expected() map[dispatch.State][]string {
	names, items, claims := map[dispatch.State][]string{}, e.rows(driver.SpaceItem), e.rows(driver.SpaceClaim)
	slices.SortStableFunc(items, func(a, b txstore.Row) int {
		return dispatch.ReadHeader(a.Value, a.Version).Compare(dispatch.ReadHeader(b.Value, b.Version))
	})
	for _, item := range items {
		state := dispatch.Ready
		switch header := dispatch.ReadHeader(item.Value, item.Version); {
		case header.Dead:
			state = dispatch.Dead
		case slices.ContainsFunc(claims, func(c txstore.Row) bool { return c.Queue.Name == item.Queue.Name }):
			state = dispatch.Claimed
		case header.Due.After(itemNow):
			state = dispatch.Delayed
		}
		names[state] = append(names[state], item.Queue.Name)
	}
	return names
}

func (e *itemEnv) requireListed(ops txstore.ItemOps) {
	want := e.expected()
	tallies, err := ops.TallyItems(e.t.Context(), itemQueue, false, itemNow)
	require.NoError(e.t, err)
	got := cmp.Or(tallies...)
	for state, n := range map[dispatch.State]int{dispatch.Dead: got.Dead, dispatch.Claimed: got.Claimed, dispatch.Delayed: got.Delayed, dispatch.Ready: got.Ready} {
		var names []string
		for page, more := (txstore.Page{Queue: itemQueue, State: state, Now: itemNow, Limit: 5}), true; more; more = page.Cursor != "" {
			var rows []txstore.Row
			rows, page.Cursor, err = ops.PageItems(e.t.Context(), page)
			require.NoError(e.t, err)
			for _, row := range rows {
				names = append(names, row.Queue.Name)
			}
		}
		require.ElementsMatch(e.t, want[state], names, state)
		require.Len(e.t, names, n, state)
	}
}

var itemHeaders = strings.Fields(`
	,"priority":1 ,"priority":-1 ,"priority":+02 ,"priority":-0 ,"priority":1.5 ,"priority":9223372036854775806
	,"priority":9223372036854775807 ,"priority":9223372036854775808 ,"priority":-9223372036854775808
	,"priority":-9223372036854775807 ,"priority":-9223372036854775809 ,"first":7 ,"first":0 ,"first":+3 ,"first":2251799813685247
	,"first":2251799813685248 ,"attempts":2 ,"dead":"" ,"dead":"x" ,"dead":1 ,"value":0,"dead":"x"
	,"due":"2030-01-01T00:00:00Z" ,"due":"2030-01-01T00:00:00.000000001Z" ,"due":"2029-12-31T23:59:59.5Z","priority":3
	,"due":"2032-02-29T00:00:00Z" ,"due":"2100-02-29T00:00:00Z" ,"due":"2031-13-01T00:00:00Z" ,"due":"2031-01-01T24:00:00Z"
	,"due":"2031-01-01T00:00:00+01:00" ,"due":"9999-12-31T23:59:59Z" ,"due":"0001-01-01T00:00:00Z" ,"due":"2031-01-01T00:00:00.Z"`)

func TestItemHeadersMatchReference(t *testing.T) {
	t.Parallel()
	e := newItemEnv(t)
	for i, header := range itemHeaders {
		e.put(i, 1, header)
	}
	e.requireListed(e.reader)
	require.Equal(t, e.expected()[dispatch.Ready], e.drain())
}

// randomWrite runs one of the operations that can change an item's state.
func (e *itemEnv) randomWrite(random *rand.Rand) {
	ctx, w := e.t.Context(), itemWrite(random.IntN(12), []string{"", itemHeaders[random.IntN(len(itemHeaders))]}[random.IntN(2)])
	row, err := e.Get(ctx, w.Register)
	require.NoError(e.t, err)
	w.Old = row.Version
	claim := txstore.Key{Queue: driver.Queue{Space: driver.SpaceClaim, Name: w.Register.Name}, Revision: 1, ID: "gone"}
	for _, c := range e.rows(driver.SpaceClaim) {
		if c.Queue == claim.Queue {
			claim = c.Key
		}
	}
	switch op := random.IntN(14); {
	case op == 0:
		e.take(2)
	case op == 1:
		e.sequence++
		_, err = e.Enter(ctx, txstore.Enter{Session: itemSession, Sequence: e.sequence, Queue: claim.Queue, ID: fmt.Sprint("c", e.sequence)})
	case op == 2:
		_, err = e.Delete(ctx, []txstore.Write{w})
	case op == 3:
		err = e.Complete(ctx, claim, w)
	case op == 4:
		_, err = e.CompleteItems(ctx, []txstore.Completion{{Claim: claim, Version: w.Old}}, false)
	case op == 5 && claim.ID != "gone":
		err = e.Leave(ctx, itemSession, claim)
	case op == 6 && claim.ID != "gone":
		_, _, err = e.EndSession(ctx, itemSession, false)
		require.NoError(e.t, e.OpenSession(ctx, itemSession, time.Hour))
	case op == 7:
		e.take(2, txstore.Completion{Claim: claim, Version: w.Old})
	default:
		_, err = e.Swap(ctx, w)
	}
	require.NoError(e.t, err)
}

// TestItemIndexFollowsAllWrites lists with the read-only user, which cannot hide a fault by rebuilding the index.
func TestItemIndexFollowsAllWrites(t *testing.T) {
	t.Parallel()
	e, random := newItemEnv(t), rand.New(rand.NewPCG(1, 2))
	for i := range 400 {
		if i%4 == 0 {
			e.asOldRelease(func() {
				for range 6 {
					e.randomWrite(random)
				}
			})
			e.take(1)
		}
		e.randomWrite(random)
		e.requireListed(e.reader)
	}
	for _, row := range e.rows(driver.SpaceItem) {
		_, err := e.Swap(t.Context(), txstore.Write{Register: row.Queue, Old: row.Version})
		require.NoError(t, err)
	}
	require.Empty(t, e.admin.ZRange(t.Context(), itemKeys+"items", 0, -1).Val())
}

func TestItemIndexRecovers(t *testing.T) {
	t.Parallel()
	const n = 2100 // every kind of maintenance needs several steps
	for name, damage := range map[string]func(*itemEnv){
		"long log":      func(e *itemEnv) { e.asOldRelease(func() { e.put(n, 1000, `,"priority":1`) }) },
		"deleted index": func(e *itemEnv) { e.deleteKey("items") },
		"expired log": func(e *itemEnv) {
			e.asOldRelease(func() { e.put(n, 1, `,"priority":1`) })
			e.deleteKey("log:item")
		},
		"restored rows": func(e *itemEnv) {
			require.NoError(e.t, e.admin.Copy(e.t.Context(), itemKeys+"data", "data", 0, true).Err())
			require.NoError(e.t, e.admin.Copy(e.t.Context(), itemKeys+"index", "index", 0, true).Err())
			e.drain()
			e.put(n, 1, "")
			require.NoError(e.t, e.admin.Rename(e.t.Context(), "data", itemKeys+"data").Err())
			require.NoError(e.t, e.admin.Rename(e.t.Context(), "index", itemKeys+"index").Err())
		},
		"missing slots": func(e *itemEnv) {
			require.NoError(e.t, e.admin.ZRemRangeByRank(e.t.Context(), itemKeys+"items", 100, 200).Err())
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			e := newItemEnv(t)
			e.put(0, n, `,"due":"2020-01-01T00:00:00Z"`)
			damage(e)
			_, err := e.reader.TallyItems(t.Context(), "", true, itemNow)
			require.ErrorIs(t, err, dispatch.ErrUnsupported)

			require.NoError(t, e.admin.ConfigSet(t.Context(), "maxmemory", "1").Err())
			_, err = e.CreateItems(t.Context(), []txstore.Write{itemWrite(-1, "")})
			require.ErrorIs(t, err, driver.ErrRefused)
			require.Equal(t, e.expected()[dispatch.Ready], e.drain())
			require.Zero(t, e.admin.Exists(t.Context(), itemKeys+"items").Val())
			e.requireListed(e.reader)
		})
	}
}

func TestItemIndexServesReadOnlyUser(t *testing.T) {
	t.Parallel()
	e := newItemEnv(t)
	e.put(0, 3, "")
	e.deleteKey("log:item")
	e.requireListed(e.reader)

	e.asOldRelease(func() {
		_, err := e.Swap(t.Context(), txstore.Write{Register: txstore.ItemRegister("other", "1"), Value: []byte("1")})
		require.NoError(t, err)
	})
	e.requireListed(e.reader)

	e.asOldRelease(func() { e.take(1) })
	_, _, err := e.reader.PageItems(t.Context(), txstore.Page{Queue: itemQueue, State: dispatch.Ready, Limit: 1})
	require.ErrorIs(t, err, dispatch.ErrUnsupported)
	e.requireListed(e)
	e.requireListed(e.reader)
}

func TestItemsOfManyQueuesArePaged(t *testing.T) {
	t.Parallel()
	e, queues := newItemEnv(t), make([]string, 200)
	for i := range queues {
		queues[i] = strconv.Itoa(i)
		_, err := e.Swap(t.Context(), txstore.Write{Register: txstore.ItemRegister(queues[i], "a"), Value: []byte("1")})
		require.NoError(t, err)
	}
	tallies, err := e.TallyItems(t.Context(), "", true, itemNow)
	require.NoError(t, err)
	require.Len(t, tallies, len(queues))
	require.Equal(t, dispatch.Tally{Queue: "0", Ready: 1, Oldest: "a"}, tallies[0])
	snapshot, err := e.ReadExcept(t.Context(), driver.Scope{Prefix: true}, queues[10:])
	require.NoError(t, err)
	require.Len(t, snapshot.Rows, 10)
}

func TestAcknowledgmentDuringARebuild(t *testing.T) {
	t.Parallel()
	e := newItemEnv(t)
	e.put(0, 2100, "") // the rebuild needs several steps
	claims := e.take(1)
	e.put(9999, 1, `,"priority":1`) // the last step finds it
	e.deleteKey("items")
	require.Empty(t, e.take(1, claims...))
	require.Equal(t, e.expected()[dispatch.Ready], e.drain())
}
