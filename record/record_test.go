package record_test

import (
	"context"
	"database/sql"
	"iter"
	"net/url"
	"path/filepath"
	"strings"
	"testing"
	"time"

	_ "github.com/jackc/pgx/v5/stdlib"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
	_ "modernc.org/sqlite"

	"github.com/lockctl/lockctl/internal/history/recordlist"
	"github.com/lockctl/lockctl/internal/testing/pgserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// A database creates empty databases of one dialect.
type database struct {
	dialect record.Dialect
	open    func(t testing.TB) *sql.DB
}

// suite lists the tests that run with every dialect.
var suite = map[string]func(t *testing.T, d database){
	"AliasesShareHistory":             testAliasesShareHistory,
	"CachedOwnerSurvivesTrim":         testCachedOwnerSurvivesTrim,
	"ClaimSeparatesIdentities":        testClaimSeparatesIdentities,
	"ClockJumpDeletesNothing":         testClockJumpDeletesNothing,
	"ConcurrentClaims":                testConcurrentClaims,
	"ConcurrentRollups":               testConcurrentRollups,
	"ConcurrentTrim":                  testConcurrentTrim,
	"ConcurrentWriters":               testConcurrentWriters,
	"Contention":                      testContention,
	"ContentionFilter":                testContentionFilter,
	"ContentionIgnoresRollups":        testContentionIgnoresRollups,
	"ContentionMergesObjects":         testContentionMergesObjects,
	"ContentionReadsRollups":          testContentionReadsRollups,
	"GapNeedsMissedEntries":           testGapNeedsMissedEntries,
	"Coverage":                        testCoverage,
	"CoverageOfOlderHistory":          testCoverageOfOlderHistory,
	"Deadlocks":                       testDeadlocks,
	"FlushesWhileFollowing":           testFlushesWhileFollowing,
	"FollowBackfillsRollups":          testFollowBackfillsRollups,
	"HalvedSizeKeepsHalf":             testHalvedSizeKeepsHalf,
	"HoldLifecycle":                   testHoldLifecycle,
	"Links":                           testLinks,
	"MalformedData":                   testMalformedData,
	"MeasurementSchedule":             testMeasurementSchedule,
	"NewerFormatIsRejected":           testNewerFormatIsRejected,
	"RandomQueries":                   testRandomQueries,
	"ResumesFromPosition":             testResumesFromPosition,
	"RollupsAfterManualChanges":       testRollupsAfterManualChanges,
	"RollupsFollowAliases":            testRollupsFollowAliases,
	"RollupsMatchRows":                testRollupsMatchRows,
	"RollupsObeyLimits":               testRollupsObeyLimits,
	"RollupsReplaceRows":              testRollupsReplaceRows,
	"SearchNames":                     testSearchNames,
	"SizeIgnoresDeadSpace":            testSizeIgnoresDeadSpace,
	"SizeKeepsLastEnded":              testSizeKeepsLastEnded,
	"Stats":                           testStats,
	"SurvivesWriteErrors":             testSurvivesWriteErrors,
	"Timeline":                        testTimeline,
	"TimelineIgnoresRollups":          testTimelineIgnoresRollups,
	"TimelineReadsHostsFromRollups":   testTimelineReadsHostsFromRollups,
	"TimelineSummarizes":              testTimelineSummarizes,
	"TrimEnforcesKeepAndSize":         testTrimEnforcesKeepAndSize,
	"TrimKeepsActiveAcknowledgements": testTrimKeepsActiveAcknowledgements,
	"TrimLogIsRateLimited":            testTrimLogIsRateLimited,
	"TrimLogsBeforeDeleting":          testTrimLogsBeforeDeleting,
	"TwoServicesWithOneName":          testTwoServicesWithOneName,
	"UnattainableSize":                testUnattainableSize,
	"WaitersAtTheFront":               testWaitersAtTheFront,
	"WriteRecoversAfterFailover":      testWriteRecoversAfterFailover,
}

func (d database) run(t *testing.T) {
	t.Parallel()
	for name, test := range suite {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, d)
		})
	}
}

func TestSQLite(t *testing.T) {
	tier.Long(t)
	database{record.SQLite, openSQLite}.run(t)
}

