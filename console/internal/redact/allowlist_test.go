package redact

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestUnlistedFieldIsPrivate(t *testing.T) {
	type item struct {
		ID, Added string
		order     int
	}
	public := allow[item]("ID")
	require.True(t, public.hides(&item{Added: "secret"}))
	require.False(t, public.hides(&item{ID: "a", order: 1}))
	require.Equal(t, item{ID: "a", order: 1}, public.of(item{"a", "secret", 1}))
}
