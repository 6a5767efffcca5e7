package zk

import (
	"fmt"
	"strings"
	"testing"
	"time"

	gozk "github.com/go-zookeeper/zk"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes/driver"
)

// TestTreeCacheSchedulesReads applies events to a cache that has reported the register item/a with the value v1.
func TestTreeCacheSchedulesReads(t *testing.T) {
	const (
		coalesce = time.Second
		v1, v2   = "1-value-0000000000", "2-value-0000000000"
		claim    = "1-lock-0000000000"
	)
	kinds := map[byte]gozk.EventType{'+': gozk.EventNodeCreated, '-': gozk.EventNodeDeleted, '~': gozk.EventNodeDataChanged}
	busy, replace := "~item/other/"+v1, "-item/a/"+v1+" +item/a/"+v2
	hints := driver.Scope{Prefix: true, Coalesce: coalesce, PresenceOnly: true}
	for name, test := range map[string]struct {
		scope   driver.Scope
		earlier string // events that were flushed just before
		events  string
		wait    time.Duration
		read    bool
		want    []driver.EventType // reported without a read
	}{
		"replaced when idle":        {scope: hints, events: replace, read: true},
		"replaced when busy":        {scope: hints, earlier: busy, events: replace, wait: coalesce, read: true},
		"replaced without the hint": {scope: allQueues, earlier: busy, events: replace, read: true},
		"new when busy":             {scope: hints, earlier: busy, events: "+item/b/" + v1, read: true},
		"replaced and deleted": {
			scope: hints, earlier: busy, events: replace + " -item/a/" + v2 + " -item/a/present", want: []driver.EventType{driver.Delete},
		},
		"deleted and recreated":    {scope: hints, earlier: busy, events: "-item/a/" + v1 + " -item/a/present +item/a/" + v2, read: true},
		"value deleted on its own": {scope: allQueues, events: "-item/a/" + v1, read: true},
		"claim":                    {scope: hints, events: "+claim/a/" + claim, want: []driver.EventType{driver.Put}},
		"claim without the hint":   {scope: allQueues, events: "+claim/a/" + claim, read: true},
		"pause":                    {scope: hints, events: "+claim/a%00/" + v1, read: true},
	} {
		t.Run(name, func(t *testing.T) {
			var got []driver.EventType
			c := newTreeCache(&store{opts: Options{Root: "/root"}}, test.scope, func(ev driver.Event) { got = append(got, ev.Type) })
			now := time.Now()
			apply := func(events string) {
				for ev := range strings.FieldsSeq(events) {
					c.apply(nodeEvent{kinds[ev[0]], "/root/" + ev[1:]}, now)
				}
			}
			flush := func() {
				for _, q := range c.takeDirty(now) {
					for _, n := range q.pending {
						n.stale = false
						n.setEntry(driver.Entry{Revision: 1, Version: 1, Value: []byte("value")})
					}
					c.emit(q)
				}
			}
			apply("+item/a/" + v1)
			flush()
			require.Nil(t, c.queues["/root/item/a"].nodes[v1].unsent, "a reported value must not be retained")
			now = now.Add(time.Minute)
			apply(test.earlier)
			flush()

			got = nil
			apply(test.events)
			wait, ok := c.nextFlush(now)
			require.True(t, ok)
			require.Equal(t, test.wait, wait)
			if wait > 0 {
				require.Empty(t, c.takeDirty(now))
			}
			dirty := c.takeDirty(now.Add(wait))
			require.Len(t, dirty, 1)
			require.Equal(t, test.read, dirty[0].needsRequest())
			if !test.read {
				c.emit(dirty[0])
				require.Equal(t, test.want, got)
			}
			_, ok = c.nextFlush(now)
			require.False(t, ok)
		})
	}
}

// TestTreeCacheFiltersByName compares the filters on escaped paths with Scope.Has.
func TestTreeCacheFiltersByName(t *testing.T) {
	names := []string{".", "..", ".a", "a", "a/", "a/b", "a%", "a\x00", "a\x00b", "ab", "ü"}
	for _, prefix := range append(names, "", "ü"[:1]) {
		for _, space := range []string{"", driver.SpaceItem, driver.SpaceLock} {
			scope := driver.Scope{Space: space, Name: prefix, Prefix: true}
			c := newTreeCache(&store{opts: Options{Root: "/root"}}, scope, nil)
			for _, name := range names {
				q := driver.Queue{Space: driver.SpaceItem, Name: name}
				grouped, err := c.store.dir(q)
				require.NoError(t, err)
				for _, dir := range []string{grouped, fmt.Sprint("/root/item/", driver.Escape(name))} {
					_, inScope := c.parseDir(dir)
					require.Equal(t, scope.Has(q), inScope, "%q in %+v", dir, scope)
					require.True(t, !inScope || c.mayContain(dir+"/node"), "%q in %+v", dir, scope)
				}
				_, inScope := c.parseDir("/root/item/!/other/" + driver.Escape(name))
				require.False(t, inScope, "%q in another queue's group", name)
			}
		}
	}
}
