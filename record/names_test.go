package record_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

func testSearchNames(t *testing.T, d database) {
	r := d.record(t, d.open(t), nil)
	names := []string{"Deploy/Prod", "deploy/staging", "100%", "a_b", `dir\file`, "Zürich/ÄRGER", "bad\xffbyte"}
	for i := range 250 {
		names = append(names, fmt.Sprint("order/", i))
	}
	var events []recipes.Event
	for i, name := range names {
		events = append(events, holdEvent(recipes.HoldRecord{Kind: recipes.KindMutex, Name: name, Token: uint64(i), Since: at(float64(i))}))
	}
	recordEvents(t, r, events...)
	search := func(q record.Query, text string) (found []string) {
		for n, err := range r.SearchNames(t.Context(), q, strings.Fields(text)...) {
			require.NoError(t, err)
			require.Equal(t, recipes.KindMutex, n.Kind)
			found = append(found, n.Name)
		}
		return found
	}
	for text, want := range map[string][]string{
		"DEPLOY": names[:2], "prod deploy": names[:1], "%": {"100%"}, "_": {"a_b"}, `r\f`: {`dir\file`},
		"zÜrich/ärger": {"Zürich/ÄRGER"}, "byte": {"bad\xffbyte"}, "377": nil, "zurich": nil, "order/": names[7:],
	} {
		require.ElementsMatch(t, want, search(record.Query{}, text), text)
	}
	require.Len(t, search(record.Query{Kinds: []recipes.Kind{recipes.KindLock}}, "deploy"), 2)
	require.Empty(t, search(record.Query{Kinds: []recipes.Kind{recipes.KindQueue}}, "deploy"))
	require.Empty(t, search(record.Query{Backend: "other"}, "deploy"))
}
