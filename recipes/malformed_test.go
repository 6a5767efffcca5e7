package recipes_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/text/strictjson"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
)

// A foreignWriter stands for another program that writes arbitrary data to the backend.
type foreignWriter struct {
	t       testing.TB
	store   driver.Store
	session driver.Session
}

// openWithForeignWriter returns a client and a foreignWriter for the same backend. Both are closed when the test
// ends.
func openWithForeignWriter(t *testing.T) (*recipes.Client, foreignWriter) {
	t.Helper()
	server := memory.NewServer()
	store, err := memory.NewStore(server, nil)
	require.NoError(t, err)
	session, err := store.Connect(t.Context())
	require.NoError(t, err)
	c := open(t, server, nil)
	t.Cleanup(func() {
		c.Close()
		require.NoError(t, session.Close(context.Background()))
	})
	return c, foreignWriter{t, store, session}
}

// put gives a register the given raw value.
func (w foreignWriter) put(space, name, value string) {
	w.t.Helper()
	current, err := w.store.Swap(w.t.Context(), driver.Entry{Queue: driver.Queue{Space: space, Name: name}}, []byte(value))
	if errors.Is(err, driver.ErrConflict) {
		_, err = w.store.Swap(w.t.Context(), current, []byte(value))
	}
	require.NoError(w.t, err)
}

// enter adds a queue entry with the given raw value.
func (w foreignWriter) enter(space, name, value string) {
	w.t.Helper()
	_, _, err := w.session.Enter(w.t.Context(), driver.Queue{Space: space, Name: name}, []byte(value))
	require.NoError(w.t, err)
}

func nested(levels int) string { return strings.Repeat("[", levels) + strings.Repeat("]", levels) }

// depth returns the nesting depth of a decoded JSON value.
func depth(value any) int {
	deepest := -1
	switch v := value.(type) {
	case []any:
		for _, part := range v {
			deepest = max(deepest, depth(part))
		}
	case map[string]any:
		for _, part := range v {
			deepest = max(deepest, depth(part))
		}
	}
	return deepest + 1
}

func TestMalformedItemsBecomeDeadLetters(t *testing.T) {
	t.Parallel()
	c, other := openWithForeignWriter(t)
	for id, item := range map[string]struct{ value, why string }{
		"zone":     {`{"write":"x","at":"2026-03-01T12:00:00+24:00","value":7}`, "invalid UTC offset"},
		"year":     {`{"write":"x","at":"9999-12-31T23:59:59-01:00","value":7}`, "year 10000"},
		"due":      {`{"write":"x","at":"2026-03-01T12:00:00Z","due":"0000-01-01T00:00:00+01:00"}`, "year -1"},
		"attempts": {`{"write":"x","attempts":-2000000000,"value":7}`, "attempt count is -2000000000"},
		"huge":     {`{"write":"x","priority":` + strings.Repeat("9", 10_000) + `,"value":7}`, "…"},
		"text":     {"\xff\x00", "invalid character"},
		"deep":     {nested(100_000), "exceeded max depth"},
		"":         {`{"write":"x","value":7}`, "ID is missing"},
	} {
		name := "q-" + id
		other.put(driver.SpaceItem, name+"\x00"+id, item.value)
		q, err := recipes.NewQueue[int](c, name, nil)
		require.NoError(t, err)
		dead, err := q.DeadLetters(t.Context())
		require.NoError(t, err)
		require.Len(t, dead, 1)
		require.Equal(t, id, dead[0].ID)
		require.Contains(t, dead[0].Dead, item.why)
		require.Less(t, len(dead[0].Dead), 300)

		_, err = q.Put(t.Context(), 1, nil)
		require.NoError(t, err)
		good, err := q.Take(t.Context())
		require.NoError(t, err, id)
		require.Equal(t, 1, good.Value)
		require.NoError(t, good.Ack(t.Context()))
		if id != "" { // an item without an ID can be removed only with Client.Remove
			require.ErrorIs(t, q.Revive(t.Context(), id), recipes.ErrConflict)
			require.NoError(t, q.Remove(t.Context(), id))
		}
	}
}

// TestLegacyItemIsDelivered processes an existing item whose value Put would reject.
func TestLegacyItemIsDelivered(t *testing.T) {
	t.Parallel()
	c, other := openWithForeignWriter(t)
	value := "[\"caf\xe9\"," + nested(300) + "]"
	other.put(driver.SpaceItem, "q\x00old", `{"write":"x","at":"2026-03-01T12:00:00Z","value":`+value+"}")
	q, err := recipes.NewQueue[json.RawMessage](c, "q", &recipes.QueueOptions{MaxAttempts: 2})
	require.NoError(t, err)
	for range 2 {
		item, err := q.Take(t.Context())
		require.NoError(t, err)
		require.Equal(t, value, string(item.Value))
		require.NoError(t, item.Return(t.Context(), 0))
	}
	dead, err := q.DeadLetters(t.Context())
	require.NoError(t, err)
	require.Equal(t, value, string(dead[0].Value))
	require.Empty(t, strictjson.Problem(dead[0].Raw))
	require.NoError(t, q.Revive(t.Context(), "old"))
	_, err = q.Put(t.Context(), json.RawMessage(value), nil)
	require.ErrorIs(t, err, recipes.ErrInvalid)
}