func TestPostgreSQL(t *testing.T) {
	server := pgserver.Start(t)
	postgresOn(server).run(t)
	t.Run("Privileges", func(t *testing.T) {
		t.Parallel()
		testPrivileges(t, server.Database(t))
	})
	t.Run("RollupPrivileges", func(t *testing.T) {
		t.Parallel()
		testRollupPrivileges(t, server.Database(t))
	})
	t.Run("RollupsAwaitWriters", func(t *testing.T) {
		t.Parallel()
		testRollupsAwaitWriters(t, postgresOn(server))
	})
	t.Run("IDListIsParsedOnce", func(t *testing.T) {
		t.Parallel()
		testIDListIsParsedOnce(t, postgresOn(server))
	})
	t.Run("Schemas", func(t *testing.T) {
		t.Parallel()
		testSchemas(t, server.Database(t))
	})
}

// testPrivileges checks that the documented privileges are sufficient for a writer and a reader.
func testPrivileges(t *testing.T, url string) {
	owner := openDB(t, "pgx", url)
	d := database{dialect: record.PostgreSQL}
	d.record(t, owner, nil)
	openAs := func(user, privileges string) *record.Record {
		exec(t, owner,
			"CREATE ROLE "+user+" LOGIN",
			"GRANT "+privileges+" ON lockctl_record, lockctl_backends, lockctl_objects, lockctl_owners, lockctl_holds, lockctl_acts TO "+user)
		return d.record(t, openDB(t, "pgx", strings.Replace(url, "://postgres@", "://"+user+"@", 1)), nil)
	}
	writer, reader := openAs("record_writer", "SELECT, INSERT, UPDATE, DELETE"), openAs("record_reader", "SELECT")
	h := holdEvent(recipes.HoldRecord{Kind: recipes.KindMutex, Name: "a", Since: time.Now(), End: recipes.EndReleased, Ended: recipes.Moment{At: time.Now()}})
	recordEvents(t, writer, begun, h, synced, reachedEvent(recipes.Position{At: time.Now().Add(time.Minute)}))
	require.Zero(t, coverageOf(t, reader, "prod"), "the table is optional")
	require.Len(t, holds(t, reader, record.Query{Name: "a"}), 1)
	require.NoError(t, writer.Trim(t.Context(), time.Now().AddDate(1, 0, 0)))
	require.Empty(t, holds(t, reader, record.Query{Name: "a"}))
	require.Error(t, reader.Trim(t.Context(), time.Now()))
}

func postgresOn(server *pgserver.Server) database {
	return database{record.PostgreSQL, func(t testing.TB) *sql.DB { return openDB(t, "pgx", server.Database(t)) }}
}

func openSQLite(t testing.TB) *sql.DB {
	t.Helper()
	file := url.URL{Scheme: "file", Opaque: filepath.Join(t.TempDir(), "record.db")}
	return openDB(t, "sqlite", file.String()+"?_pragma=busy_timeout(60000)&_pragma=auto_vacuum(INCREMENTAL)&_pragma=journal_mode(WAL)&_txlock=immediate")
}

func openDB(t testing.TB, driver, name string) *sql.DB {
	t.Helper()
	db, err := sql.Open(driver, name)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	return db
}

func exec(t testing.TB, db *sql.DB, statements ...string) {
	t.Helper()
	for _, statement := range statements {
		_, err := db.Exec(statement)
		require.NoError(t, err)
	}
}

func (d database) record(t testing.TB, db *sql.DB, o *record.Options) *record.Record {
	t.Helper()
	r, err := record.Open(t.Context(), db, d.dialect, o)
	require.NoError(t, err)
	return r
}

// A feed is a Follower that yields the events that a test sends, until the test closes the channel.
type feed struct {
	events chan recipes.Event
	from   chan recipes.Position // receives the position that was passed to Follow
}

func newFeed() *feed { return &feed{make(chan recipes.Event), make(chan recipes.Position, 1)} }

func (f *feed) Engine() string { return "test" }

