package election_test

import (
	"errors"
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/recipes"
)

func TestStringAndLogValueSanitizeUntrustedText(t *testing.T) {
	t.Parallel()
	leader := election.Leader{Term: 7, Value: "10.0.0.7:80", Owner: recipes.Owner{Program: "main", Host: "db-1", PID: 4}, Session: "s"}
	hostile := election.Leader{Term: 8, Value: "\x1b[2J\u202e\nlevel=ERROR" + strings.Repeat("x", 8000), Owner: recipes.Owner{Program: "a\nb"}}
	for _, c := range []struct {
		view       election.View
		text, line string
	}{
		{
			election.View{State: election.Led, Leader: leader}, `led by main@db-1:4 in term 7, with value "10.0.0.7:80"`,
			`view.state=led view.leader=main@db-1:4 view.term=7 view.value=10.0.0.7:80`,
		},
		{election.View{State: election.Vacant}, "no leader", "view.state=vacant"},
		{
			election.View{State: election.Unknown, Err: errors.New("cut\noff")}, `leader unknown: cut\noff`,
			`view.state=unknown view.error=cut\noff`,
		},
	} {
		require.Equal(t, c.text, c.view.String())
		require.Equal(t, c.line, logged(c.view))
	}
	require.Equal(t, "view.leader=main@db-1:4 view.term=7 view.value=10.0.0.7:80", logged(leader))

	view := election.View{State: election.Led, Leader: hostile}
	for _, text := range []string{view.String(), hostile.String(), logged(view), logged(hostile)} {
		require.Less(t, len(text), 300)
		require.False(t, strings.ContainsAny(text, "\x1b\u202e\n"), text)
	}
	require.Contains(t, view.String(), `led by a\nb in term 8, with value "\x1b[2J\u202e\nlevel=ERROR`)
}

// logged returns the attributes that slog writes for value.
func logged(value any) string {
	var b strings.Builder
	slog.New(slog.NewTextHandler(&b, &slog.HandlerOptions{ReplaceAttr: func(groups []string, a slog.Attr) slog.Attr {
		if len(groups) == 0 && a.Key != "view" {
			return slog.Attr{}
		}
		return a
	}})).Info("", "view", value)
	return strings.TrimSpace(b.String())
}
