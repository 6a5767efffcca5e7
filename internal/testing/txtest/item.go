package txtest

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/batch"
	"github.com/lockctl/lockctl/internal/dispatch"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes/driver"
)

// These tests hold each backend's txstore.ItemOps to the reference in package dispatch.

const (
	itemQueue   = "mail é%_"
	itemSession = "0123456789abcdef"
)

// An itemTest calls the operations on one queue, and fails the test after an error.
type itemTest struct {
	t        *testing.T
	ctx      context.Context
	ops      txstore.Ops
	now      time.Time // the worker's clock
	sequence uint64
}

func (e env) withItems(t *testing.T, run func(*itemTest)) {
	e.withBackend(t, e.name, func(ctx context.Context, b txstore.Backend) {
		require.NoError(t, b.Ops.OpenSession(ctx, itemSession, time.Hour))
		run(&itemTest{t: t, ctx: ctx, ops: b.Ops, now: time.Date(2100, 1, 1, 0, 0, 0, 0, time.UTC)})
	})
}

// storedItem returns an item with the given additional fields. Its owner and value imitate fields.
func storedItem(fields string) string {
	return `{"write":"W","by":{"label":"é\\,\"dead\":\"x\",\"value\":"},"at":"2020-01-01T00:00:00Z"` + fields +
		`,"value":{"a":"é","priority":9,"first":1,"attempts":3,"dead":"x","value":1}}`
}

func idOf(row txstore.Row) string {
	return strings.TrimPrefix(row.Queue.Name, itemQueue+driver.PartSeparator)
}

func (x *itemTest) swap(register driver.Queue, old uint64, value []byte) uint64 {
	row, err := x.ops.Swap(x.ctx, txstore.Write{Register: register, Old: old, Value: value})
	require.NoError(x.t, err)
	return row.Version
}

func (x *itemTest) put(id, fields string) {
	x.swap(txstore.ItemRegister(itemQueue, id), 0, []byte(storedItem(fields)))
}

func (x *itemTest) request(limit int) txstore.Take {
	x.sequence++
	return txstore.Take{
		Session: itemSession, Sequence: x.sequence, Queue: itemQueue, Limit: limit, Now: x.now,
		ID: fmt.Sprint(itemSession, "-", x.sequence), Value: []byte("{}"),
	}
}

// send checks that a request returns the items with the given IDs, in that order.
func (x *itemTest) send(request txstore.Take, want ...string) []txstore.TakenRows {
	x.t.Helper()
	taken, _, err := x.ops.TakeItems(x.ctx, request)
	require.NoError(x.t, err)
	require.Equal(x.t, want, idsOf(taken))
	return taken
}

func idsOf(taken []txstore.TakenRows) (ids []string) {
	for _, rows := range taken {
		ids = append(ids, idOf(rows.Claim))
	}
	return ids
}

func (x *itemTest) take(limit int, want ...string) []txstore.TakenRows {
	x.t.Helper()
	return x.send(x.request(limit), want...)
}

func (x *itemTest) complete(taken ...txstore.TakenRows) []bool {
	completed, err := x.ops.CompleteItems(x.ctx, completionsOf(taken), false)
	require.NoError(x.t, err)
	return completed
}

func (x *itemTest) peek() txstore.Peeked {
	p, err := x.ops.PeekItems(x.ctx, itemQueue, x.now)
	require.NoError(x.t, err)
	return p
}

// list returns the IDs of the items in a state, which it reads in small pages.
func (x *itemTest) list(state dispatch.State) (ids []string) {
	for page := (txstore.Page{Queue: itemQueue, State: state, Now: x.now, Limit: 2, Headers: true}); ; {
		rows, cursor, err := x.ops.PageItems(x.ctx, page)
		require.NoError(x.t, err)
		require.LessOrEqual(x.t, len(rows), page.Limit)
		for _, row := range rows {
			stored, err := x.ops.Get(x.ctx, row.Queue)
			require.NoError(x.t, err)
			require.Equal(x.t, string(dispatch.WithoutValue(stored.Value)), string(row.Value))
			require.Equal(x.t, stored.Version, row.Version)
			ids = append(ids, idOf(row))
		}
		page.Cursor = cursor
		if cursor == "" {
			return ids
		}
	}
}