// TestStrictJSONAppliesOnlyToNewValues checks that values that strict parsers reject cannot be created, but can
// still be updated if they exist.
func TestStrictJSONAppliesOnlyToNewValues(t *testing.T) {
	t.Parallel()
	c, other := openWithForeignWriter(t)
	r, err := recipes.NewRegister[[]json.RawMessage](c, "new")
	require.NoError(t, err)
	for value, why := range map[string]string{"\"caf\xe9\"": "not valid UTF-8 at byte 5", nested(200): "nested 201 levels deep"} {
		_, err = r.CompareAndSwap(t.Context(), 0, []json.RawMessage{json.RawMessage(value)})
		require.ErrorIs(t, err, recipes.ErrInvalid)
		require.ErrorContains(t, err, why)
		g, err := c.Group("g")
		require.NoError(t, err)
		_, err = g.Join(t.Context(), []json.RawMessage{json.RawMessage(value)})
		require.ErrorIs(t, err, recipes.ErrInvalid)

		name := fmt.Sprint("old-", len(why))
		other.put(driver.SpaceRegister, name, `{"id":"x","value":[`+value+`]}`)
		old, err := recipes.NewRegister[[]json.RawMessage](c, name)
		require.NoError(t, err)
		for range 2 {
			written, err := old.Update(t.Context(), func(all []json.RawMessage) ([]json.RawMessage, error) {
				require.Equal(t, value, string(all[0]))
				return append(all, json.RawMessage("1")), nil
			})
			require.NoError(t, err)
			require.Equal(t, value, string(written.Value[0]))
		}
	}
}

// TestObjectsToleratesMalformedData fills every space with malformed data. All objects must still encode as strict
// JSON, and the valid object must be listed too.
func TestObjectsToleratesMalformedData(t *testing.T) {
	t.Parallel()
	c, other := openWithForeignWriter(t)
	bad := "{\"caf\xe9\":[1e999," + nested(300) + "]}"
	const time10000 = `"9999-12-31T23:59:59-01:00"`
	spaces := []string{
		driver.SpaceRegister, driver.SpaceCounter, driver.SpaceLimit, driver.SpaceLatch, driver.SpaceBarrier, driver.SpaceResult,
		driver.SpaceJob, driver.SpaceRate, driver.SpaceRefused, driver.SpaceRound,
	}
	values := []string{
		"\xff", "null", "[]", `{"id":1}`, nested(100_000), `{"id":"x","at":` + time10000 + `,"value":` + bad + `}`, `{"id":"x","value":-1}`,
		`{"value":{"total":-1,"left":-2,"count":-3,"members":[]}}`, `{"value":[{"key":"caf` + "\xe9" + `"},{"key":7}]}`,
	}
	for _, space := range spaces {
		for i, value := range values {
			other.put(space, fmt.Sprint(i), value)
		}
	}
	entry := `{"kind":"caf` + "\xe9" + `","program":"` + "\xff" + `","since":` + time10000 + `,"published":` + bad + `,"permits":-9,"limit":-9}`
	for _, space := range []string{
		driver.SpaceLock, driver.SpaceGroup, driver.SpaceTurn, driver.SpaceDoubleBarrier, driver.SpacePartition, driver.SpaceOnce + "\x00k",
		driver.SpaceClaim + "\x00i", driver.SpaceShard + "\x000",
	} {
		space, part, found := strings.Cut(space, "\x00")
		if found {
			part = "\x00" + part
		}
		for i, value := range append(values, entry) {
			other.enter(space, fmt.Sprint(i)+part, value)
		}
	}
	g, err := c.Group("good")
	require.NoError(t, err)
	m, err := g.Join(t.Context(), "hello")
	require.NoError(t, err)

	objects, err := c.Objects(t.Context(), recipes.Filter{})
	require.NoError(t, err)
	require.Greater(t, len(objects), len(spaces)*len(values))
	seen := false
	for _, o := range objects {
		require.Less(t, len(o.Summary(time.Now())), 1000)
		seen = seen || o.Name == "good"
		w, _ := recipes.WrittenOf(o.State)
		line, err := json.Marshal([]any{o, w.At.UTC()})
		require.NoError(t, err, "%s %q", o.Kind, o.Name)
		require.True(t, utf8.Valid(line), "%s %q", o.Kind, o.Name)
		var all any
		require.NoError(t, json.Unmarshal(line, &all), "%s %q", o.Kind, o.Name)
		require.Less(t, depth(all), 250, "%s %q", o.Kind, o.Name)
	}
	require.True(t, seen)
	require.NoError(t, m.Leave(t.Context()))
}

