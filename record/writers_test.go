package record_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

// randomReports returns events for n holds. Each hold has one complete report and several partial ones.
func randomReports(random *rand.Rand, n int) []recipes.Event {
	var all []recipes.Event
	gap := func(m recipes.Moment) recipes.Moment {
		if random.IntN(2) == 0 {
			m.After = m.At.Add(-time.Duration(1+random.IntN(1e6)) * time.Millisecond)
		}
		return m
	}
	for i := range n {
		h := recipes.HoldRecord{
			Kind: recipes.KindMutex, Name: fmt.Sprint("lock", random.IntN(5)), ID: fmt.Sprint("s", i%7, "-", i), Session: fmt.Sprint("s", i%7),
			Owner: recipes.Owner{User: "app", PID: i % 7}, Token: uint64(i), Since: at(float64(i / 3)),
		}
		complete := h
		complete.Granted, complete.Ended, complete.End = exactly(float64(i)+1), exactly(float64(i)+10), recipes.EndReleased
		if i%5 == 0 {
			complete.End, complete.By, complete.Reason = recipes.EndBroken, ann, "stuck"
		}
		all = append(all, holdEvent(h), holdEvent(complete))
		for range random.IntN(4) {
			partial := complete
			partial.Granted, partial.Ended = gap(partial.Granted), gap(partial.Ended)
			switch random.IntN(4) {
			case 0:
				partial.Kind, partial.Owner = recipes.KindLock, recipes.Owner{}
			case 1:
				partial.Ended, partial.End, partial.By, partial.Reason = recipes.Moment{}, "", recipes.Owner{}, ""
			case 2:
				partial.End, partial.By, partial.Reason = recipes.EndUnknown, recipes.Owner{}, ""
			}
			all = append(all, holdEvent(partial))
		}
		if i%10 == 0 {
			all = append(all, actEvent(recipes.Act{Do: recipes.ActBreak, Name: h.Name, By: ann, At: at(float64(i))}))
		}
	}
	return all
}

// testConcurrentWriters checks that two writers, which get the same events shuffled, duplicated and with restarts,
// produce the same history as one writer that gets them in order.
func testConcurrentWriters(t *testing.T, d database) {
	seed := uint64(time.Now().UnixNano())
	t.Logf("seed %d", seed)
	events := randomReports(rand.New(rand.NewPCG(seed, 0)), 300)
	one, two := d.record(t, d.open(t), nil), d.open(t)
	recordEvents(t, one, events...)
	var writing sync.WaitGroup
	for writer := range uint64(2) {
		r, random := d.record(t, two, nil), rand.New(rand.NewPCG(seed, writer+1))
		writing.Go(func() {
			mine := slices.Concat(events, events[:len(events)/2])
			random.Shuffle(len(mine), func(i, j int) { mine[i], mine[j] = mine[j], mine[i] })
			for len(mine) > 0 {
				n := min(len(mine), 1+random.IntN(200))
				if err := r.Follow(t.Context(), "prod", script(slices.Values(mine[:n]))); err != nil {
					t.Error(err)
				}
				mine = mine[n:]
			}
		})
	}
	writing.Wait()
	both := d.record(t, two, nil)
	require.Equal(t, holds(t, one, record.Query{}), holds(t, both, record.Query{}))
	require.Equal(t, acts(t, one, record.Query{}), acts(t, both, record.Query{}))
	require.Len(t, holds(t, both, record.Query{}), 300)
	require.Len(t, acts(t, both, record.Query{}), 30)
}