func testItemOrder(t *testing.T, e env) {
	e.withItems(t, func(x *itemTest) {
		x.put("lowest", `,"priority":-9223372036854775808`)
		x.put("low", `,"priority":-2`)
		x.put("later", `,"due":"2100-01-01T00:00:01.5Z"`)
		x.put("sooner", `,"due":"2100-01-01T00:00:01Z"`)
		x.put("z", "")
		x.put("a", "")
		x.put("retry", `,"first":5,"attempts":1`)
		x.put("high", `,"priority":9223372036854775806`)
		x.put("highest", `,"priority":9223372036854775807`)
		x.put("dead", `,"priority":3,"attempts":1,"dead":"failed"`)
		x.swap(txstore.ItemRegister(itemQueue+"2", "other"), 0, []byte(storedItem("")))

		taken := x.take(4, "highest", "high", "retry", "z")
		require.NoError(t, x.ops.Leave(x.ctx, itemSession, taken[3].Claim.Key))
		x.now = x.now.Add(1200 * time.Millisecond)
		again := x.take(dispatch.MaxTake, "sooner", "z", "a", "low", "lowest")
		require.Greater(t, again[1].Claim.Revision, taken[3].Claim.Revision)
		require.Equal(t, taken[3].Item.Version, again[1].Item.Version, "the worker counts later attempts")

		p := x.peek()
		require.True(t, p.Claimed && !p.Ready)
		require.WithinDuration(t, x.now.Add(300*time.Millisecond), p.Due, time.Millisecond)
		x.now = x.now.Add(time.Second)
		require.True(t, x.peek().Ready)
		pause := x.swap(txstore.PauseRegister(itemQueue), 0, []byte("{}"))
		x.take(1)
		require.Equal(t, pause, x.peek().Pause.Version)
		require.Less(t, x.peek().PauseAge.Abs(), time.Hour)
		x.swap(txstore.PauseRegister(itemQueue), pause, nil)
		x.take(2, "later")
		require.Zero(t, x.peek().Due)
	})
}

func testItemStates(t *testing.T, e env) {
	e.withItems(t, func(x *itemTest) {
		x.swap(txstore.PauseRegister(itemQueue), x.swap(txstore.PauseRegister(itemQueue), 0, []byte("{}")), nil)
		require.False(t, x.peek().Ready || x.peek().Claimed)
		x.put("claimed", "")
		x.take(1, "claimed")
		for i := range 3 {
			x.put(fmt.Sprint("ready", i), fmt.Sprint(`,"priority":`, i+1))
			x.put(fmt.Sprint("delayed", i), fmt.Sprintf(`,"due":"%d-01-01T00:00:00Z"`, 2200-i))
			x.put(fmt.Sprint("dead", i), `,"due":"2200-01-01T00:00:00Z","dead":"failed"`)
		}
		x.swap(txstore.ItemRegister(itemQueue+"2", "other"), 0, []byte(storedItem("")))

		want := []dispatch.Tally{
			{Queue: itemQueue, Dead: 3, Claimed: 1, Delayed: 3, Ready: 3, Oldest: "ready0"}, {Queue: itemQueue + "2", Ready: 1, Oldest: "other"},
		}
		for prefix, want := range map[bool][]dispatch.Tally{false: want[:1], true: want} {
			tallies, err := x.ops.TallyItems(x.ctx, itemQueue, prefix, x.now)
			require.NoError(t, err)
			require.ElementsMatch(t, want, tallies)
		}
		require.Equal(t, []string{"claimed"}, x.list(dispatch.Claimed))
		require.Equal(t, []string{"ready2", "ready1", "ready0"}, x.list(dispatch.Ready))
		require.Equal(t, []string{"delayed2", "delayed1", "delayed0"}, x.list(dispatch.Delayed))
		require.ElementsMatch(t, []string{"dead0", "dead1", "dead2"}, x.list(dispatch.Dead))
		x.now = x.now.AddDate(98, 6, 0)
		require.Equal(t, []string{"ready2", "ready1", "ready0", "delayed2"}, x.list(dispatch.Ready))
		require.Equal(t, []string{"delayed1", "delayed0"}, x.list(dispatch.Delayed))

		snapshot, err := x.ops.ReadExcept(x.ctx, driver.Scope{Prefix: true}, []string{itemQueue})
		require.NoError(t, err)
		require.Len(t, snapshot.Rows, 2, "the claim, and the other queue's item")
	})
}

