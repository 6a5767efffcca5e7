package console

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
)

// TestListingsFollow changes locks at random, and compares what viewers are shown with what the same filters find
// when all is sorted anew.
func TestListingsFollow(t *testing.T) {
	t.Parallel()
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	random := rand.New(rand.NewPCG(seed, 0))
	h := newTestHub(t)
	h.linger = time.Hour
	var panes []*pane
	for _, sort := range []string{"name", "-name", "held", "-queue", "holder", "kind"} {
		for _, text := range []string{"", "a", "a1", "prog-2", "stale", "nothing"} {
			p := newPane(h.hub, question{Sort: sort, Text: text, Count: maxWindow})
			p.next()
			panes = append(panes, p)
		}
	}
	for range 300 {
		h.now = h.now.Add(time.Second)
		ids := []string{"1", "2", "3"}[:random.IntN(4)]
		h.hold(fmt.Sprint("a", random.IntN(20)), true, ids...)
		if random.IntN(50) == 0 {
			h.lose(h.b, errors.New("gone"))
			h.synced(h.b)
		}
	}
	for _, p := range panes {
		p.next()
		f := p.question.filter()
		var want []*card
		for _, s := range h.slots {
			if s.shown && f.matches(s.card) {
				want = append(want, s.card)
			}
		}
		slices.SortFunc(want, f.order.compare)
		require.Equal(t, keysOf(want), keysOf(p.shown), "%+v", f)
		found := len(slices.DeleteFunc(want, func(c *card) bool { return c.object.Gone() }))
		require.Equal(t, found, p.figures.Found)
		p.close()
	}
	require.Len(t, h.listings, 1, "nobody uses the others any more")
}

// TestWindow moves a window over a list, which changes.
func TestWindow(t *testing.T) {
	t.Parallel()
	h := newTestHub(t)
	for i := range 100 {
		h.hold(fmt.Sprintf("lock-%02d", i), true, "1")
	}
	p := newPane(h.hub, question{Number: 1, Count: 10})
	defer p.close()
	next := func() (rows []string, keys int) {
		t.Helper()
		d, _ := p.next()
		require.NotNil(t, d)
		require.Equal(t, p.question.Number, d.Number)
		if d.Keys != nil {
			keys = len(*d.Keys)
		}
		return changed(update{rows: d.cards}), keys
	}
	nothing := func() {
		t.Helper()
		d, _ := p.next()
		require.Nil(t, d)
	}
	rows, keys := next()
	require.Equal(t, "lock-00", rows[0])
	require.Len(t, rows, 10)
	require.Equal(t, 10, keys)
	nothing()

	p.ask(question{Number: 2, First: 5, Count: 10})
	rows, keys = next()
	require.Equal(t, []string{"lock-10", "lock-11", "lock-12", "lock-13", "lock-14"}, rows, "the others it has")
	require.Equal(t, 10, keys)

	h.hold("lock-07", true, "2")
	rows, _ = next()
	require.Equal(t, []string{"lock-07"}, rows)

	p.ask(question{Number: 2, First: 1000, Count: 10})
	rows, _ = next()
	require.Equal(t, "lock-90", rows[0], "the last window of the list")

	// Rows in use stay in the window, and in their order.
	p.ask(question{Number: 3, Count: 3, Sort: "queue"})
	next()
	p.ask(question{Number: 3, Count: 3, Sort: "queue", Still: true})
	require.Equal(t, []string{"lock-00", "lock-01", "lock-02"}, changed(update{rows: p.shown}))
	h.hold("lock-50", true, "1", "2")
	h.hold("lock-01", true)
	rows, _ = next()
	require.Equal(t, []string{"lock-01"}, rows)
	require.Equal(t, []string{"lock-00", "lock-01", "lock-02"}, changed(update{rows: p.shown}))
	require.True(t, p.figures.Waits)
	p.ask(question{Number: 3, Count: 3, Sort: "queue"})
	next()
	require.Equal(t, []string{"lock-50", "lock-00", "lock-01"}, changed(update{rows: p.shown}))
}

// TestWindowStaysWithItsRows: what comes and goes before a window moves it along.
func TestWindowStaysWithItsRows(t *testing.T) {
	t.Parallel()
	h := newTestHub(t)
	h.linger = time.Hour
	for i := range 100 {
		h.hold(fmt.Sprintf("lock-%02d", i), true, "1")
	}
	p := newPane(h.hub, question{First: 40, Count: 3})
	defer p.close()
	shows := func(first int, names ...string) {
		t.Helper()
		p.next()
		require.Equal(t, names, changed(update{rows: p.shown}))
		require.Equal(t, first, p.first)
	}
	shows(40, "lock-40", "lock-41", "lock-42")
	h.hold("a", true, "1")
	h.hold("b", true, "1")
	shows(42, "lock-40", "lock-41", "lock-42")
	h.hold("lock-40", true)
	h.leave(h.slots["etcd/lock/lock-40"])
	shows(42, "lock-41", "lock-42", "lock-43")
	h.lose(h.b, errors.New("gone"))
	h.synced(h.b) // which sorts everything anew
	shows(42, "lock-41", "lock-42", "lock-43")

	// The page knows of that. It has the rows stay, or asks for others.
	require.Equal(t, 42, p.figures.First)
	h.hold("c", true, "1")
	p.ask(question{Number: 1, First: 42, Count: 3, Still: true})
	shows(43, "lock-41", "lock-42", "lock-43")
	p.ask(question{Number: 2, First: 40, Count: 3})
	shows(40, "lock-37", "lock-38", "lock-39")
	p.ask(question{Number: 3, First: 99, Count: 3})
	shows(99, "lock-97", "lock-98", "lock-99")
	h.hold("z", true, "1")
	shows(99, "lock-97", "lock-98", "lock-99")
}

