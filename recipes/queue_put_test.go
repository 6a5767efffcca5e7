package recipes_test

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
)

// A putFixture has two clients of one queue. They have the same Owner and, under synctest, the same timestamps.
type putFixture struct {
	driver.Store    // the producer's
	producer, other *recipes.Queue[string]
	interrupt       func(apply func()) // if set, handles the producer's next swap, which then gets no reply
}

func newPutFixture(t *testing.T) *putFixture {
	server, f := memory.NewServer(), &putFixture{}
	var err error
	f.Store, err = memory.NewStore(server, nil)
	require.NoError(t, err)
	otherStore, err := memory.NewStore(server, nil)
	require.NoError(t, err)
	queue := func(store driver.Store) *recipes.Queue[string] {
		c, err := recipes.NewClient(store, nil)
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, c.Close()) })
		q, err := recipes.NewQueue[string](c, "work", nil)
		require.NoError(t, err)
		return q
	}
	f.producer, f.other = queue(f), queue(otherStore)
	return f
}

func (f *putFixture) Swap(ctx context.Context, old driver.Entry, value []byte) (driver.Entry, error) {
	interrupt := f.interrupt
	if interrupt == nil {
		return f.Store.Swap(ctx, old, value)
	}
	f.interrupt = nil
	interrupt(func() { _, _ = f.Store.Swap(ctx, old, value) })
	return driver.Entry{}, errors.New("no reply")
}

// rewrite has the given kind of worker rewrite the only item.
func (f *putFixture) rewrite(t *testing.T, worker string) {
	switch worker {
	case "current worker":
		item, err := f.other.Take(t.Context())
		require.NoError(t, err)
		require.NoError(t, item.Release(t.Context()))
	case "old worker": // replaces the whole write ID, and drops unknown fields
		entries, err := f.List(t.Context(), driver.Scope{Space: driver.SpaceItem, Prefix: true})
		require.NoError(t, err)
		var was map[string]json.RawMessage
		require.NoError(t, json.Unmarshal(entries[0].Value, &was))
		data, err := json.Marshal(map[string]any{"write": rand.Text(), "by": was["by"], "at": was["at"], "value": was["value"]})
		require.NoError(t, err)
		_, err = f.Store.Swap(t.Context(), entries[0], data)
		require.NoError(t, err)
	}
}

func TestAddDistinguishesCallsWithOneTimestamp(t *testing.T) {
	for name, c := range map[string]struct {
		existing         string // the value that another call has put, if any
		replace          bool
		noReply, applied bool
		added            bool
	}{
		"duplicate":                 {existing: "theirs"},
		"identical duplicate":       {existing: "ours"},
		"duplicate, lost reply":     {existing: "theirs", noReply: true, applied: true},
		"new, lost reply":           {noReply: true, applied: true, added: true},
		"replacement, lost request": {existing: "theirs", replace: true, noReply: true, added: true},
		"replacement, lost reply":   {existing: "theirs", replace: true, noReply: true, applied: true, added: true},
	} {
		for _, worker := range []string{"no worker", "current worker", "old worker"} {
			if c.existing == "ours" && worker == "old worker" { // nothing is left that distinguishes the calls
				continue
			}
			t.Run(name+"/"+worker, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					f, want := newPutFixture(t), c.existing
					if c.existing != "" {
						_, err := f.other.Put(t.Context(), c.existing, &recipes.PutOptions{ID: "job"})
						require.NoError(t, err)
						f.rewrite(t, worker)
					}
					if c.noReply {
						f.interrupt = func(apply func()) {
							if c.applied {
								apply()
							}
							f.rewrite(t, worker)
						}
					}
					result, err := f.producer.Add(t.Context(), "ours", &recipes.PutOptions{ID: "job", Replace: c.replace})
					if c.existing == "theirs" && !c.replace {
						require.ErrorIs(t, err, recipes.ErrConflict)
					} else {
						require.NoError(t, err)
					}
					require.Nil(t, f.interrupt, "the fault must have fired")
					require.Equal(t, c.added, result.Added)
					require.Equal(t, c.existing != "", result.Found != nil)
					if c.added {
						want = "ours"
					}
					item, err := f.other.Item(t.Context(), "job")
					require.NoError(t, err)
					require.Equal(t, want, item.Value)
				})
			})
		}
	}
}
