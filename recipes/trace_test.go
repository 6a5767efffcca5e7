package recipes_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
)

func TestClientOptionsAreComparable(t *testing.T) {
	a := recipes.ClientOptions{Trace: &recipes.Trace{}}
	b := a
	require.True(t, a == b)
	require.False(t, a == recipes.ClientOptions{})
}

func TestJoinTraces(t *testing.T) {
	var order []string
	named := func(name string) *recipes.Trace {
		return &recipes.Trace{
			Granted: func(ctx context.Context, _ recipes.HoldInfo) context.Context {
				order = append(order, "granted "+name)
				return context.WithValue(ctx, testKey(name), true)
			},
			Released: func(context.Context, recipes.HoldInfo) { order = append(order, "released "+name) },
		}
	}
	last := &recipes.Trace{SessionEnded: func(recipes.SessionInfo) { order = append(order, "ended") }}
	joined := recipes.JoinTraces(named("a"), nil, named("b"), last)
	require.Nil(t, joined.Waiting)
	c := open(t, memory.NewServer(), &memory.Options{Client: recipes.ClientOptions{Trace: joined}})
	hold := lock(t, c, "x")
	for _, name := range []string{"a", "b"} {
		require.Equal(t, true, hold.Context().Value(testKey(name)))
	}
	require.NoError(t, hold.Unlock(context.Background()))
	require.NoError(t, c.Close())
	require.Equal(t, []string{"granted a", "granted b", "released a", "released b", "ended"}, order)
}

type testKey string

// BenchmarkTrace measures a lock and unlock without a trace, which must add no allocations, and with a no-op trace.
func BenchmarkTrace(b *testing.B) {
	noop := &recipes.Trace{
		Waiting: func(context.Context, recipes.HoldInfo) {},
		Granted: func(ctx context.Context, _ recipes.HoldInfo) context.Context { return ctx },
	}
	for name, trace := range map[string]*recipes.Trace{"none": nil, "some": noop} {
		b.Run(name, func(b *testing.B) {
			c := open(b, memory.NewServer(), &memory.Options{Client: recipes.ClientOptions{Trace: trace}})
			defer c.Close()
			m := newMutex(b, c, "a", nil)
			b.ReportAllocs()
			for b.Loop() {
				hold, err := m.Lock(b.Context())
				if err == nil {
					err = hold.Unlock(b.Context())
				}
				if err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