func testItemRequestsRepeated(t *testing.T, e env) {
	e.withItems(t, func(x *itemTest) {
		early := x.request(1)
		x.send(early)
		for _, id := range []string{"a", "b", "c"} {
			x.put(id, "")
		}
		x.send(early)
		request := x.request(2)
		taken, again := x.send(request, "a", "b"), x.send(request, "a", "b")
		for i := range taken {
			require.Equal(t, request.ClaimID(i+1), taken[i].Claim.ID)
			require.Equal(t, taken[i].Claim.Key, again[i].Claim.Key)
			require.Equal(t, taken[i].Item.Version, again[i].Item.Version)
			require.Equal(t, taken[i].Item.Value, again[i].Item.Value)
		}

		x.swap(txstore.ItemRegister(itemQueue, "b"), taken[1].Item.Version, []byte(storedItem("")))
		require.Equal(t, []bool{true, false}, x.complete(taken...))
		x.send(request, "b")
		x.put("a", "")
		x.take(3, "c", "a") // the replaced item is still claimed
		require.Equal(t, []bool{false, false}, x.complete(taken...))
		require.Len(t, x.list(dispatch.Claimed), 3)

		_, _, err := x.ops.EndSession(x.ctx, itemSession, false)
		require.NoError(t, err)
		_, _, err = x.ops.TakeItems(x.ctx, x.request(1))
		require.ErrorIs(t, err, driver.ErrSessionOver)
		require.True(t, x.peek().Ready && !x.peek().Claimed)
		require.Equal(t, []string{"c", "b", "a"}, x.list(dispatch.Ready))
	})
}

// testExpiredCreation checks that each request that can create a register honors Write.Until.
func testExpiredCreation(t *testing.T, e env) {
	e.withBackend(t, e.name, func(ctx context.Context, b txstore.Backend) {
		if b.Clock == nil {
			return
		}
		now, err := b.Clock(ctx)
		require.NoError(t, err)
		write := func(q driver.Queue, until time.Time) txstore.Write {
			return txstore.Write{Register: q, Value: []byte(storedItem("")), Until: until}
		}
		swap := func(w txstore.Write) error { _, err := b.Ops.Swap(ctx, w); return err }
		item := func(id string) driver.Queue { return txstore.ItemRegister(itemQueue, id) }
		for register, create := range map[driver.Queue]func(txstore.Write) error{
			{Space: driver.SpaceRegister, Name: "a"}: swap,
			item("a"):                                swap,
			item("b"):                                func(w txstore.Write) error { _, err := b.Ops.CreateItems(ctx, []txstore.Write{w}); return err },
			item("c"): func(w txstore.Write) error {
				_, err := b.Ops.SwapItems(ctx, []batch.Swap{{Old: driver.Entry{Queue: w.Register}, Value: w.Value, Until: w.Until}}, false)
				if errors.Is(err, dispatch.ErrUnsupported) {
					return swap(w)
				}
				return err
			},
		} {
			for _, attempt := range []struct {
				until time.Time
				want  error
			}{{now.Add(-time.Second), txstore.ErrExpired}, {now.Add(time.Hour), nil}} {
				require.ErrorIs(t, create(write(register, attempt.until)), attempt.want, "%q", register)
				row, err := b.Ops.Get(ctx, register)
				require.NoError(t, err)
				require.Equal(t, attempt.want == nil, row.Version != 0, "%q", register)
			}
		}
	})
}

