package recipes_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
)

func TestErrorMessagesAndSentinels(t *testing.T) {
	owner := recipes.Owner{Program: "backup", Host: "web-1", PID: 7, Label: "nightly"}
	for _, tc := range []struct {
		err     error
		text    string
		matches []error
	}{
		{&recipes.HeldError{Name: "a", Holder: owner}, `lock "a" is held by backup@web-1:7 (nightly)`, []error{recipes.ErrHeld}},
		{&recipes.HeldError{Name: "a"}, `lock "a" is held by another owner`, []error{recipes.ErrHeld}},
		{
			&recipes.HeldError{Name: "a", Holder: owner, Err: context.Canceled},
			`lock "a": gave up waiting for backup@web-1:7 (nightly), which holds the lock or is ahead in the wait queue: context canceled`,
			[]error{recipes.ErrHeld, context.Canceled},
		},
		{
			&recipes.LostError{Name: "a", Reason: recipes.LostExpired, Err: recipes.ErrUnavailable},
			`lock "a" lost: not renewed before the deadline: backend unavailable`,
			[]error{recipes.ErrLost, recipes.ErrUnavailable},
		},
		{
			&recipes.LostError{Name: "a", Reason: recipes.LostBroken, By: owner, Why: "hangs"},
			`lock "a" lost: broken by backup@web-1:7 (nightly): hangs`, []error{recipes.ErrLost},
		},
		{&recipes.LostError{Reason: recipes.LostClosed}, `session lost: the client was closed`, []error{recipes.ErrLost, recipes.ErrClosed}},
		{&recipes.InvalidError{Field: "name", Problem: "is empty"}, `invalid input: name is empty`, []error{recipes.ErrInvalid}},
	} {
		require.Equal(t, tc.text, tc.err.Error())
		for _, match := range tc.matches {
			require.ErrorIs(t, tc.err, match)
		}
	}
	require.NotErrorIs(t, &recipes.LostError{Reason: recipes.LostSession}, recipes.ErrClosed)
}

func TestOwnerDefaultsToSelf(t *testing.T) {
	require.Equal(t, "unknown", recipes.Owner{}.String())
	require.Equal(t, "cron", recipes.Owner{Program: "cron"}.String())
	self := recipes.Self()
	require.NotEmpty(t, self.Program)
	require.NotZero(t, self.PID)

	c := open(t, memory.NewServer(), &memory.Options{Client: recipes.ClientOptions{Owner: recipes.Owner{Label: "mine"}}})
	defer c.Close()
	self.Label = "mine"
	require.Equal(t, self, c.Owner())
}

// TestDisplayTextIsSanitized checks that arbitrary text in an owner or a reason is escaped and truncated, not
// rejected.
func TestDisplayTextIsSanitized(t *testing.T) {
	server := memory.NewServer()
	client := func(owner recipes.Owner) *recipes.Client {
		c := open(t, server, &memory.Options{Client: recipes.ClientOptions{Owner: owner}})
		t.Cleanup(func() { _ = c.Close() })
		return c
	}
	operator := client(recipes.Owner{Label: "operator"})
	for text, want := range map[string]string{
		"Größe\\n":                            "Größe\\n", // unchanged
		strings.Repeat("h", 256):              strings.Repeat("h", 256),
		strings.Repeat("h", 257):              strings.Repeat("h", 253) + "…",
		strings.Repeat("修", 90):               strings.Repeat("修", 84) + "…",
		strings.Repeat("h", 251) + "\x00\x00": strings.Repeat("h", 251) + "…", // an escape sequence is never split
		"fix:\ttab\r\nand \x1b[1m\u0085":      `fix:\ttab\r\nand \x1b[1m\u0085`,
		"Gr\xf6\xdfe":                         `Gr\xf6\xdfe`,
	} {
		c := client(recipes.Owner{Program: text, Host: text, User: text, Label: text})
		owner := c.Owner()
		require.Equal(t, recipes.Owner{Program: want, Host: want, PID: owner.PID, User: want, Label: want}, owner)

		mutex := newMutex(t, client(recipes.Owner{}), "text", &recipes.MutexOptions{Label: text})
		hold := locktest.Lock(t, mutex.Lock)
		seen, err := operator.Inspect(t.Context(), "text")
		require.NoError(t, err)
		require.Equal(t, want, seen.Holders()[0].Owner.Label)

		asking, stop := context.WithCancel(t.Context())
		asked := make(chan error, 1)
		go func() { asked <- operator.Ask(asking, "text", text) }()
		require.Equal(t, want, (<-hold.Asked()).Why)
		stop()
		require.ErrorIs(t, <-asked, context.Canceled)
		require.NoError(t, hold.Unlock(t.Context()))
	}
}

func TestInvalidClientOptions(t *testing.T) {
	for field, options := range map[string]recipes.ClientOptions{
		"ClientOptions.ConnectTimeout": {ConnectTimeout: -time.Second},
		"ClientOptions.CloseTimeout":   {CloseTimeout: -time.Second},
		"ClientOptions.BreakGrace":     {BreakGrace: -time.Second},
	} {
		_, err := memory.Open(memory.NewServer(), &memory.Options{Client: options})
		var invalid *recipes.InvalidError
		require.ErrorAs(t, err, &invalid)
		require.Equal(t, field, invalid.Field)
	}
}

func TestConnectOpensOneSession(t *testing.T) {
	c := open(t, memory.NewServer(), nil)
	require.Empty(t, c.SessionID())
	require.NoError(t, c.Connect(t.Context()))
	id := c.SessionID()
	require.NotEmpty(t, id)
	require.NoError(t, c.Connect(t.Context()))
	require.Equal(t, id, c.SessionID(), "a second Connect should reuse the session")
	require.NoError(t, c.Close())
	require.ErrorIs(t, c.Connect(t.Context()), recipes.ErrClosed)
}
