package console

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/recipes"
)

var noon = time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)

// testHub is a hub with one live backend that nothing watches, so that tests say
// what it sees and when.
type testHub struct {
	*hub
	t   testing.TB
	b   *backend
	now time.Time
}

func newTestHub(t testing.TB) *testHub {
	h := &testHub{t: t, now: noon}
	h.hub = newHub([]Backend{{Name: "etcd", Client: client(t, newScript("etcd"))}}, site{}, func() time.Time { return h.now })
	t.Cleanup(h.stop)
	h.b = h.backends[0]
	h.synced(h.b)
	return h
}

// hold says that a lock has the given entries, the first of which became the
// holder now, if that was seen.
func (h *testHub) hold(name string, seen bool, ids ...string) {
	lock := recipes.Object{Kind: recipes.KindMutex, Name: name, Holding: min(1, len(ids))}
	for i, id := range ids {
		lock.Entries = append(lock.Entries, recipes.Entry{
			ID: id, Kind: "mutex", Owner: recipes.Owner{Program: "prog-" + id, Host: "web-1", PID: 40 + i},
			Since: noon.Add(-time.Hour), Token: uint64(100 + i), Session: "s" + id,
		})
	}
	if len(ids) > 0 {
		lock.HeldSince = lock.Entries[0].Since
		if seen {
			lock.HeldSince = h.now
		}
		lock.HoldingSince = []time.Time{lock.HeldSince}
	}
	h.set(h.b, lock)
}

// changed are the locks of an update, latest change first.
func changed(u update) []string {
	var names []string
	for _, c := range u.rows {
		names = append(names, c.object.Name)
	}
	return names
}

func changes(h *hub, revision uint64) update {
	u, _ := h.since(view{}, revision)
	return u
}

func TestHubReplaysWhatChanged(t *testing.T) {
	t.Parallel()
	h := newTestHub(t)
	for _, name := range []string{"a", "b", "c"} {
		h.hold(name, true, "1")
	}
	base := h.revision
	require.True(t, changes(h.hub, base).empty())

	h.hold("a", true, "1", "2")
	h.hold("c", true)
	h.hold("a", true, "2")
	u := changes(h.hub, base)
	require.False(t, u.whole)
	require.Equal(t, []string{"a", "c"}, changed(u), "each lock once, however often it changed")
	require.NotContains(t, string(u.rows[1].row()), "html", "a lock that is free is a row that is gone")

	require.True(t, changes(h.hub, 0).whole, "a page that knows nothing gets everything")
	require.True(t, changes(h.hub, u.revision+1).whole, "a page from the future knows nothing")
	require.Equal(t, []string{"b", "a"}, changed(changes(h.hub, 0)), "everything has no free locks")
}

func TestHubRendersOnce(t *testing.T) {
	t.Parallel()
	h := newTestHub(t)
	h.hold("a", true, "1")
	first, second := changes(h.hub, 0).rows[0].row(), h.current(view{}).rows[0].row()
	require.Same(t, &first[0], &second[0])
	sum := func(u update) part { return u.parts[len(u.parts)-2] }
	one, two := sum(changes(h.hub, 0)).fragment(), sum(h.current(view{})).fragment()
	require.Same(t, &one.message()[0], &two.message()[0])
}

func TestHubForgetsFreeLocks(t *testing.T) {
	t.Parallel()
	h := newTestHub(t)
	h.hold("kept", true, "1")
	early := h.revision
	for i := range 3 * maxGone {
		name := fmt.Sprint("passing-", i)
		h.hold(name, true, "1")
		h.hold(name, true)
	}
	require.Len(t, h.slots, maxGone+1)
	require.Equal(t, maxGone+1, h.order.Len())
	require.Equal(t, maxGone, h.gone.Len())

	u := changes(h.hub, early)
	require.True(t, u.whole, "what was forgotten can't be replayed")
	require.Equal(t, []string{"kept"}, changed(u))
	late := h.revision
	h.hold("kept", true)
	require.False(t, changes(h.hub, late).whole)
}

func TestHubIgnoresWhatIsNotNew(t *testing.T) {
	t.Parallel()
	h := newTestHub(t)
	h.hold("a", true, "1")
	before := h.revision
	h.hold("a", true, "1")
	h.hold("never", true)
	h.synced(h.b)
	require.Equal(t, before, h.revision)
}

func TestHubMarksWhatMayBeOutOfDate(t *testing.T) {
	t.Parallel()
	h := newTestHub(t)
	h.hold("a", true, "1")
	h.hold("b", true, "1")
	h.hold("free", true, "1")
	h.hold("free", true)
	base := h.revision

	h.lose(h.b, errors.New("no\x1b[31m route"))
	u := changes(h.hub, base)
	require.ElementsMatch(t, []string{"a", "b"}, changed(u))
	require.Contains(t, string(u.rows[0].html()), `class="stale"`)
	require.Contains(t, string(u.parts[0].fragment().html), `no\x1b[31m route`)
	require.Equal(t, stateLost, h.states()[0].State)
	again := h.revision
	h.lose(h.b, errors.New("no\x1b[31m route"))
	require.Equal(t, again, h.revision, "no news")

	h.hold("a", true, "2") // told while the watch catches up
	h.synced(h.b)
	u = changes(h.hub, again)
	require.ElementsMatch(t, []string{"a", "b"}, changed(u))
	for _, c := range u.rows {
		require.NotContains(t, string(c.row()), "stale")
	}
	require.Equal(t, stateLive, h.states()[0].State)
}

