package action

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/recipes"
)

func TestErrorClass(t *testing.T) {
	t.Parallel()
	for message, want := range map[string]string{
		"no such mailbox: 214":                         "no such mailbox: …",
		"dial tcp 10.0.0.7:5432: connection refused":   "dial tcp …:…: connection refused",
		"order 7f3a-11 of user_12@example.com is paid": "order … of …@example.com is paid",
		"exit code 4":                            "exit code 4",
		"it answered with Status 503 after 2.5s": "it answered with Status 503 after …",
		"größer als 10 MB":                       "größer als … MB",
		"":                                       "", "…": "…",
	} {
		require.Equal(t, want, ErrorClass(message))
		require.Equal(t, want, ErrorClass(want))
		require.True(t, ErrorMatches(message, want))
		require.Equal(t, want == "", ErrorMatches("another error 7", want))
	}
}

// TestActionsAreComplete checks the fields that every action must set.
func TestActionsAreComplete(t *testing.T) {
	t.Parallel()
	for _, a := range All() {
		require.True(t, a.Describe != nil && a.Run != nil && a.Command != nil && a.Done != nil, a.Name)
		require.NotEmpty(t, a.Permission, a.Name)
		require.NotEmpty(t, a.Kinds, a.Name)
		for _, kind := range append(recipes.Kinds(), a.Kinds...) {
			if a.appliesTo(kind) {
				require.NotEmpty(t, a.Title(kind), a.Name)
				require.Same(t, a, Find(a.Name, kind, live.Backend{}), "two actions for %s are named %s", kind, a.Name)
			}
		}
	}
}
