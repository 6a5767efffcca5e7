package recipes_test

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// scriptedStore is a store whose watch replays a fixed list of events.
type scriptedStore struct {
	driver.Store
	events []driver.Event
}

func (s *scriptedStore) Engine() string { return "script" }
func (s *scriptedStore) Close() error   { return nil }

func (s *scriptedStore) Watch(ctx context.Context, _ driver.Scope, sink func(driver.Event)) error {
	for _, ev := range s.events {
		sink(ev)
	}
	<-ctx.Done()
	return ctx.Err()
}

// watchResult returns the objects that a watch reports after the given events, one per line.
func watchResult(t *testing.T, events []driver.Event) string {
	t.Helper()
	end := putEvent(driver.SpaceCounter, "~end", "v", 1<<20, "{}")
	c := newClient(t, &scriptedStore{events: append(events, end)})
	defer c.Close()
	objects := map[string]string{}
	for change, err := range c.Watch(context.Background(), recipes.Filter{}) {
		require.NoError(t, err)
		o := change.Object
		if o.Name == "~end" {
			break // the sentinel sorts last, so all other changes have been reported
		}
		if change.Kind == recipes.ObjectChanged {
			objects[o.Key()] = fmt.Sprintf("%s %s: %s", o.Kind, o.Name, o.Summary(time.Now()))
			for i, e := range o.Entries {
				objects[o.Key()] += fmt.Sprintf(" %s %s %s;", o.Role(i), e.Part, e.ID)
			}
			if o.Gone() {
				delete(objects, o.Key())
			}
		}
	}
	var lines []string
	for _, line := range objects {
		lines = append(lines, line)
	}
	return strings.Join(lines, "\n")
}

func putEvent(space, name, id string, revision uint64, value string) driver.Event {
	return driver.Event{Type: driver.Put, Entry: driver.Entry{
		Queue: driver.Queue{Space: space, Name: name}, ID: id, Revision: revision, Version: revision, Value: []byte(value),
	}}
}

func deleteEvent(ev driver.Event) driver.Event {
	return driver.Event{Type: driver.Delete, Entry: driver.Entry{Queue: ev.Entry.Queue, ID: ev.Entry.ID}}
}

// TestPartsArriveInAnyOrder adds and removes the parts of objects in random order, as happens when a driver watches
// each queue separately.
func TestPartsArriveInAnyOrder(t *testing.T) {
	t.Parallel()
	const meta = `{"kind":%q,"program":"p","since":"2026-03-01T12:00:00Z"}`
	stored := func(value string) string {
		return fmt.Sprintf(`{"id":"x","by":{"program":"p"},"at":"2026-03-01T12:00:00Z","value":%s}`, value)
	}
	worker, runner := fmt.Sprintf(meta, "queue"), fmt.Sprintf(meta, "once")
	for want, parts := range map[string][]driver.Event{
		"queue q: 1 ready, 1 taken worker 1 c; waiter  t;": {
			putEvent(driver.SpaceItem, "q\x001", "v1", 5, `{"priority":1,"value":1}`),
			putEvent(driver.SpaceItem, "q\x002", "v2", 6, `{"value":2}`),
			putEvent(driver.SpaceClaim, "q\x001", "c", 7, worker), putEvent(driver.SpaceTurn, "q", "t", 8, worker),
		},
		"once o: 1 running, 2 results stored worker k a; waiter k b;": {
			putEvent(driver.SpaceOnce, "o\x00k", "a", 5, runner), putEvent(driver.SpaceOnce, "o\x00k", "b", 6, runner),
			putEvent(driver.SpaceResult, "o", "v", 7, stored(`[{"key":"i","value":1},{"key":"j","value":2}]`)),
		},
		"double-barrier d: round 4, 1 of 2 participants still working inside  b; waiter  c;": {
			putEvent(driver.SpaceRound, "d", "v", 9, stored(`{"count":2,"number":4,"members":["a","b"],"quit":["e"]}`)),
			putEvent(driver.SpaceDoubleBarrier, "d", "b", 6, worker), putEvent(driver.SpaceDoubleBarrier, "d", "c", 7, worker),
			putEvent(driver.SpaceDoubleBarrier, "d", "e", 8, worker),
		},
		"semaphore s: 2 of 2 permits held by p and 1 more holder  a; holder  b;": {
			putEvent(driver.SpaceLimit, "s", "v", 5, stored("2")),
			putEvent(driver.SpaceLock, "s", "a", 6, `{"kind":"semaphore","permits":1,"limit":2,"program":"p","since":"2026-03-01T12:00:00Z"}`),
			putEvent(driver.SpaceLock, "s", "b", 7, `{"kind":"semaphore","permits":1,"limit":2,"program":"p","since":"2026-03-01T12:00:00Z"}`),
		},
		"job j: held by p holder  a; waiter  b;": {
			putEvent(driver.SpaceJob, "j", "v", 5, stored(`{"schedule":"@every 1m0s"}`)),
			putEvent(driver.SpaceLock, "j", "a", 6, `{"kind":"job","program":"p"}`), putEvent(driver.SpaceLock, "j", "b", 7, `{"kind":"job","program":"p"}`),
		},
		"job j: not running": {putEvent(driver.SpaceJob, "j", "v", 5, stored(`{"schedule":"@every 1m0s"}`))},
		"register r: 3": {
			putEvent(driver.SpaceRegister, "r", "v2", 6, stored("2")), putEvent(driver.SpaceRegister, "r", "v3", 7, stored("3")),
		},
	} {
		random := rand.New(rand.NewPCG(1, uint64(len(want))))
		shuffle := func(events []driver.Event) {
			random.Shuffle(len(events), func(i, j int) { events[i], events[j] = events[j], events[i] })
		}
		for range 20 {
			shuffle(parts)
			events := append([]driver.Event{{Type: driver.Reset}, {Type: driver.Synced}}, parts...)
			require.Equal(t, want, watchResult(t, events))
			shuffle(parts)
			for _, part := range parts {
				events = append(events, deleteEvent(part))
			}
			require.Empty(t, watchResult(t, events))
		}
	}
}

