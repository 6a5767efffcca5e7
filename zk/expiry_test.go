package zk

import (
	"encoding/json"
	"fmt"
	"math"
	"testing"
	"time"

	gozk "github.com/go-zookeeper/zk"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/drivertest"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/zk/internal/wire"
)

const hourMillis = int64(time.Hour / time.Millisecond)

func TestExpiry(t *testing.T) {
	t.Parallel()
	runDetached(t, zkserver.Start(t, 1, "enforceQuota=true"), map[string]func(*detachFixture){
		"Witnesses":         testExpiryWitnesses,
		"RenewalRestarts":   testRenewalRestartsWatching,
		"ShorterRenewal":    testShorterRenewalKeepsLongest,
		"ValidHoldIsFree":   testValidHoldNeedsNoRequest,
		"ReadOnlyReaper":    testReadOnlyReaper,
		"WaiterAfterOutage": testWaiterIsSparedAfterAReconnect,
		"ExceededQuota":     testRenewalUnderExceededQuota,
		"PresenceIsRenewed": testDeletedPresenceIsCreatedAgain,
	})
}

// holdValue returns a value as package recipes writes it, for a hold that is an hour old.
func holdValue(left time.Duration) []byte {
	now := time.Now().UTC()
	return fmt.Appendf(nil, `{"kind":"mutex","since":%q,"expires":%q}`,
		now.Add(-time.Hour).Format(time.RFC3339Nano), now.Add(left).Format(time.RFC3339Nano))
}

// write writes an entry's node directly, and returns the entry once the server's clock has advanced by a millisecond.
func (f *detachFixture) write(e driver.Entry, fields string, left time.Duration) driver.Entry {
	stat, err := f.admin.Set(f.node(e), fmt.Appendf(nil, `{%s,%s`, fields, holdValue(left)[1:]), anyVersion)
	require.NoError(f.t, err)
	eventually(f.t, "the next millisecond", func() bool { return time.Now().UnixMilli() > stat.Mtime })
	return f.listed()
}

// watchFor makes it seem that the subject saw each version d earlier than it did.
func (f *detachFixture) watchFor(d time.Duration) {
	for v, first := range f.subject.versions.recent {
		f.subject.versions.recent[v] = first.Add(-d)
	}
}

// requireKept requires that Reap spares the entry, with and without its value, and that it asks to be called within limit.
func (f *detachFixture) requireKept(e driver.Entry, limit time.Duration) {
	f.t.Helper()
	for _, e := range []driver.Entry{e, {Queue: e.Queue, ID: e.ID}} {
		next, err := f.subject.Reap(f.ctx, e)
		require.NoError(f.t, err)
		require.Positive(f.t, next)
		require.LessOrEqual(f.t, next, limit+time.Second)
	}
	require.Equal(f.t, e.ID, f.listed().ID)
}

func (f *detachFixture) requireReaped(e driver.Entry) {
	f.t.Helper()
	f.subject.clock.when = time.Time{} // an earlier reading of the server's clock could lag
	_, err := f.subject.Reap(f.ctx, e)
	require.ErrorIs(f.t, err, driver.ErrGone)
	f.requireExists(e, false)
}

func testWaiterIsSparedAfterAReconnect(f *detachFixture) {
	if f.subject.userConn != nil {
		f.t.Skip("the driver cannot count the dials of an application's connection")
	}
	write := func(left time.Duration) driver.Entry {
		value := fmt.Appendf(nil, `{"zk_ttl":1,"zk_longest":%d,"kind":"mutex","lapses":%q}`, hourMillis, time.Now().Add(left).Format(time.RFC3339Nano))
		stat, err := f.admin.Set(f.node(f.enter()), value, anyVersion)
		require.NoError(f.t, err)
		eventually(f.t, "the waiter's expiry", func() bool { return time.Now().UnixMilli() > stat.Mtime+1 })
		return f.listed()
	}
	valid := write(time.Hour)
	f.requireTrace("", func() { _, _ = f.subject.Reap(f.ctx, valid) })
	require.NoError(f.t, f.subject.Remove(f.ctx, valid))
	f.requireReaped(write(-time.Second))

	lapsed := write(-time.Second)
	f.atRequest(1, func() drivertest.Fault { return drivertest.LoseReply }, func() { _, _ = f.subject.FindEntry(f.ctx, lapsed.Queue, lapsed.ID, 0) })
	eventually(f.t, "the reconnect", func() bool { return f.subject.probe(f.ctx) == nil })
	f.requireKept(lapsed, reconnectGrace)
}