// testMalformedData stores extreme strings and numbers, as other programs might write, and queries each one.
func testMalformedData(t *testing.T, d database) {
	r := d.record(t, d.open(t), nil)
	texts := []string{
		"a", "A", "a\x00", "a\x00b", "\x00", "\xff\xfe", "\xff", "a%", "a_", "ab", "a'; DROP TABLE lockctl_holds; --", "ä", "a\u0308", `a\x00`, "$1 ? {where}",
		strings.Repeat("long", 50_000), strings.Repeat("long", 50_000) + "er", "🔒\n\t\u202e",
	}
	var events []recipes.Event
	want := map[string]recipes.HoldRecord{}
	for i, text := range texts {
		o := recipes.Owner{Program: text, Host: text, User: text, Label: text, PID: -1 << 63}
		h := recipes.HoldRecord{
			Kind: recipes.Kind(text), Name: text, Part: text, ID: text + "x", Session: text, Owner: o, Token: 1<<64 - 1, Permits: -1 << 63,
			Since:   time.Date(9999, 12, 31, 23, 59, 59, 999999000, time.UTC),
			Granted: recipes.Moment{At: time.Time{}.Add(time.Hour)}, Ended: recipes.Moment{At: at(5), After: at(6)}, End: recipes.EndReleased, By: o, Reason: text,
		}
		if i%2 == 0 {
			h.Since, h.ID = time.Time{}, h.Session
		}
		want[text] = h
		a := recipes.Act{Do: recipes.Action(text), Kind: recipes.Kind(text), Name: text, Part: text, Before: text, After: text, Reason: text, By: o}
		events = append(events, holdEvent(h), actEvent(a))
	}
	recordEvents(t, r, events...)
	require.Len(t, holds(t, r, record.Query{}), len(texts))
	for _, text := range texts {
		w := want[text]
		w.Ended.After = w.Ended.At.Add(-time.Microsecond) // After is clamped to precede At
		for _, q := range []record.Query{{Name: text}, {User: text}} {
			require.Equal(t, []record.Hold{{Backend: "prod", HoldRecord: w}}, holds(t, r, q))
			got := acts(t, r, q)
			require.Len(t, got, 1)
			require.Equal(t, text, got[0].After)
		}
		withPrefix := 0
		for _, other := range texts {
			if strings.HasPrefix(other, text) {
				withPrefix++
			}
		}
		require.Len(t, holds(t, r, record.Query{Prefix: text}), withPrefix, "%.20q", text)
		require.Len(t, acts(t, r, record.Query{Prefix: text}), withPrefix, "%.20q", text)
	}
}

// testTrimEnforcesKeepAndSize checks that Trim enforces both Keep and Size.
func testTrimEnforcesKeepAndSize(t *testing.T, d database) {
	db := d.open(t)
	const size = 1 << 20
	r := d.record(t, db, &record.Options{Size: size, Keep: 24 * time.Hour})
	now := noon.Add(12 * time.Hour)
	open := recipes.HoldRecord{Kind: recipes.KindMutex, Name: "open", Since: at(-1e6)}
	old, ahead, long := open, open, open
	old.Name, old.Ended = "old", exactly(-86400)
	ahead.Name, ahead.Since, ahead.Ended = "ahead", noon.AddDate(50, 0, 0), exactly(-86400)
	long.Name, long.Ended = "long", exactly(-10)
	before := actEvent(recipes.Act{Do: recipes.ActBreak, At: at(-86400)})
	after := actEvent(recipes.Act{Do: recipes.ActBreak, At: at(-86400 / 3)})
	recordEvents(t, r, holdEvent(open), holdEvent(old), holdEvent(ahead), holdEvent(long), before, after)
	require.NoError(t, r.Trim(t.Context(), now))
	var names []string
	for _, h := range holds(t, r, record.Query{}) {
		names = append(names, h.Name)
	}
	require.ElementsMatch(t, []string{"open", "long"}, names)
	require.Len(t, acts(t, r, record.Query{}), 1)

	exec(t, db, "UPDATE lockctl_objects SET used = 0")
	require.NoError(t, r.Trim(t.Context(), now))
	var objects int
	require.NoError(t, db.QueryRow("SELECT count(*) FROM lockctl_objects").Scan(&objects))
	require.Equal(t, 2, objects, "the objects of the remaining holds")

	const many = 12_000
	require.NoError(t, r.Follow(t.Context(), "busy", traffic(many)))
	require.NoError(t, r.Trim(t.Context(), now))
	left := holds(t, r, record.Query{Limit: -1})
	require.Greater(t, len(left), many/10)
	require.Less(t, len(left), many*3/4)
	require.Equal(t, "open", left[len(left)-1].Name)
	latest := holds(t, r, record.Query{Limit: 1})
	require.Equal(t, left[0], latest[0])
	require.True(t, left[0].Since.After(at(23)), "the newest holds remain")
	if d.dialect == record.SQLite {
		require.LessOrEqual(t, d.diskSize(t, db), int64(size)*6/5, "the limit, and partly empty pages")
	}
}

// testSurvivesWriteErrors checks that events that arrive while writes fail are written after the database recovers.
func testSurvivesWriteErrors(t *testing.T, d database) {
	db := d.open(t)
	trouble := make(chan error, 10)
	r := d.record(t, db, &record.Options{Trouble: func(err error) { trouble <- err }})
	ctx, cancel := context.WithCancel(t.Context())
	f, done := newFeed(), make(chan error, 1)
	go func() { done <- r.Follow(ctx, "prod", f) }()
	f.events <- begun
	exec(t, db, "ALTER TABLE lockctl_owners RENAME TO renamed")
	f.events <- holdEvent(recipes.HoldRecord{Kind: recipes.KindMutex, Name: "a"})
	require.Error(t, <-trouble)
	f.events <- holdEvent(recipes.HoldRecord{Kind: recipes.KindMutex, Name: "b"})
	exec(t, db, "ALTER TABLE renamed RENAME TO lockctl_owners")
	require.NoError(t, <-trouble)
	cancel()
	require.ErrorIs(t, <-done, context.Canceled)
	require.Len(t, holds(t, r, record.Query{}), 2)
}