func TestHubDropsWhatANewWatchDoesNotFind(t *testing.T) {
	t.Parallel()
	h := newTestHub(t)
	h.hold("a", true, "1")
	h.hold("b", true, "1")
	h.lose(h.b, errors.New("denied"))
	h.b.seen = map[string]bool{} // as a new watch begins
	h.hold("b", true, "1")
	h.synced(h.b)
	require.Equal(t, []string{"b"}, changed(h.current(view{})))
	require.Equal(t, 1, h.b.count.held)
}

func TestHubSummary(t *testing.T) {
	t.Parallel()
	h := newTestHub(t)
	h.hold("older", true, "1", "2", "3")
	h.now = noon.Add(time.Minute)
	h.hold("newer", true, "1", "2")
	html := string(h.summary(sumsOf{})[0].fragment().html)
	require.Contains(t, html, `<dt>Locks held</dt><dd class="num">2</dd>`)
	require.Contains(t, html, `<dt>Lock waiters</dt><dd class="num">3</dd>`)
	require.Contains(t, html, `name=older"`)
	h.hold("older", true)
	html = string(h.summary(sumsOf{})[0].fragment().html)
	require.Contains(t, html, `<dt>Lock waiters</dt><dd class="num">1</dd>`)
	require.Contains(t, html, `name=newer"`)
}

func TestHubRecordsHoldsThatItSaw(t *testing.T) {
	t.Parallel()
	h := newTestHub(t)
	record := func() holds {
		return h.slots[cardKey("etcd", recipes.Object{Kind: recipes.KindMutex, Name: "a"})].card.holds
	}
	wait := func(d time.Duration) { h.now = h.now.Add(d) }

	h.hold("a", false, "1", "2") // it was held before the watch began
	wait(time.Hour)
	h.hold("a", true, "2")
	require.Zero(t, record().count, "its begin was not seen")
	wait(3 * time.Second)
	h.hold("a", true, "3", "4")
	require.Equal(t, []time.Duration{3 * time.Second}, record().recent)
	wait(time.Second)
	h.hold("a", true)
	require.Equal(t, []time.Duration{3 * time.Second, time.Second}, record().recent)

	wait(time.Second)
	h.hold("a", true, "5")
	require.Equal(t, 2, record().count, "the record outlives the lock's being free")
	h.lose(h.b, errors.New("away"))
	wait(time.Minute)
	h.hold("a", true, "6")
	h.synced(h.b)
	require.Equal(t, 2, record().count, "nobody knows when it ended")
}

func TestHoldsQuantiles(t *testing.T) {
	t.Parallel()
	var none holds
	require.Zero(t, none.mean())
	require.Zero(t, none.quantile(0.5))

	var h holds
	for i := range 300 {
		h = h.add(time.Duration(i+1) * time.Millisecond)
	}
	require.Equal(t, 300, h.count)
	require.Len(t, h.recent, maxHolds)
	require.Equal(t, 173*time.Millisecond, h.recent[0])
	require.Equal(t, 236500*time.Microsecond, h.mean())
	require.Equal(t, 236*time.Millisecond, h.quantile(0.5))
	require.Equal(t, 299*time.Millisecond, h.quantile(0.99))
	require.Equal(t, 300*time.Millisecond, h.quantile(1))

	one := none.add(-time.Second)
	require.Zero(t, one.quantile(0.99), "a clock that was set back makes no negative hold")
}

// TestHubSendsNoRowForAChart: the chart of a busy limiter moves every second, on its own page.
func TestHubSendsNoRowForAChart(t *testing.T) {
	t.Parallel()
	h := newTestHub(t)
	h.set(h.b, limiterObject(1, 0))
	h.now = h.now.Add(time.Second)
	h.set(h.b, limiterObject(2, 0))
	own := view{backend: backendView{Name: "etcd"}, object: recipes.Object{Kind: recipes.KindLimiter, Name: "api"}}
	s, base := h.slots[own.key()], h.revision
	h.now = h.now.Add(time.Second)
	h.redo(h.b, s)
	require.True(t, changes(h.hub, base).empty())
	u, _ := h.since(own, base)
	require.Len(t, u.parts, 1)
	require.Equal(t, []string{"api"}, changed(changes(h.hub, base-1)), "who does not know the last row gets it")
}

// TestHubKnowsWhatItDoesNotKnow: that there is no such lock is known of a live backend alone.
func TestHubKnowsWhatItDoesNotKnow(t *testing.T) {
	t.Parallel()
	h := newTestHub(t)
	free := view{backend: backendView{Name: "etcd"}, object: recipes.Object{Kind: recipes.KindMutex, Name: "free"}}
	said := func(u update) string { return string(u.parts[len(u.parts)-1].fragment().html) }
	require.Contains(t, said(h.current(free)), "This console has not seen any mutex with this name.")
	base := h.revision
	h.lose(h.b, errors.New("gone"))
	require.Contains(t, said(h.current(free)), "The holder of this lock is unknown.")
	u, _ := h.since(free, base)
	require.Contains(t, said(u), "The holder of this lock is unknown.")
}

