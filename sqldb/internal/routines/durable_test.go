package routines

import (
	"fmt"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes/driver"
)

// An exchange is a call and its result.
type exchange struct {
	routine string
	args    []any
	result  result
}

func shows(tag string, version uint64) result {
	return result{{tag: tag, Row: txstore.Row{Version: version}}}
}

func get(name string, version uint64) exchange {
	return exchange{"get", []any{driver.SpaceRegister, []byte(name)}, shows("entry", version)}
}

func swap(name string, old int64, r result) exchange {
	return exchange{"swap", []any{driver.SpaceRegister, []byte(name), old}, r}
}

func onEntry(routine, space, name string) exchange {
	return exchange{routine, keyArgs("session", txstore.Key{Queue: driver.Queue{Space: space, Name: name}}), nil}
}

func enter(space, name string, claimed any) exchange {
	return exchange{"enter", []any{3: space, 4: []byte(name), 8: claimed}, nil}
}

func (e exchange) interrupt(d *doubt) { d.observe(e.routine, e.args, io.EOF) }

func (e exchange) commits(t *testing.T, d *doubt) (committed bool) {
	require.NoError(t, d.resolve(e.routine, e.args, e.result, func() error { committed = true; return nil }))
	return committed
}

func TestOnlyResultsThatCouldShowAWriteAreConfirmed(t *testing.T) {
	var (
		replace = swap("a", 5, nil)
		remove  = exchange{"delete", []any{jsonList([]listedKey{{Space: driver.SpaceRegister, Name: hexName("a"), Revision: 5}})}, nil}
		readAll = exchange{"read", scopeArgs(driver.Scope{Prefix: true}), nil}
		getItem = exchange{"get", []any{driver.SpaceItem, []byte("q\x00a")}, nil}
		leave   = onEntry("leave", driver.SpaceLock, "a")
		locate  = onEntry("locate", driver.SpaceLock, "a")
		other   = onEntry("leave", driver.SpaceLock, "ab")
		unclaim = onEntry("leave", driver.SpaceClaim, "q\x00a")
		lock    = enter(driver.SpaceLock, "a", nil)
		claim   = enter(driver.SpaceClaim, "q\x00a", driver.SpaceItem)
		ack     = exchange{routine: "ack"}
	)
	for name, c := range map[string]struct {
		interrupted exchange
		later       []exchange
		want        []bool
	}{
		"unrelated":       {replace, []exchange{get("ab", 6), getItem, leave, get("a", 6)}, []bool{false, false, false, true}},
		"late swap":       {replace, []exchange{get("a", 5), get("a", 6), get("a", 7)}, []bool{false, true, false}},
		"lost race":       {replace, []exchange{swap("a", 5, shows("conflict", 6)), swap("a", 6, shows("conflict", 7))}, []bool{true, false}},
		"won race":        {replace, []exchange{swap("a", 5, shows("written", 6)), get("a", 6), get("a", 7)}, []bool{false, true, false}},
		"earlier version": {replace, []exchange{get("a", 4), get("a", 6)}, []bool{true, true}},
		"other routines":  {replace, []exchange{readAll, remove, get("a", 6), readAll}, []bool{true, true, true, false}},
		"creation":        {swap("a", 0, nil), []exchange{get("a", 6), get("a", 7), get("b", 7)}, []bool{true, true, false}},
		"deletion":        {remove, []exchange{get("b", 0), get("a", 0), get("a", 0)}, []bool{false, true, false}},
		"entry":           {leave, []exchange{get("a", 6), leave, readAll}, []bool{false, true, true}},
		"item":            {ack, []exchange{get("a", 6), getItem, ack, unclaim, leave}, []bool{false, true, true, true, false}},
		"lock":            {lock, []exchange{lock, locate, leave, other, ack}, []bool{true, true, true, false, false}},
		"combined locks":  {exchange{routine: "combine"}, []exchange{lock, other, ack}, []bool{true, true, false}},
		"claim":           {claim, []exchange{claim, getItem, unclaim, lock}, []bool{true, true, true, false}},
		"completion":      {exchange{"complete", []any{driver.SpaceItem, driver.SpaceClaim, []byte("q\x00a")}, nil}, []exchange{getItem, unclaim}, []bool{true, true}},
		"read":            {readAll, []exchange{readAll, {routine: "put"}}, []bool{false, true}},
	} {
		var d doubt
		c.interrupted.interrupt(&d)
		for i, e := range c.later {
			require.Equal(t, c.want[i], e.commits(t, &d), "%s: call %d", name, i)
		}
	}
}

func TestFailedCommitSettlesNothing(t *testing.T) {
	var d doubt
	swap("a", 5, nil).interrupt(&d)
	e := get("a", 6)
	require.ErrorIs(t, d.resolve(e.routine, e.args, e.result, func() error { return io.EOF }), io.EOF)
	require.True(t, e.commits(t, &d))
}

func TestDoubtsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var d doubt
		for i := range 2 * maxDoubts {
			swap(fmt.Sprint(i), 5, nil).interrupt(&d)
		}
		require.LessOrEqual(t, len(d.failed), maxDoubts)
		require.True(t, get("0", 6).commits(t, &d))
		time.Sleep(doubtPeriod + time.Second)
		require.True(t, get("0", 6).commits(t, &d))
		require.Empty(t, d.failed)
	})
}
