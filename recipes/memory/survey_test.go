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

func TestSurveyor(t *testing.T) {
	t.Parallel()
	recipetest.RunSurveyor(t, harness{server: memory.NewServer()})
}

// TestConformanceWithoutSurveyor runs the recipes that use driver.Surveyor on a driver that lacks it.
func TestConformanceWithoutSurveyor(t *testing.T) {
	t.Parallel()
	names := slices.DeleteFunc(recipetest.Names(), func(name string) bool {
		return !strings.Contains(name, "Semaphore") && !strings.HasPrefix(name, "RW") && !strings.HasPrefix(name, "DoubleBarrier")
	})
	recipetest.RunSome(t, recipetest.Limits{}, func(testing.TB) recipetest.Server {
		return harnessWithoutSurveyor{harness{server: memory.NewServer()}}
	}, names...)
}

type harnessWithoutSurveyor struct{ harness }

func (h harnessWithoutSurveyor) Open(t testing.TB, o recipetest.Options) *recipes.Client {
	link, _ := o.Link.(*memory.Link)
	store, err := memory.NewStore(h.server, &memory.Options{Root: o.Root, TTL: o.TTL, Link: link})
	require.NoError(t, err)
	c, err := recipes.NewClient(storeWithoutSurveyor{store}, &recipes.ClientOptions{Owner: recipes.Owner{Label: o.Label}})
	require.NoError(t, err)
	return c
}

type storeWithoutSurveyor struct{ driver.Store }

func (s storeWithoutSurveyor) Connect(ctx context.Context) (driver.Session, error) {
	session, err := s.Store.Connect(ctx)
	return struct{ driver.Session }{session}, err
}