// testExpiryWitnesses stores what each wrong clock would leave in a node. A server whose clock has jumped ahead sees a hold whose
// TTL has passed, and a reaper whose clock is ahead sees one whose "expires" has.
func testExpiryWitnesses(f *detachFixture) {
	const year = 365 * 24 * time.Hour
	inAnHour, inAYear := time.Now().Add(time.Hour).UnixMilli(), time.Now().Add(year).UnixMilli()
	current := func(ttl, until int64) string {
		return fmt.Sprintf(`"zk_ttl":%d,"zk_until":%d,"zk_longest":%d`, ttl, until, hourMillis)
	}
	older := func(ttl, until int64) string { return fmt.Sprintf(`"zk_ttl":%d,"zk_until":%d`, ttl, until) }
	for name, c := range map[string]struct {
		fields  string
		left    time.Duration // by the reaper's clock
		watched time.Duration // after which the entry is removed; 0 for at once
	}{
		"both clocks agree":            {current(1, 0), -time.Second, 0},
		"server ahead":                 {current(1, 0), time.Hour, time.Hour},
		"server behind":                {current(1, inAYear), -time.Second, time.Hour},
		"reaper ahead":                 {current(hourMillis, 0), -year, time.Hour},
		"reaper behind":                {current(hourMillis, 0), year, time.Hour},
		"older version, expired":       {older(1, 1), -time.Second, 0},
		"older version, reaper behind": {older(hourMillis, 0), year, time.Hour},
		"older renewal, server ahead":  {older(1, 1), time.Hour, 2 * time.Hour},
		"older renewal, reaper ahead":  {older(1, inAnHour), -year, time.Hour},
	} {
		f.t.Log(name)
		e := f.write(f.enter(), c.fields, c.left)
		if c.watched > 0 {
			f.requireKept(e, c.watched)
			f.watchFor(c.watched - 5*time.Minute)
			f.requireKept(e, 5*time.Minute)
			f.watchFor(5*time.Minute + time.Second)
		}
		f.requireReaped(e)
	}
	f.requireKept(f.write(f.enter(), older(math.MaxInt64/1000, 0), time.Hour), time.Hour)
}

func testRenewalRestartsWatching(f *detachFixture) {
	first := f.hold()
	f.requireKept(first, time.Hour)
	f.watchFor(2 * time.Hour)
	require.NoError(f.t, f.owner.store.Extend(f.ctx, first, holdValue(time.Hour), time.Hour, 0))
	f.requireKept(first, time.Hour)
}

func testShorterRenewalKeepsLongest(f *detachFixture) {
	f.write(f.enter(), fmt.Sprintf(`"zk_ttl":%d,"zk_until":0`, hourMillis), time.Hour) // as an older version would
	for range 2 {
		require.NoError(f.t, f.owner.store.Extend(f.ctx, f.listed(), holdValue(time.Hour), time.Second, 0))
	}
	e := f.listed()
	f.requireKept(e, time.Hour)
	f.watchFor(55 * time.Minute)
	f.requireKept(e, 5*time.Minute)
	f.watchFor(6 * time.Minute)
	f.requireTrace("get delete", func() { f.requireReaped(e) })
}

func testValidHoldNeedsNoRequest(f *detachFixture) {
	e := f.hold()
	reap := func(e driver.Entry) string {
		return f.trace(func() {
			next, err := f.subject.Reap(f.ctx, e)
			require.NoError(f.t, err)
			require.InDelta(f.t, 60, next.Minutes(), 5)
		})
	}
	require.Empty(f.t, reap(e))
	require.Equal(f.t, "get", reap(driver.Entry{Queue: e.Queue, ID: e.ID}))
}