// TestWatchToleratesForeignEntries reports data that other programs may write to the recipes' spaces.
func TestWatchToleratesForeignEntries(t *testing.T) {
	t.Parallel()
	odd := `{"kind":"queue","program":"p"}`
	require.Equal(t, "lock l: held by p holder  a;", watchResult(t, []driver.Event{putEvent(driver.SpaceLock, "l", "a", 5, odd)}))
	require.Equal(t, "lock l: held by another program holder  a;", watchResult(t, []driver.Event{putEvent(driver.SpaceLock, "l", "a", 5, "10.0.0.9")}))
	require.Equal(t, "register r: unreadable value", watchResult(t, []driver.Event{putEvent(driver.SpaceRegister, "r", "a", 5, "{")}))
	require.Equal(t, "queue q: 1 dead", watchResult(t, []driver.Event{putEvent(driver.SpaceItem, "q\x001", "a", 5, "?")}))
	require.Equal(t, "lock l\x00: held by p holder  a;", watchResult(t, []driver.Event{putEvent(driver.SpaceLock, "l\x00", "a", 5, odd)}))
	for _, kind := range []string{"two words", "\\u202e", strings.Repeat("x", 65), "ü"} {
		ev := putEvent(driver.SpaceLock, "l", "a", 5, fmt.Sprintf(`{"kind":"%s","program":"p"}`, kind))
		require.Equal(t, "lock l: held by p holder  a;", watchResult(t, []driver.Event{ev}))
	}
	for _, ignored := range []driver.Event{
		putEvent(driver.SpaceItem, "q", "a", 5, `{"value":1}`),
		putEvent(driver.SpaceInbox, "session", "a", 5, odd), putEvent("another", "x", "a", 5, odd),
		{Type: driver.Put, Entry: driver.Entry{Queue: driver.Queue{Raw: "/raw"}, ID: "a", Value: []byte(odd)}},
	} {
		require.Empty(t, watchResult(t, []driver.Event{ignored}))
	}
}

func TestWatchOmitsItemValues(t *testing.T) {
	t.Parallel()
	c, err := recipes.NewClient(&scriptedStore{events: []driver.Event{
		putEvent(driver.SpaceItem, "q\x001", "v", 5, `{"value":"secret"}`), {Type: driver.Synced},
	}}, nil)
	require.NoError(t, err)
	defer c.Close()
	for change, err := range c.Watch(context.Background(), recipes.Filter{Name: "q"}) {
		require.NoError(t, err)
		text, err := json.Marshal(change.Object)
		require.NoError(t, err)
		require.Contains(t, string(text), `"ID":"1"`)
		require.NotContains(t, string(text), "secret")
		break
	}
}

func TestEveryKindHasAFamily(t *testing.T) {
	t.Parallel()
	for _, kind := range recipes.Kinds() {
		family := kind.Family()
		require.Contains(t, recipes.Kinds(), family)
		require.Equal(t, family, family.Family())
	}
	require.Equal(t, recipes.KindLock, recipes.Kind("boss").Family())
}
