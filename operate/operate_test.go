package operate_test

import (
	"context"
	"encoding/json"
	"fmt"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/operate"
	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
	"github.com/lockctl/lockctl/sqldb/sqlite"
)

// newOperator returns a client with its own in-memory backend.
func newOperator(t *testing.T) *operate.Client {
	client, err := memory.Open(memory.NewServer(), &memory.Options{Client: recipes.ClientOptions{Owner: recipes.Owner{Program: "test", User: "ann"}}})
	require.NoError(t, err)
	t.Cleanup(func() { client.Close() })
	c := operate.New(client)
	c.Unnoted = func(err error) { t.Error(err) }
	return c
}

// auditLog returns the audit entries as strings, oldest first.
func auditLog(t *testing.T, c *operate.Client) []string {
	acts, err := c.Recipes.Acts(context.Background())
	require.NoError(t, err)
	var all []string
	for _, a := range acts {
		require.Equal(t, "ann", a.By.User)
		all = append([]string{fmt.Sprintf("%s %s %s|%s|%s|%s|%s", a.Do, a.Kind, a.Name, a.Part, a.Before, a.After, a.Reason)}, all...)
	}
	return all
}

func TestInterruptedQueueRemovalIsAudited(t *testing.T) {
	t.Parallel()
	c := newOperator(t)
	q, err := recipes.NewQueue[int](c.Recipes, "mails", nil)
	require.NoError(t, err)
	_, err = q.Put(t.Context(), 1, nil)
	require.NoError(t, err)
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	for _, kind := range []recipes.Kind{recipes.KindRegister, recipes.KindQueue} {
		require.ErrorIs(t, c.Remove(canceled, recipes.Object{Kind: kind, Name: "mails"}, "old"), context.Canceled)
	}
	log := auditLog(t, c)
	require.Len(t, log, 1)
	require.Contains(t, log[0], "interrupted; items may remain")
}

func TestActionsAreAudited(t *testing.T) {
	t.Parallel()
	ctx, c := context.Background(), newOperator(t)
	require.NoError(t, c.SetPermits(ctx, "gpus", 4, "more"))
	require.NoError(t, c.SetPermits(ctx, "gpus", 8, ""))
	require.NoError(t, c.SetBarrier(ctx, "gate", true, "upkeep"))
	require.NoError(t, c.SetBarrier(ctx, "gate", true, "again"), "a no-op writes no audit entry")
	require.NoError(t, c.SetBarrier(ctx, "gate", false, ""))
	require.NoError(t, c.Pause(ctx, "mails", recipes.PauseOptions{For: time.Hour, Reason: "quiet"}))
	pause, err := c.Resume(ctx, "mails", "on")
	require.NoError(t, err)
	require.Equal(t, "quiet", pause.Reason)
	pause, err = c.Resume(ctx, "mails", "")
	require.NoError(t, err)
	require.Nil(t, pause)
	_, _, err = c.SetLimit(ctx, "api", func(ratelimit.State) (ratelimit.Config, error) {
		return ratelimit.Config{Rate: ratelimit.Rate{Tokens: 5, Per: time.Second}, Burst: 3}, nil
	}, "why")
	require.NoError(t, err)
	first := uint64(0)
	v, err := c.SetValue(ctx, "config", json.RawMessage(`"secret"`), &first, "")
	require.NoError(t, err)
	_, err = c.SetValue(ctx, "config", json.RawMessage(`1`), &first, "")
	require.ErrorIs(t, err, recipes.ErrConflict)
	require.NoError(t, c.Remove(ctx, recipes.Object{Kind: recipes.KindRegister, Name: "config"}, "old"))
	c.Silent = true
	_, err = c.SetValue(ctx, "config", json.RawMessage(`2`), nil, "")
	require.NoError(t, err)

	all := auditLog(t, c)
	require.Len(t, all, 9)
	require.Contains(t, all[4], "|for 1h|quiet")
	all = append(all[:4:4], all[6:]...)
	require.Equal(t, []string{
		"limit semaphore gpus|||4|more", "limit semaphore gpus||4|8|", "set barrier gate||||upkeep", "lift barrier gate||||",
		"limit limiter api|||5/s, burst 3|why", fmt.Sprintf("set register config||version 0|version %d|", v.Version),
	}, all[:6])
}

