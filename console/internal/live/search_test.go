package live

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
)

func TestParseSearch(t *testing.T) {
	t.Parallel()
	label := []Term{{FieldLabel, "release 1.2"}}
	for text, want := range map[string]Search{
		"Deploy  PROD":              {Words: []string{"deploy", "prod"}},
		"a Host:CI-3 b":             {Words: []string{"a", "b"}, Terms: []Term{{FieldHost, "ci-3"}}},
		"owner: ann host:b":         {Terms: []Term{{FieldHost, "b"}, {FieldOwner, "ann"}}},
		`label:"release 1.2"`:       {Terms: label},
		`label:“release 1.2”`:       {Terms: label},
		`label:'release  1.2`:       {Terms: label},
		`"live one" "`:              {Words: []string{"live", "one", `"`}},
		"a host:":                   {Words: []string{"a"}},
		"localhost:2379 user:42":    {Words: []string{"localhost:2379", "user:42"}},
		"host:fe80::1 label:a:b\nc": {Words: []string{"c"}, Terms: []Term{{FieldHost, "fe80::1"}, {FieldLabel, "a:b"}}},
	} {
		got := ParseSearch(text)
		require.ElementsMatch(t, want.Words, got.Words, text)
		require.Equal(t, want.Terms, got.Terms, text)
	}
}

func TestTermsMatchOneOwnerExactly(t *testing.T) {
	t.Parallel()
	lock := recipes.Object{Kind: recipes.KindMutex, Name: "restart/host:db-10", Holding: 1, Entries: []recipes.Entry{
		{Owner: recipes.Owner{Program: "deploy", User: "ann", Host: "CI-30", Label: "release  1.2"}},
		{Owner: recipes.Owner{Program: "backup", Host: "db-1"}},
	}}
	for text, want := range map[string]bool{
		"host:ci-30": true, "host:ci-3": false, "host:ci-3 host:db-1": true,
		"owner:ann": true, "owner:deploy": true, "owner:an": false,
		"host:db-1 owner:backup": true, "host:db-1 owner:ann": false,
		`label:"release 1.2"`: true, "label:release": false,
		"host:db-10": true, "host:db": false, // by name
	} {
		require.Equal(t, want, joinTerms(ParseSearch(text).Terms).match(lock), text)
	}
}
