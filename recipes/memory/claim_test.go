package memory_test

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
	"github.com/lockctl/lockctl/recipes/recipetest"
)

// TestQueueWithoutClaimer runs the work queue's tests as a driver without driver.Claimer would.
func TestQueueWithoutClaimer(t *testing.T) {
	t.Parallel()
	names := slices.DeleteFunc(recipetest.Names(), func(name string) bool {
		return !strings.HasPrefix(name, "Queue") && name != "CostOfItem"
	})
	recipetest.RunSome(t, recipetest.Limits{}, func(testing.TB) recipetest.Server { return claimlessHarness{harness{server: memory.NewServer()}} }, names...)
}

type claimlessHarness struct{ harness }

func (h claimlessHarness) Open(t testing.TB, o recipetest.Options) *recipes.Client {
	link, _ := o.Link.(*memory.Link)
	store, err := memory.NewStore(h.server, &memory.Options{Root: o.Root, TTL: o.TTL, Link: link})
	require.NoError(t, err)
	c, err := recipes.NewClient(claimlessStore{store}, &recipes.ClientOptions{Owner: recipes.Owner{Label: o.Label}, Trace: o.Trace})
	require.NoError(t, err)
	return c
}

type claimlessStore struct{ driver.Store }

func (s claimlessStore) Connect(ctx context.Context) (driver.Session, error) {
	session, err := s.Store.Connect(ctx)
	return struct{ driver.Session }{session}, err
}