func TestItemsStopsAtConflictButSweepSkips(t *testing.T) {
	t.Parallel()
	ctx, c := context.Background(), newOperator(t)
	q, err := recipes.NewQueue[int](c.Recipes, "work", nil)
	require.NoError(t, err)
	var ids []string
	for i := range 100 {
		id, err := q.Put(ctx, i, nil)
		require.NoError(t, err)
		ids = append(ids, id)
	}
	done, err := c.Items(ctx, "work", recipes.ActRemove, []string{ids[0], ids[1], "none", ids[2]}, "")
	require.ErrorIs(t, err, recipes.ErrConflict)
	require.Equal(t, 2, done)
	done, skipped, err := c.Sweep(ctx, "work", recipes.ActRemove, ids, "full")
	require.NoError(t, err)
	require.Equal(t, [2]int{98, 2}, [2]int{done, skipped})

	canceled, cancel := context.WithCancel(ctx)
	cancel()
	done, _, err = c.Sweep(canceled, "work", recipes.ActRemove, ids, "")
	require.ErrorIs(t, err, context.Canceled)
	require.Zero(t, done)
	all := auditLog(t, c)
	require.Len(t, all, 2)
	require.Contains(t, all[1], "and 93 more|||full")
}

// TestLeaseStoreSupportsOnlyBreak checks that every other method returns ErrInvalid instead of panicking.
func TestLeaseStoreSupportsOnlyBreak(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	client, err := sqlite.DialLeases(ctx, "sqlite:"+filepath.Join(t.TempDir(), "locks.db"), nil)
	require.NoError(t, err)
	c := operate.New(client)
	defer c.Close()
	mutex, err := client.Mutex("deploy", nil)
	require.NoError(t, err)
	_, err = mutex.Lock(ctx)
	require.NoError(t, err)
	lock, err := c.Inspect(ctx, "deploy")
	require.NoError(t, err)

	unsupported := map[string]func() error{
		"Ask":   func() error { return c.Ask(ctx, lock, "why", nil) },
		"Items": func() error { _, err := c.Items(ctx, "q", recipes.ActRemove, []string{"1"}, ""); return err },
		"Note": func() (err error) {
			c.Unnoted = func(e error) { err = e }
			c.Note(ctx, recipes.Act{Name: "x"})
			return err
		},
		"Pause":            func() error { return c.Pause(ctx, "q", recipes.PauseOptions{}) },
		"PauseJob":         func() error { return c.PauseJob(ctx, "j", job.PauseOptions{}) },
		"ResumeJob":        func() error { _, err := c.ResumeJob(ctx, "j", ""); return err },
		"RunJob":           func() error { _, err := c.RunJob(ctx, "j", job.RunOptions{}); return err },
		"Remove":           func() error { return c.Remove(ctx, lock, "") },
		"RemoveOnceResult": func() error { _, err := c.RemoveOnceResult(ctx, "o", "key", ""); return err },
		"RemoveLatch":      func() error { return c.RemoveLatch(ctx, "l", "") },
		"Resume":           func() error { _, err := c.Resume(ctx, "q", ""); return err },
		"SetBarrier":       func() error { return c.SetBarrier(ctx, "b", true, "") },
		"SetLimit":         func() error { _, _, err := c.SetLimit(ctx, "api", nil, ""); return err },
		"SetPermits":       func() error { return c.SetPermits(ctx, "s", 2, "") },
		"SetValue":         func() error { _, err := c.SetValue(ctx, "r", json.RawMessage("1"), nil, ""); return err },
		"SweepFunc": func() error {
			_, _, err := c.SweepFunc(ctx, "q", recipes.ActRemove, []string{"1"}, nil, "")
			return err
		},
		"ItemsFunc": func() error { _, err := c.ItemsFunc(ctx, "q", recipes.ActRemove, []string{"1"}, nil, ""); return err },
		"Sweep":     func() error { _, _, err := c.Sweep(ctx, "q", recipes.ActRemove, []string{"1"}, ""); return err },
	}
	for method := range reflect.TypeOf(c).Methods() {
		if _, ofService := reflect.TypeFor[operate.Service]().MethodByName(method.Name); ofService || strings.HasPrefix(method.Name, "Break") || method.Name == "InspectEntry" {
			continue
		}
		require.Contains(t, unsupported, method.Name, "add the method to this test")
		require.NotPanics(t, func() { err = unsupported[method.Name]() }, method.Name)
		require.ErrorIs(t, err, recipes.ErrInvalid, method.Name)
		require.ErrorContains(t, err, "has a lease client, which does not support", method.Name)
	}
	require.NoError(t, c.BreakNow(ctx, "deploy", lock.Entries[0], "stuck"))
}

func TestRemovalAuditsNoValue(t *testing.T) {
	t.Parallel()
	c := newOperator(t)
	written, err := c.SetValue(t.Context(), "smtp", []byte(`"hunter2"`), nil, "")
	require.NoError(t, err)
	objects, err := c.Recipes.Objects(t.Context(), recipes.Filter{Name: "smtp"})
	require.NoError(t, err)
	require.NoError(t, c.Remove(t.Context(), objects[0], "pasted"))
	require.Equal(t, fmt.Sprintf("remove register smtp||version %d, 9 bytes||pasted", written.Version), auditLog(t, c)[1])
}