// testItemChangesAreLogged checks what mirroring workers and the history depend on.
func testItemChangesAreLogged(t *testing.T, e env) {
	e.withItems(t, func(x *itemTest) {
		x.put("old", `,"dead":"failed"`)
		scope := driver.Scope{Prefix: true}
		snapshot, err := x.ops.Read(x.ctx, scope)
		require.NoError(t, err)
		var writes []txstore.Write
		for _, id := range []string{"z", "old", "a", "b", "c", "d", "e"} {
			writes = append(writes, txstore.Write{Register: txstore.ItemRegister(itemQueue, id), Value: []byte(storedItem(""))})
		}
		created, err := x.ops.CreateItems(x.ctx, writes)
		require.NoError(t, err)
		require.Equal(t, []bool{true, false, true, true, true, true, true}, created)
		x.complete(x.send(x.exchange(x.take(2, "z", "a")...), "b", "c")...)
		x.complete(x.send(x.exchange(x.take(1, "d")...), "e")...) // a backend may treat a single item differently

		batch, err := x.ops.Changes(x.ctx, scope, snapshot.Cursor)
		require.NoError(t, err)
		steps, versions := map[string][]string{}, map[string]uint64{}
		for _, c := range batch.Changes {
			id := idOf(c.Row)
			steps[id] = append(steps[id], string(c.Kind)+" "+c.Queue.Space)
			if c.Queue.Space == driver.SpaceItem {
				require.Equal(t, versions[id], c.Replaces)
				require.Greater(t, c.Version, c.Replaces)
				versions[id] = c.Version
			}
		}
		life := []string{"put item", "put claim", "put item", "delete item", "delete claim"}
		require.Equal(t, map[string][]string{"z": life, "a": life, "b": life, "c": life, "d": life, "e": life}, steps)
	})
}

// testItemHeaders checks that no stored data makes an operation fail, or hides an item from the workers.
func testItemHeaders(t *testing.T, e env) {
	e.withItems(t, func(x *itemTest) {
		x.put("", "") // its claim would be the pause
		for i, value := range []string{
			storedItem(""), storedItem(`,"first":7`), storedItem(`,"attempts":2`), storedItem(`,"after":"x"`), storedItem(`,"dead":""`),
			storedItem(`,"priority":99999999999999999999`), storedItem(`,"priority":9223372036854775808`), storedItem(`,"priority":"x"`),
			storedItem(`,"priority":1.5`), storedItem(`,"priority":-`), storedItem(`,"first":-1`), storedItem(`,"first":99999999999999999999`),
			storedItem(`,"due":"soon"`), storedItem(`,"due":7`), storedItem(`,"due":"2020-13-45T99:00:00Z"`),
			storedItem(`,"due":"2200-01-01T00:00:00+01:00"`), storedItem(`,"due":"2020-01-01T00:00:00.123456789Z"`),
			storedItem(`,"x":"` + "\x00\xff" + `"`), storedItem(`,"x":"` + strings.Repeat("y", 30_000) + `"`),
			`{"value":1,"dead":"x"}`, `{"write":"`, "\x00\xff",
		} {
			id := fmt.Sprint(i)
			want := []byte(value)
			version := x.swap(txstore.ItemRegister(itemQueue, id), 0, want)
			taken := x.take(2, id)[0]
			if dispatch.ReadHeader(want, version).Fresh {
				want, version = dispatch.FirstAttempt(want, version), taken.Claim.Revision
			}
			require.Equal(t, string(want), string(taken.Item.Value))
			require.Equal(t, version, taken.Item.Version, value)
			require.Equal(t, []bool{true}, x.complete(taken))
		}
		require.False(t, x.peek().Ready)
	})
}

// testItemPutsCombined checks that concurrent puts behave like separate ones, beside duplicates and other calls.
func testItemPutsCombined(t *testing.T, e env) {
	e.withItems(t, func(x *itemTest) {
		put := func(queue, id string) txstore.Call {
			return txstore.Call{Op: txstore.OpSwap, Write: &txstore.Write{Register: txstore.ItemRegister(queue, id), Value: []byte(storedItem(""))}}
		}
		x.put("old", "")
		calls := []txstore.Call{
			put(itemQueue, "z"), put(itemQueue, "old"), put(itemQueue, "z"), put("other", "z"), put(itemQueue, "a"), EnterCall(itemSession, 9, lockName),
		}
		results := runCombined(x.ctx, t, x.ops, calls...)
		for i, want := range []error{nil, driver.ErrConflict, driver.ErrConflict, nil, nil} {
			require.ErrorIs(t, results[i].Err, want, i)
			stored, err := x.ops.Get(x.ctx, calls[i].Write.Register)
			require.NoError(t, err)
			require.Equal(t, stored.Version, results[i].Own.Version, i)
		}
		require.NoError(t, results[5].Err)
		x.take(9, "old", "z", "a")
	})
}
