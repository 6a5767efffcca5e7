package recipes_test

import (
	"bytes"
	"context"
	"encoding/json"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
)

// TestRawJSONKeepsExactBytes stores JSON whose signature any re-encoding would invalidate.
func TestRawJSONKeepsExactBytes(t *testing.T) {
	ctx := t.Context()
	const signed = "{\n  \"to\": \"<ann@example.org>\",\t\"n\": 7401e52, \"x\": \"\\u003c\"\r\n}"
	c := open(t, memory.NewServer(), nil)
	defer c.Close()
	body := json.RawMessage(" \r\n" + signed + "\n")

	r, err := recipes.NewRegister[json.RawMessage](c, "r")
	require.NoError(t, err)
	_, err = r.CompareAndSwap(ctx, 0, body)
	require.NoError(t, err)
	stored, err := r.Get(ctx)
	require.NoError(t, err)
	require.Equal(t, body, stored.Value)

	q, err := recipes.NewQueue[json.RawMessage](c, "q", nil)
	require.NoError(t, err)
	_, err = q.Put(ctx, body, nil)
	require.NoError(t, err)
	for range 2 { // a worker's rewrite must preserve the bytes too
		item, err := q.Take(ctx)
		require.NoError(t, err)
		require.Equal(t, body, item.Value)
		require.NoError(t, item.Return(ctx, 0))
	}

	g, err := c.Group("g")
	require.NoError(t, err)
	m, err := g.Join(ctx, body)
	require.NoError(t, err)
	for range 2 {
		members, err := g.Members(ctx)
		require.NoError(t, err)
		require.Equal(t, signed, string(members[0].Meta))
		require.NoError(t, m.Update(ctx, body))
	}

	o, err := recipes.NewOnce[json.RawMessage](c, "o", nil)
	require.NoError(t, err)
	for range 2 {
		result, err := o.Do(ctx, "key", func(context.Context, *recipes.Hold) (json.RawMessage, error) { return json.RawMessage(signed), nil })
		require.NoError(t, err)
		require.Equal(t, signed, string(result))
	}

	// Listings show the compact form.
	var line bytes.Buffer
	require.NoError(t, json.Compact(&line, body))
	objects, err := c.Objects(ctx, recipes.Filter{})
	require.NoError(t, err)
	seen := map[recipes.Kind]recipes.Object{}
	for _, o := range objects {
		seen[o.Kind] = o
	}
	require.Equal(t, line.String(), string(seen[recipes.KindRegister].State.(recipes.RegisterState).Value))
	require.Equal(t, line.String(), string(seen[recipes.KindGroup].Entries[0].Published))
}

func TestOversizedRawJSONIsCompacted(t *testing.T) {
	c := open(t, memory.NewServer(), nil)
	defer c.Close()
	r, err := recipes.NewRegister[json.RawMessage](c, "r")
	require.NoError(t, err)
	_, err = r.CompareAndSwap(t.Context(), 0, append(bytes.Repeat([]byte("[ "), 200), append(bytes.Repeat([]byte(" "), 300<<10), bytes.Repeat([]byte("]"), 200)...)...))
	require.NoError(t, err)
	stored, err := r.Get(t.Context())
	require.NoError(t, err)
	require.Len(t, stored.Value, 400)
	_, err = r.CompareAndSwap(t.Context(), stored.Version, json.RawMessage("{"))
	require.ErrorIs(t, err, recipes.ErrInvalid)
}

// TestStringValueDecodesAsOtherType reads values that were stored as strings, as the CLI does to preserve their
// bytes.
func TestStringValueDecodesAsOtherType(t *testing.T) {
	c := open(t, memory.NewServer(), nil)
	defer c.Close()
	stored, err := recipes.NewRegister[string](c, "r")
	require.NoError(t, err)
	set := func(text string) {
		_, err := stored.Update(t.Context(), func(string) (string, error) { return text, nil })
		require.NoError(t, err)
	}
	number, err := recipes.NewRegister[int64](c, "r")
	require.NoError(t, err)
	set("1766213213123456789")
	got, err := number.Get(t.Context())
	require.NoError(t, err)
	require.EqualValues(t, 1766213213123456789, got.Value)
	for _, other := range []string{"ten", "1.5", "null", `"7"`, ""} {
		set(other)
		_, err = number.Get(t.Context())
		require.ErrorIs(t, err, recipes.ErrConflict, other)
	}

	texts, err := recipes.NewQueue[string](c, "q", nil)
	require.NoError(t, err)
	_, err = texts.Put(t.Context(), `{"To": "ann"}`, nil)
	require.NoError(t, err)
	type mail struct{ To string }
	mails, err := recipes.NewQueue[mail](c, "q", nil)
	require.NoError(t, err)
	item, err := mails.Take(t.Context())
	require.NoError(t, err)
	require.Equal(t, mail{"ann"}, item.Value)
	require.NoError(t, item.Ack(t.Context()))
}

// TestInvalidUTF8IsNeverStored passes every recipe a string that encoding/json would alter.
func TestInvalidUTF8IsNeverStored(t *testing.T) {
	const latin1 = "M\xfcller"
	ctx, c := t.Context(), open(t, memory.NewServer(), nil)
	defer c.Close()
	refused := func(_ any, err error) {
		t.Helper()
		require.ErrorIs(t, err, recipes.ErrInvalid)
		require.ErrorContains(t, err, "not valid UTF-8")
	}
	r, err := recipes.NewRegister[string](c, "r")
	require.NoError(t, err)
	refused(r.CompareAndSwap(ctx, 0, latin1))
	_, err = r.CompareAndSwap(ctx, 0, "M\ufffdller")
	require.NoError(t, err)

	q, err := recipes.NewQueue[[]string](c, "q", nil)
	require.NoError(t, err)
	refused(q.Put(ctx, []string{latin1}, nil))
	g, err := c.Group("g")
	require.NoError(t, err)
	refused(g.Join(ctx, latin1))
	refused(c.Mutex("m", &recipes.MutexOptions{Publish: latin1}))

	o, err := recipes.NewOnce[string](c, "o", &recipes.OnceOptions{Retention: time.Hour})
	require.NoError(t, err)
	refused(o.Do(ctx, "key", func(context.Context, *recipes.Hold) (string, error) { return latin1, nil }))
	refused(o.Do(ctx, "key", func(context.Context, *recipes.Hold) (string, error) { return "ran again", nil }))
}