// testAliasesShareHistory checks that different names for one service share a history.
func testAliasesShareHistory(t *testing.T, d database) {
	r := d.record(t, d.open(t), nil)
	hold := func(name string) recipes.Event {
		return holdEvent(recipes.HoldRecord{Kind: recipes.KindMutex, Name: name, Since: time.Now().Add(time.Minute).UTC().Truncate(time.Microsecond)})
	}
	follow := func(backend string, events ...recipes.Event) {
		require.NoError(t, r.Follow(t.Context(), backend, script(slices.Values(events))))
	}
	first, second, third := hold("first"), hold("second"), hold("third")
	follow("prod", first)
	follow("production", second)
	follow("main", third, second) // links main to production, but not yet to prod
	follow("production", first)
	follow("staging", hold("other"))
	for _, name := range []string{"prod", "production", "main"} {
		found := holds(t, r, record.Query{Backend: name})
		require.Len(t, found, 3, name)
		for _, h := range found {
			require.Equal(t, "prod", h.Backend)
		}
	}
	require.Len(t, holds(t, r, record.Query{Backend: "staging"}), 1)
}

// testTwoServicesWithOneName checks that services with the same name keep separate positions and open holds.
func testTwoServicesWithOneName(t *testing.T, d database) {
	db := d.open(t)
	r := d.record(t, db, nil)
	one, two := recipes.Position{At: time.Now().UTC().Truncate(time.Microsecond)}, recipes.Position{At: time.Now().Add(time.Minute)}
	one.Service, one.Revision, two.Service, two.Revision = "c1", 10, "c2", 20
	begunOne, begunTwo := recipes.Event{Type: recipes.EventBegun, Position: one}, recipes.Event{Type: recipes.EventBegun, Position: two}
	left := holdEvent(recipes.HoldRecord{Kind: recipes.KindMutex, Name: "left", Since: at(0)})
	follow := func(events ...recipes.Event) {
		require.NoError(t, r.Follow(t.Context(), "prod", script(slices.Values(events))))
	}
	ended := func() recipes.Moment { return holds(t, r, record.Query{Name: "left"})[0].Ended }

	follow(begunOne, left)
	follow(begunTwo, synced, reachedEvent(two))
	require.Zero(t, ended(), "a writer has just started to follow the first service")
	follow(begunOne, left, reachedEvent(one))
	follow(begunTwo, synced, reachedEvent(two))
	require.Zero(t, ended(), "a writer may still be following the first service")

	// A writer for the first service resumes from that service's position, although the second was recorded later.
	f, done := newFeed(), make(chan error, 1)
	go func() { done <- r.Follow(t.Context(), "prod", f) }()
	require.Equal(t, "c2", (<-f.from).Service)
	f.events <- begunOne
	require.Equal(t, one, <-f.from)
	f.events <- begunOne
	close(f.events)
	require.NoError(t, <-done)

	exec(t, db, "UPDATE lockctl_backends SET at = 1 WHERE revision = 10")
	follow(begunTwo, synced, reachedEvent(two))
	require.False(t, ended().Exact(), "the first service was abandoned")
}

// testNewerFormatIsRejected simulates a later release that changes the format while a writer is running.
func testNewerFormatIsRejected(t *testing.T, d database) {
	db := d.open(t)
	r := d.record(t, db, nil)
	exec(t, db, "UPDATE lockctl_record SET version = version + 1")
	require.ErrorIs(t, r.Note(t.Context(), "prod", recipes.Act{}), recipes.ErrInvalid)
	_, err := record.Open(t.Context(), db, d.dialect, nil)
	require.ErrorIs(t, err, recipes.ErrInvalid)
}

// testWriteRecoversAfterFailover simulates a failover to a server that lacks the latest rows.
func testWriteRecoversAfterFailover(t *testing.T, d database) {
	db := d.open(t)
	r := d.record(t, db, nil)
	write := func() error {
		return r.Note(t.Context(), "prod", recipes.Act{At: at(1)}, recipes.HoldRecord{Kind: recipes.KindMutex, Name: "a", Owner: ann, Since: at(0)})
	}
	require.NoError(t, write())
	exec(t, db,
		"DELETE FROM lockctl_holds", "DELETE FROM lockctl_objects", "DELETE FROM lockctl_owners", "ALTER TABLE lockctl_holds RENAME TO renamed")
	require.Error(t, write())
	exec(t, db, "ALTER TABLE renamed RENAME TO lockctl_holds")
	require.NoError(t, write())
	require.Len(t, holds(t, r, record.Query{}), 1)
}
