package console

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/denystore"
	"github.com/lockctl/lockctl/operate"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
)

func TestUserLearnsOfMissingAuditEntry(t *testing.T) {
	t.Parallel()
	server := memory.NewServer()
	act := func(context.Context, recipes.Owner) (*operate.Client, error) {
		return operate.New(denystore.Open(t, server, driver.SpaceAct, nil)), nil
	}
	var logged atomic.Int32
	s := fixture{t: t, client: openMemory(t, server, recipes.Owner{})}
	s.c = must(New([]Backend{{Name: "mem", Client: s.client, Act: act}}, &Options{AllowChanges: true, Warn: func(string) { logged.Add(1) }}))
	s.url = serve(t, s.c)
	must(must(s.client.Semaphore("pool", 2, nil)).Lock(t.Context()))
	s.waitForObject(recipes.KindLock, "pool", isHeld)

	_, body := s.postForm("/api/act", s.loadForm("permits", recipes.KindSemaphore, "pool", "permits", "3"))
	require.JSONEq(t, `{"done": "permits", "unaudited": true}`, body)
	require.Contains(t, s.submit(s.loadForm("break", recipes.KindSemaphore, "pool", "typed", "pool")),
		"The lock was broken. Warning: this action could not be written to the audit log.")
	for _, do := range []string{"freeze", "unfreeze"} {
		_, body = s.postForm("/api/act", s.loadForm(do, recipes.KindLock, "pool"))
		require.JSONEq(t, `{"done": "`+do+`", "unaudited": true}`, body)
	}
	require.EqualValues(t, 4, logged.Load())
}