func (f *feed) Follow(ctx context.Context, from recipes.Position) iter.Seq2[recipes.Event, error] {
	return func(yield func(recipes.Event, error) bool) {
		f.from <- from
		for {
			select {
			case <-ctx.Done():
				yield(recipes.Event{}, ctx.Err())
				return
			case e, ok := <-f.events:
				if !ok || !yield(e, nil) {
					return
				}
			}
		}
	}
}

// recordEvents records events and returns the position from which Follow resumed.
func recordEvents(t testing.TB, r *record.Record, events ...recipes.Event) recipes.Position {
	t.Helper()
	f, done := newFeed(), make(chan error, 1)
	go func() { done <- r.Follow(t.Context(), "prod", f) }()
	for _, e := range events {
		f.events <- e
	}
	close(f.events)
	require.NoError(t, <-done)
	return <-f.from
}

func holdEvent(h recipes.HoldRecord) recipes.Event {
	return recipes.Event{Type: recipes.EventHold, Hold: h}
}

func actEvent(a recipes.Act) recipes.Event { return recipes.Event{Type: recipes.EventAct, Act: a} }

func reachedEvent(p recipes.Position) recipes.Event {
	return recipes.Event{Type: recipes.EventReached, Position: p}
}

var (
	begun  = recipes.Event{Type: recipes.EventBegun}
	synced = recipes.Event{Type: recipes.EventSynced}
	noon   = time.Date(2026, 3, 4, 12, 0, 0, 0, time.UTC)
)

func at(seconds float64) time.Time { return noon.Add(time.Duration(seconds * float64(time.Second))) }

func exactly(seconds float64) recipes.Moment { return recipes.Moment{At: at(seconds)} }

func holds(t testing.TB, s record.Source, q record.Query) []record.Hold {
	t.Helper()
	var all []record.Hold
	for h, err := range s.Holds(t.Context(), q) {
		require.NoError(t, err)
		all = append(all, h)
	}
	return all
}

func acts(t testing.TB, s record.Source, q record.Query) []record.Act {
	t.Helper()
	var all []record.Act
	for a, err := range s.Acts(t.Context(), q) {
		require.NoError(t, err)
		all = append(all, a)
	}
	return all
}

var ann = recipes.Owner{Program: "deploy", Host: "web-1", PID: 4711, User: "ann", Label: "release 7"}

// testHoldLifecycle checks that each stage of a hold, and an audit entry, are stored completely, and that a stale
// report changes nothing.
func testHoldLifecycle(t *testing.T, d database) {
	db := d.open(t)
	r := d.record(t, db, nil)
	h := recipes.HoldRecord{
		Kind: recipes.KindSemaphore, Name: "pool", Part: "a part", ID: "5e55-17", Session: "5e55", Owner: ann, Token: 1 << 62, Shared: true, Permits: 3,
		Since: at(0.000001), Granted: exactly(1.5), Ended: recipes.Moment{At: at(9), After: at(7)}, End: recipes.EndBroken,
		By: recipes.Owner{Program: "lockctl", User: "bob"}, Reason: "stuck",
	}
	holding := h
	holding.Ended, holding.End, holding.By, holding.Reason = recipes.Moment{}, "", recipes.Owner{}, ""
	waiting := holding
	waiting.Granted = recipes.Moment{}
	act := recipes.Act{
		Do: recipes.ActLimit, Kind: recipes.KindSemaphore, Name: "pool", Part: "x", Before: "5", After: "8", Reason: "more", By: ann, At: at(5),
	}
	for _, step := range []struct{ reported, want recipes.HoldRecord }{{waiting, waiting}, {holding, holding}, {waiting, holding}, {h, h}, {waiting, h}} {
		recordEvents(t, r, begun, holdEvent(step.reported), actEvent(act), synced)
		require.Equal(t, []record.Hold{{Backend: "prod", HoldRecord: step.want}}, holds(t, r, record.Query{}))
		require.Equal(t, []record.Act{{Backend: "prod", Act: act}}, acts(t, r, record.Query{}))
	}
	all := r.Acts(t.Context(), record.Query{})
	for range 2 { // the iterator can be reused
		n := 0
		for _, err := range all {
			require.NoError(t, err)
			n++
		}
		require.Equal(t, 1, n)
	}
	again := d.record(t, db, &record.Options{ReadOnly: true})
	require.Len(t, holds(t, again, record.Query{}), 1)
}

