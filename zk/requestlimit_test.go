package zk

import (
	"testing"

	"github.com/lockctl/lockctl/internal/testing/batchtest"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
	"github.com/lockctl/lockctl/recipes"
)

func TestEveryBatchHonorsMaxBuffer(t *testing.T) {
	t.Parallel()
	s := zkserver.StartWithMaxBuffer(t, 16_000)
	batchtest.Run(t, func(t *testing.T) *recipes.Client {
		return dial(t, urlFor(s, rootFor(t)), &Options{Warn: func(string) {}})
	})
}