// TestMalformedEntriesDoNotHideOthers checks that thousands of valid entries can be listed, watched and taken
// despite a few malformed ones.
func TestMalformedEntriesDoNotHideOthers(t *testing.T) {
	t.Parallel()
	const good = 2000
	c, other := openWithForeignWriter(t)
	bad := []string{"\xff", `{"write":"x","at":"2026-03-01T12:00:00+24:00","value":7}`, `{"write":"x","at":"9999-12-31T23:59:59-01:00","value":7}`, nested(20_000)}
	put := func(name, value string) {
		other.put(driver.SpaceRegister, name, value)
		other.put(driver.SpaceItem, "q\x00"+name, value)
	}
	for i := range good {
		if i < len(bad) {
			put(fmt.Sprint("bad-", i), bad[i])
		}
		put(fmt.Sprint(i), fmt.Sprintf(`{"id":"x","write":"x","at":"2026-03-01T12:00:00Z","value":%d}`, i))
	}
	readable := func(o recipes.Object) int {
		line, err := json.Marshal(o)
		require.NoError(t, err, o.Name)
		require.True(t, utf8.Valid(line), o.Name)
		if state, ok := o.State.(recipes.RegisterState); ok && string(state.Value) == o.Name {
			return 1
		}
		return 0
	}
	objects, err := c.Objects(t.Context(), recipes.Filter{})
	require.NoError(t, err)
	listed := 0
	for _, o := range objects {
		listed += readable(o)
	}
	require.Equal(t, good, listed)
	watched := 0
	for change, err := range c.Watch(t.Context(), recipes.Filter{}) {
		require.NoError(t, err)
		require.NotEqual(t, recipes.WatchLost, change.Kind, "%v", change.Err)
		if change.Kind == recipes.WatchSynced {
			break
		}
		watched += readable(change.Object)
	}
	require.Equal(t, good, watched)
	q, err := recipes.NewQueue[int](c, "q", nil)
	require.NoError(t, err)
	for want := range 20 {
		item, err := q.Take(t.Context())
		require.NoError(t, err)
		require.Equal(t, want, item.Value)
		require.NoError(t, item.Ack(t.Context()))
	}
}

// TestMalformedStateCanBeRemoved checks that the error for malformed state explains how to recover, and that the
// advice works.
func TestMalformedStateCanBeRemoved(t *testing.T) {
	t.Parallel()
	c, other := openWithForeignWriter(t)
	for _, bad := range []string{"\xff", `{"id":"x","value":{"total":1,"left":2,"count":-1}}`, `{"id":"x","value":9000000000000000000}`} {
		for space, use := range map[string]struct {
			kind recipes.Kind
			call func() error
		}{
			driver.SpaceLatch: {recipes.KindLatch, func() error {
				l, err := c.Latch("a", 1)
				require.NoError(t, err)
				_, err = l.CountDown(t.Context())
				return err
			}},
			driver.SpaceLimit: {recipes.KindSemaphore, func() error {
				s, err := c.Semaphore("a", 1, nil)
				require.NoError(t, err)
				h, err := s.TryLock(t.Context())
				if err == nil {
					err = h.Unlock(t.Context())
				}
				return err
			}},
			driver.SpaceRound: {recipes.KindDoubleBarrier, func() error {
				b, err := c.DoubleBarrier("a", 1)
				require.NoError(t, err)
				inside, err := b.Enter(t.Context())
				if err == nil {
					err = inside.Leave(t.Context())
				}
				return err
			}},
		} {
			other.put(space, "a", bad)
			err := use.call()
			require.ErrorIs(t, err, recipes.ErrConflict)
			require.ErrorContains(t, err, fmt.Sprintf(`%s "a"`, use.kind))
			require.ErrorContains(t, err, "remove the object to start over")
			require.NoError(t, c.Remove(t.Context(), use.kind, "a"))
			require.NoError(t, use.call())
			require.NoError(t, c.Remove(t.Context(), use.kind, "a"))
		}

		// Unconditional writes replace malformed state without a Remove.
		other.put(driver.SpaceLimit, "b", bad)
		s, err := c.Semaphore("b", 0, nil)
		require.NoError(t, err)
		require.NoError(t, s.SetLimit(t.Context(), 3))
		require.NoError(t, c.Remove(t.Context(), recipes.KindSemaphore, "b"))
		other.put(driver.SpaceClaim, "q\x00", bad)
		q, err := recipes.NewQueue[int](c, "q", nil)
		require.NoError(t, err)
		require.NoError(t, q.Pause(t.Context(), nil))
		require.NoError(t, q.Resume(t.Context()))
		other.put(driver.SpaceClaim, "q\x00", bad)
		require.NoError(t, q.Resume(t.Context()))
		paused, err := q.Paused(t.Context())
		require.NoError(t, err)
		require.Nil(t, paused)
	}
}