// testStats checks that Stats distinguishes waits from holds with the same ending, and handles a hold whose hour is
// unknown.
func testStats(t *testing.T, d database) {
	r := d.record(t, d.open(t), nil)
	events := []recipes.Event{begun}
	for i, granted := range []recipes.Moment{{}, exactly(1), {At: at(9000), After: at(1)}} {
		for j, end := range []recipes.Ending{recipes.EndSession, recipes.EndBroken} {
			events = append(events, holdEvent(recipes.HoldRecord{
				Kind: recipes.KindMutex, Name: "a", Token: uint64(10*i + j), Since: at(0), Granted: granted, Ended: exactly(9001), End: end,
			}))
		}
	}
	recordEvents(t, r, append(events, synced)...)
	s, err := r.Stats(t.Context(), record.Query{})
	require.NoError(t, err)
	require.Equal(t, []int64{4, 2, 2, 2}, []int64{s.Holds, s.GaveUp, s.Expired, s.Broken})
	require.Equal(t, []record.Hour{{Start: at(0).Truncate(time.Hour), Holds: 2}}, s.Hours)
	list := recordlist.List{AllHolds: holds(t, r, record.Query{})}
	same, err := list.Stats(t.Context(), record.Query{})
	require.NoError(t, err)
	require.Equal(t, s, same, "in-memory statistics")
}

// testResumesFromPosition restarts a writer from the saved position after one of its holds has ended.
func testResumesFromPosition(t *testing.T, d database) {
	r := d.record(t, d.open(t), nil)
	stays := recipes.HoldRecord{Name: "stays", Kind: recipes.KindMutex, ID: "1", Token: 1, Since: at(0), Granted: exactly(0)}
	ends, late := stays, stays
	ends.Name, ends.Token = "ends", 2
	late.Name, late.Token = "late", 3
	saved := recipes.Position{At: time.Now().UTC().Truncate(time.Microsecond)}
	saved.Service, saved.Epoch, saved.Revision = "c1", 7, 1000
	begunAt := recipes.Event{Type: recipes.EventBegun, Position: saved}
	require.Zero(t, recordEvents(t, r, begunAt, holdEvent(stays), holdEvent(ends), synced, reachedEvent(saved), holdEvent(late)))
	// The saved position precedes the report of late, so the feed replays that hold after the snapshot.
	now := saved
	now.Revision, now.At = 2000, time.Now().Add(time.Hour).UTC().Truncate(time.Microsecond)
	require.Equal(t, saved, recordEvents(t, r, begunAt, holdEvent(stays), synced))
	for _, h := range holds(t, r, record.Query{}) {
		require.Zero(t, h.Ended, h.Name)
	}
	require.Equal(t, saved, recordEvents(t, r, begunAt, holdEvent(stays), synced, holdEvent(late), reachedEvent(now)))
	for _, h := range holds(t, r, record.Query{}) {
		if h.Name != "ends" {
			require.Zero(t, h.Ended, h.Name)
			continue
		}
		require.Equal(t, recipes.EndUnknown, h.End)
		require.Equal(t, recipes.Moment{At: now.At, After: saved.At}, h.Ended)
	}
	require.Equal(t, now, recordEvents(t, r))
}

// testFlushesWhileFollowing checks that events are written both while Follow runs and when it is canceled.
func testFlushesWhileFollowing(t *testing.T, d database) {
	r := d.record(t, d.open(t), nil)
	ctx, cancel := context.WithCancel(t.Context())
	f, done := newFeed(), make(chan error, 1)
	go func() { done <- r.Follow(ctx, "prod", f) }()
	f.events <- begun
	f.events <- holdEvent(recipes.HoldRecord{Name: "a", Kind: recipes.KindMutex, Since: at(0)})
	testwait.Eventually(t, "the hold to be stored", func() bool { return len(holds(t, r, record.Query{})) == 1 })
	f.events <- holdEvent(recipes.HoldRecord{Name: "b", Kind: recipes.KindMutex, Since: at(1)})
	cancel()
	require.ErrorIs(t, <-done, context.Canceled)
	require.Len(t, holds(t, r, record.Query{}), 2, "the last event is flushed")
}
