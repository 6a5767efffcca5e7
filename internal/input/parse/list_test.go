package parse_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/input/parse"
)

func TestList(t *testing.T) {
	for text, want := range map[string][]string{
		"a": {"a"}, "a,b": {"a", "b"}, " a , b,\r\n": {"a", "b"}, "a b,,c": {"a b", "c"}, "": nil, " , ": nil,
	} {
		got, err := parse.List(text)
		require.Equal(t, want == nil, err != nil, "%q: %v", text, err)
		require.Equal(t, want, got, "%q", text)
	}
}