// TestHubRecordsEachHolder: a lock can have several holders, and they leave in any order.
func TestHubRecordsEachHolder(t *testing.T) {
	t.Parallel()
	h := newTestHub(t)
	lock := recipes.Object{Kind: recipes.KindSemaphore, Name: "pool"}
	join := func(id string) {
		lock.Entries = append(slices.Clone(lock.Entries), recipes.Entry{ID: id, Kind: recipes.KindSemaphore, Since: noon.Add(-time.Hour)})
		lock.HoldingSince = append(slices.Clone(lock.HoldingSince), h.now)
		lock.Holding++
	}
	leave := func(i int) {
		lock.Entries = slices.Delete(slices.Clone(lock.Entries), i, i+1)
		lock.HoldingSince = slices.Delete(slices.Clone(lock.HoldingSince), i, i+1)
		lock.Holding--
	}
	for i, change := range []func(){
		func() { join("a") }, func() { join("b") }, func() { join("c") }, func() { leave(1) }, func() { leave(0) }, func() { leave(0) },
	} {
		h.now = noon.Add(time.Duration(i*i) * time.Second)
		change()
		h.set(h.b, lock)
		require.LessOrEqual(t, h.b.count.held, 1, "it is one lock")
	}
	record := h.slots[cardKey("etcd", lock)].card.holds
	require.Equal(t, []time.Duration{8 * time.Second, 16 * time.Second, 21 * time.Second}, record.recent)
}

// TestHubSummaryOfPassingLocks: that elections are held for long is no news.
func TestHubSummaryOfPassingLocks(t *testing.T) {
	t.Parallel()
	h := newTestHub(t)
	for kind, since := range map[recipes.Kind]time.Duration{recipes.KindElection: 3, recipes.KindJob: 2, recipes.KindMutex: 1} {
		at := noon.Add(-since * time.Hour)
		h.set(h.b, recipes.Object{
			Kind: kind, Name: "a-" + string(kind), Holding: 1, HeldSince: at, HoldingSince: []time.Time{at},
			Entries: []recipes.Entry{{ID: "1", Kind: kind}},
		})
	}
	html := string(h.summary(sumsOf{})[0].fragment().html)
	require.Contains(t, html, `<dt>Locks held</dt><dd class="num">3</dd>`)
	require.Contains(t, html, "name=a-mutex")
}

// TestEachFieldShows changes each field of an object, and of one who takes part in it: the live
// page has to show every one.
func TestEachFieldShows(t *testing.T) {
	t.Parallel()
	entry := recipes.Entry{ID: "a"}
	object := recipes.Object{Kind: recipes.KindMutex, Entries: []recipes.Entry{entry}}
	require.True(t, sameObject(object, object))
	for _, field := range exported(entry) {
		other := entry
		change(t, reflect.ValueOf(&other).Elem().FieldByIndex(field.Index))
		require.False(t, entry.Equal(other), field.Name)
	}
	for _, field := range exported(object) {
		switch field.Name {
		case "Name": // is a card's key
			continue
		case "HeldSince": // is the first of HoldingSince
			continue
		}
		other := object
		change(t, reflect.ValueOf(&other).Elem().FieldByIndex(field.Index))
		require.False(t, sameObject(object, other), field.Name)
	}
}

// TestPlaceHasAll compares what the console says of those who take part with what the command does.
func TestPlaceHasAll(t *testing.T) {
	t.Parallel()
	for _, field := range exported(statejson.Entry{}) {
		_, ok := reflect.TypeFor[Place]().FieldByName(field.Name)
		require.True(t, ok, "%s is missing in /api/objects", field.Name)
	}
}

func exported(v any) (fields []reflect.StructField) {
	for _, f := range reflect.VisibleFields(reflect.TypeOf(v)) {
		if f.IsExported() && len(f.Index) == 1 {
			fields = append(fields, f)
		}
	}
	return fields
}

// change gives a field another value than it has.
func change(t *testing.T, field reflect.Value) {
	t.Helper()
	switch v := field.Addr().Interface().(type) {
	case *time.Time:
		*v = v.Add(time.Hour)
	case *recipes.Owner:
		v.Label += "x"
	case *recipes.State:
		*v = recipes.BarrierState{}
	default:
		switch field.Kind() {
		case reflect.String:
			field.SetString(field.String() + "x")
		case reflect.Bool:
			field.SetBool(!field.Bool())
		case reflect.Int:
			field.SetInt(field.Int() + 1)
		case reflect.Uint64:
			field.SetUint(field.Uint() + 1)
		case reflect.Slice:
			field.Set(reflect.Append(field, reflect.Zero(field.Type().Elem())))
		default:
			t.Fatalf("a field of a new type, %s", field.Type())
		}
	}
}