func TestQuestionsAreBounded(t *testing.T) {
	t.Parallel()
	q, err := readQuestion([]byte(`{"number":7,"q":"  Web  1 ","first":-5,"count":1000000,"sort":"nothing","kind":"\u0007"}`))
	require.NoError(t, err)
	require.Equal(t, question{Number: 7, Text: "  Web  1 ", Count: maxWindow, Sort: "nothing", Kind: "\a"}, q)
	require.Equal(t, filter{words: "web 1", order: byName}, q.filter())
	require.True(t, filter{words: "web-1 ann", order: byName}.narrows(filter{words: "an web", order: byName}))
	require.False(t, filter{words: "web", order: byName}.narrows(filter{words: "web-1", order: byName}))
	_, err = readQuestion([]byte("hello"))
	require.Error(t, err)
}

// crowdedHub has that many locks, whose names are in the order of their numbers.
func crowdedHub(b *testing.B, n int) (*hub, func(i, turn int)) {
	h := newHub([]Backend{{Name: "etcd", Client: client(b, newScript("etcd"))}}, site{}, time.Now)
	b.Cleanup(h.end)
	h.synced(h.backends[0])
	hold := func(i, turn int) {
		since := time.Now()
		h.set(h.backends[0], recipes.Object{
			Kind: recipes.KindMutex, Name: fmt.Sprintf("jobs/%06d", i), Holding: 1, HeldSince: since, HoldingSince: []time.Time{since},
			Entries: []recipes.Entry{{
				ID: fmt.Sprint(turn), Kind: recipes.KindMutex, Since: since, Token: uint64(turn), Session: fmt.Sprint("session-", i),
				Owner: recipes.Owner{Program: "worker", Host: fmt.Sprint("web-", i%100), User: "ann", PID: i},
			}},
		})
	}
	for i := range n {
		hold(i, 1)
	}
	return h, hold
}

// BenchmarkSecond is what a second costs the console in which 1,000 of 50,000 objects change while 200 pages look at
// parts of the list, each by one of 50 filters.
func BenchmarkSecond(b *testing.B) {
	const objects, viewers, changes, frames = 50_000, 200, 1000, 10
	h, hold := crowdedHub(b, objects)
	panes := make([]*pane, viewers)
	for i := range panes {
		q := question{Count: 110, First: 37 * i}
		if i%2 == 1 {
			q.Text = fmt.Sprint(i % 50)
		}
		panes[i] = newPane(h, q)
		panes[i].next()
	}
	turn := 1
	for b.Loop() {
		for range frames {
			for range changes / frames {
				turn++
				hold(turn*7919%objects, turn)
			}
			for _, p := range panes {
				if d, _ := p.next(); d != nil {
					_ = encode(d.message)
					for _, c := range d.cards {
						d.row(c)
					}
					for _, p := range d.parts {
						p.fragment().message()
					}
				}
			}
		}
	}
}

// TestSumsFollow: whoever else has asked for the sums meanwhile, pages are told the latest ones before long.
func TestSumsFollow(t *testing.T) {
	t.Parallel()
	h := newTestHub(t)
	p := newPane(h.hub, question{Count: 10})
	defer p.close()
	told := func() (html string) {
		if d, _ := p.next(); d != nil {
			for _, part := range d.parts {
				html += string(part.fragment().html)
			}
		}
		return html
	}
	require.Contains(t, told(), `<dt>Locks held</dt><dd class="num">0</dd>`)
	h.hold("a", true, "1")
	require.Empty(t, told())
	changes(h.hub, 1)
	_, changed := p.next()
	<-changed
	require.Contains(t, told(), `<dt>Locks held</dt><dd class="num">1</dd>`)
}

// TestStillPanesHearSums: a page whose rows keep their places, as the mouse is on them, is told new sums too.
func TestStillPanesHearSums(t *testing.T) {
	t.Parallel()
	h := newTestHub(t)
	h.hold("a", true, "1")
	p := newPane(h.hub, question{Count: 10, Still: true})
	defer p.close()
	_, woken := p.next()
	h.mu.Lock()
	h.wakePanes()
	h.mu.Unlock()
	require.Len(t, woken, 1)
}

// BenchmarkFilter is a key that is typed into the filter of 50,000 objects, which lie in memory in any order.
func BenchmarkFilter(b *testing.B) {
	h := newTestHub(b)
	for _, i := range rand.Perm(50_000) {
		h.hold(fmt.Sprint("billing/account-", i), true, "1")
	}
	for _, text := range []string{"b", "t-2", "nothing"} {
		b.Run(text, func(b *testing.B) {
			for b.Loop() {
				h.find(newFilter(listQuery{text: text}), 100)
			}
		})
	}
}
