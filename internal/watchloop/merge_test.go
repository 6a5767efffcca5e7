package watchloop_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/watchloop"
	"github.com/lockctl/lockctl/recipes/driver"
)

func TestMerge(t *testing.T) {
	types := map[string]driver.EventType{"reset": driver.Reset, "put": driver.Put, "delete": driver.Delete, "synced": driver.Synced, "lost": driver.Lost}
	for name, c := range map[string]struct{ events, want string }{
		"waits for all parts": {"a:reset a:put a:synced a:delete b:reset b:put b:synced a:put", "reset put:a delete:a put:b synced put:a"},
		"starts over after an outage": {
			"a:reset a:synced b:reset b:synced a:lost a:reset b:reset b:put b:synced a:reset a:synced", "reset synced lost reset put:b synced",
		},
		"is not current while a part is lost": {"a:reset a:synced a:lost b:reset b:synced", "reset lost"},
		"withdraws an abandoned snapshot":     {"a:reset a:put b:reset b:put b:synced a:lost a:reset a:synced", "reset put:a put:b lost delete:a synced"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				events := map[string]chan driver.Event{"a": make(chan driver.Event), "b": make(chan driver.Event)}
				watch := func(ctx context.Context, scope driver.Scope, sink func(driver.Event)) error {
					for {
						select {
						case ev := <-events[scope.Name]:
							if ev.Err != nil {
								return ev.Err
							}
							sink(ev)
						case <-ctx.Done():
							return ctx.Err()
						}
					}
				}
				var got []string
				ended := make(chan error)
				go func() {
					ended <- watchloop.Merge(t.Context(), []driver.Scope{{Name: "a"}, {Name: "b"}}, watch, func(ev driver.Event) {
						for name, typ := range types {
							if ev.Type == typ {
								got = append(got, strings.TrimSuffix(name+":"+ev.Entry.ID, ":"))
							}
						}
					})
				}()
				for event := range strings.FieldsSeq(c.events) {
					part, typ, _ := strings.Cut(event, ":")
					ev := driver.Event{Type: types[typ]}
					if ev.Type == driver.Put || ev.Type == driver.Delete {
						ev.Entry.ID = part
					}
					events[part] <- ev
					synctest.Wait()
				}
				events["b"] <- driver.Event{Err: driver.ErrDenied}
				require.ErrorIs(t, <-ended, driver.ErrDenied)
				require.Equal(t, c.want, strings.Join(got, " "))
			})
		})
	}
}