func testReadOnlyReaper(f *detachFixture) {
	restrict := func(node string, perms int32) {
		_, err := f.admin.SetACL(node, gozk.WorldACL(perms|gozk.PermAdmin), anyVersion)
		require.NoError(f.t, err)
	}
	requireDenied := func(e driver.Entry) {
		_, err := f.subject.Reap(f.ctx, e)
		require.ErrorIs(f.t, err, driver.ErrDenied)
	}
	e := f.enter()
	restrict(f.dir(), gozk.PermRead)
	f.requireKept(f.listed(), presenceInterval)

	require.NoError(f.t, f.admin.Delete(f.subject.presencePath(e.Session), anyVersion))
	clear(f.subject.presence.alive)
	requireDenied(f.listed())

	f.requireKept(f.write(e, fmt.Sprintf(`"zk_ttl":%d,"zk_until":0`, hourMillis), time.Hour), time.Hour)
	requireDenied(f.write(e, `"zk_ttl":1,"zk_until":0`, -time.Second))

	restrict(f.node(e), 0) // an unreadable entry may be valid
	f.requireKept(f.listed(), deniedRetryInterval)
}

func testRenewalUnderExceededQuota(f *detachFixture) {
	own := f.enter()
	require.NoError(f.t, f.owner.store.Extend(f.ctx, own, []byte(`{"expires":"2100-01-01T00:00:00Z"}`), time.Second, 0))
	f.exceedQuota()
	_, err := f.admin.Set(f.node(own), f.listed().Value[1:], anyVersion)
	require.ErrorIs(f.t, wire.ParseCode(err), wire.QuotaExceeded)

	for _, ttl := range []time.Duration{30 * 24 * time.Hour, time.Second} {
		for _, value := range []string{`{"expires":"2100-01-01T00:00:00.123456789Z"}`, `{"expires":"2000-01-01T00:00:00Z"}`} {
			require.NoError(f.t, f.subject.Extend(f.ctx, f.find(own), []byte(value), ttl, 0))
			require.True(f.t, json.Valid(f.listed().Value))
		}
	}
	f.requireKept(f.listed(), 30*24*time.Hour) // reads the server's clock
	f.watchFor(31 * 24 * time.Hour)
	f.requireReaped(f.listed())
}

// exceedQuota sets hard limits that the root already exceeds.
func (f *detachFixture) exceedQuota() {
	quota, acl := "/zookeeper/quota"+f.root, gozk.WorldACL(gozk.PermAll)
	create(f.t, f.admin, quota, nil, gozk.FlagPersistent, acl)
	create(f.t, f.admin, quota+"/zookeeper_limits", []byte("count=-1,bytes=-1=;byteHardLimit=1;countHardLimit=1"), gozk.FlagPersistent, acl)
	create(f.t, f.admin, quota+"/zookeeper_stats", []byte("count=0,bytes=0"), gozk.FlagPersistent, acl)
}

func testDeletedPresenceIsCreatedAgain(f *detachFixture) {
	for _, notice := range []func(own driver.Entry) error{
		func(own driver.Entry) error { return f.owner.store.Extend(f.ctx, own, own.Value, time.Hour, 0) },
		func(own driver.Entry) error { _, err := f.owner.Ahead(f.ctx, own); return err },
	} {
		own := f.enter()
		require.NoError(f.t, f.admin.Delete(f.subject.presencePath(own.Session), anyVersion))
		clear(f.subject.presence.alive)
		f.requireReaped(f.listed())
		require.ErrorIs(f.t, notice(own), driver.ErrGone)

		own = f.enter()
		f.requireKept(f.listed(), presenceInterval)
		require.NoError(f.t, f.owner.Leave(f.ctx, own))
	}
}

func TestVersionLogIsBounded(t *testing.T) {
	t.Parallel()
	watched, forgotten := entryVersion{"watched", 1}, entryVersion{"forgotten", 1}
	anHourAgo := time.Now().Add(-time.Hour)
	log := versionLog{recent: map[entryVersion]time.Time{watched: anHourAgo, forgotten: anHourAgo}}
	for i := range uint64(5 * versionGeneration) {
		log.age(entryVersion{"other", i})
		if i%(versionGeneration/2) == 0 {
			require.GreaterOrEqual(t, log.age(watched), time.Hour)
		}
	}
	require.LessOrEqual(t, len(log.recent)+len(log.older), 2*versionGeneration)
	require.Less(t, log.age(forgotten), time.Hour)
}
