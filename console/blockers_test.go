package console

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/operate"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
)

// lockPages returns the paths of a lock's page and of its Break form.
func lockPages(backend, name string) []string {
	return []string{"/object?backend=" + backend + "&name=" + name, "/act?do=break&backend=" + backend + "&name=" + name}
}

func TestLockPagesShowTheChainToTheRootCause(t *testing.T) {
	t.Parallel()
	f := startFleet(t, true)
	f.hold(f.process("prod", "migrate@db-1"), "schema")
	api, web := f.process("prod", "api@ci-2"), f.process("prod", "web@ci-3")
	f.wait(f.hold(api, "billing/api").Context(), api, "schema")
	f.wait(f.hold(web, "billing/web").Context(), web, "billing/api")
	f.deadlock("prod", "a", "b")
	late := f.process("prod", "late@ci-4")
	f.wait(f.hold(late, "c").Context(), late, "a")

	for _, path := range lockPages("prod", "billing/web") {
		text := f.await("sre", path, "Root cause: schema is held by migrate on db-1")
		require.Contains(t, text, "The holder is itself waiting for another lock.")
		require.Regexp(t, "While billing/web is held, web on ci-3 .* billing/api While billing/api is held, api on ci-2 .* schema", text)

		text = f.await("billing", path, "The chain continues with a lock that you do not have permission to see.")
		require.NotRegexp(t, "schema|migrate|Root cause", text)
	}
	for _, path := range lockPages("prod", "schema") {
		require.NotRegexp(t, "itself waiting|Root cause|deadlock", f.text("sre", path))
	}
	for _, path := range append(lockPages("prod", "a"), lockPages("prod", "c")...) {
		require.NotContains(t, f.await("sre", path, "The holder is blocked by a deadlock."), "Root cause")
	}
}

func TestLockPageFollowsTheWaitsOfItsHolder(t *testing.T) {
	t.Parallel()
	f := startFleet(t, false)
	root, web := f.hold(f.process("prod", "migrate@db-1"), "schema"), f.process("prod", "web@ci-3")
	hold := f.hold(web, "web")
	page := subscribe(t, f.url, "view=object&backend=prod&name=web")
	page.waitForText("ci-3")
	f.wait(hold.Context(), web, "schema")
	page.readUntil(func() bool { return strings.Contains(page.parts["blockers"], "Root cause") })
	require.NoError(t, root.Unlock(t.Context()))
	page.readUntil(func() bool { return !strings.Contains(page.parts["blockers"], "waiting") })
}

func TestConsoleProbesHoldersSparingly(t *testing.T) {
	t.Parallel()
	server := memory.NewServer()
	var probes atomic.Int32
	var ahead atomic.Int64
	var failure atomic.Pointer[error]
	start := func(allowChanges bool) fixture {
		s := fixture{t: t, client: openMemory(t, server, program("holder"))}
		act := func(ctx context.Context, by recipes.Owner) (*operate.Client, error) {
			probes.Add(1)
			if err := failure.Load(); err != nil {
				return nil, *err
			}
			return actOnMemory(server)(ctx, by)
		}
		now := func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
		s.c = must(New([]Backend{{Name: "mem", Client: s.client, Act: act}}, &Options{AllowChanges: allowChanges, Now: now}))
		s.url = serve(t, s.c)
		return s
	}
	readOnly, s := start(false), start(true)
	must(must(s.client.Mutex("pay", nil)).Lock(t.Context()))
	for _, path := range lockPages("mem", "pay") {
		readOnly.waitForTextAs("", path, "A read-only console cannot check whether the holder of this lock is alive.", "lockctl why pay")
	}
	require.Zero(t, probes.Load())

	page, form := lockPages("mem", "pay")[0], lockPages("mem", "pay")[1]
	s.waitForTextAs("", form, "The holder of this lock is alive")
	for range 10 {
		s.waitForTextAs("", page, "The holder of this lock is alive")
	}
	require.EqualValues(t, 1, probes.Load(), "users share a probe")

	for err, want := range map[error]string{recipes.ErrDenied: "denied the console permission", errors.New("refused"): "could not send a probe"} {
		failure.Store(&err)
		ahead.Add(int64(time.Minute))
		require.NotContains(t, s.waitForTextAs("", page, want), "not responding", "a failed probe says nothing about the holder")
	}
}

func TestFreezeFormPreviewsItsScope(t *testing.T) {
	t.Parallel()
	f := startFleet(t, true)
	app := f.process("prod", "app@ci-1")
	for i := range 14 {
		f.hold(app, fmt.Sprintf("billing/%02d", i))
	}
	f.hold(app, "billing-secret")
	f.hold(f.process("staging", "app@ci-2"), "billing/staged")
	f.campaign("leader@web-1", "billing/boss")
	const form = "/act?do=freeze&backend=prod&name="
	f.await("sre", form+"billing/boss", "covers 1 object")

	text := f.await("sre", form+"billing/", "covers 14 objects that are in use now (14 held)", "billing/00 mutex, held", "and 2 more")
	require.NotRegexp(t, "boss|staged|secret", text)
	f.await("sre", form+"billing*", "covers 15 objects")
	require.NotContains(t, f.await("billing", form+"billing*", "covers 14 objects"), "secret")
	f.await("sre", form+"billing", "No lock, semaphore or job that the freeze covers", "does not cover 14 objects under billing/", "Freeze the prefix instead")
}

func TestPagesOfferOnlyWhatTheRoleAllows(t *testing.T) {
	t.Parallel()
	f := startFleet(t, true)
	app := f.process("prod", "app@ci-1")
	f.hold(app, "billing/run")
	for _, target := range []string{"billing/", "*"} {
		must(app.Freeze(t.Context(), target, nil))
	}
	for group, unfreezes := range map[string]int{"sre": 2, "billing": 1, "auditors": 0} {
		text := f.await(group, "/object?backend=prod&name=billing/run", "billing/ was frozen", "* was frozen")
		require.Equal(t, unfreezes, strings.Count(text, "Unfreeze"), group)
		require.Equal(t, unfreezes > 0, strings.Contains(text, "Break…"), group)
		require.Equal(t, unfreezes == 0, strings.Contains(text, "Some actions need more permissions"), group)
		require.Regexp(t, "› prod History billing/run mutex (Request release…|Some actions).* was frozen", text, "the title comes first")

		text = f.await(group, "/", "billing/ was frozen", "* was frozen")
		require.Equal(t, unfreezes, strings.Count(text, "Unfreeze"), group)
		require.Equal(t, unfreezes > 0, strings.Contains(text, "Freeze…"), group)
	}
}