// FuzzEntries stores arbitrary data in each recipe's space. Listings must remain strict JSON, and a valid queue
// item must still be delivered.
func FuzzEntries(f *testing.F) {
	for _, value := range realEntries(f) {
		f.Add(value)
	}
	f.Add([]byte(`{"id":"x","at":"9999-12-31T23:59:59-01:00","value":{"count":-1,"members":[""],"for":-1,"left":1e999}}`))
	f.Add([]byte(`{"write":"x","due":"2026-03-01T12:00:00+24:00","attempts":-1,"priority":9,"value":"` + "\xff" + `"}`))
	f.Fuzz(func(t *testing.T, value []byte) {
		if len(value) > 64<<10 {
			return
		}
		c, other := openWithForeignWriter(t)
		for _, space := range []string{
			driver.SpaceRegister, driver.SpaceLimit, driver.SpaceLatch, driver.SpaceBarrier, driver.SpaceResult, driver.SpaceJob,
			driver.SpaceRate, driver.SpaceRefused, driver.SpaceRound,
		} {
			other.put(space, "a", string(value))
		}
		other.put(driver.SpaceItem, "a\x00bad", string(value))
		other.put(driver.SpaceClaim, "b\x00", string(value))
		for _, space := range []string{driver.SpaceLock, driver.SpaceGroup, driver.SpacePartition, driver.SpaceDoubleBarrier} {
			other.enter(space, "a", string(value))
		}
		other.enter(driver.SpaceShard, "a\x000", string(value))

		q, err := recipes.NewQueue[any](c, "a", nil)
		require.NoError(t, err)
		_, err = q.Put(t.Context(), "good", &recipes.PutOptions{ID: "good"})
		require.NoError(t, err)
		for good := false; !good; {
			item, err := q.Take(t.Context())
			require.NoError(t, err)
			good = item.ID() == "good"
			require.NoError(t, item.Ack(t.Context()))
		}
		objects, err := c.Objects(t.Context(), recipes.Filter{})
		require.NoError(t, err)
		for _, o := range objects {
			require.LessOrEqual(t, len(o.Summary(time.Now())), 1000+6*len(value))
			line, err := json.Marshal(o)
			require.NoError(t, err)
			require.True(t, utf8.Valid(line))
			var all any
			require.NoError(t, json.Unmarshal(line, &all))
			require.Less(t, depth(all), 250)
		}
	})
}

// realEntries returns values that the recipes actually store, to seed the fuzzer.
func realEntries(f *testing.F) (values [][]byte) {
	server := memory.NewServer()
	c := open(f, server, nil)
	defer c.Close()
	must := func(_ any, err error) { require.NoError(f, err) }
	m := newMutex(f, c, "a", nil)
	must(m.Lock(f.Context()))
	s, err := c.Semaphore("s", 3, nil)
	require.NoError(f, err)
	must(s.Acquire(f.Context(), 2))
	g, err := c.Group("a")
	require.NoError(f, err)
	must(g.Join(f.Context(), map[string]int{"port": 80}))
	l, err := c.Latch("a", 3)
	require.NoError(f, err)
	must(l.CountDown(f.Context()))
	b, err := c.DoubleBarrier("a", 1)
	require.NoError(f, err)
	must(b.Enter(f.Context()))
	q, err := recipes.NewQueue[string](c, "a", nil)
	require.NoError(f, err)
	must(q.Put(f.Context(), "work", &recipes.PutOptions{Priority: 1, Delay: time.Hour}))
	require.NoError(f, q.Pause(f.Context(), &recipes.PauseOptions{For: time.Hour, Reason: "upgrade"}))
	o, err := recipes.NewOnce[int](c, "a", nil)
	require.NoError(f, err)
	must(o.Do(f.Context(), "key", func(context.Context, *recipes.Hold) (int, error) { return 1, nil }))
	store, err := memory.NewStore(server, nil)
	require.NoError(f, err)
	entries, err := store.List(f.Context(), driver.Scope{Prefix: true})
	require.NoError(f, err)
	for _, e := range entries {
		values = append(values, e.Value)
	}
	return values
}
