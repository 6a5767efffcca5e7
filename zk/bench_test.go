package zk

import (
	"context"
	"testing"

	"github.com/lockctl/lockctl/election/electiontest"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/recipetest"
)

func BenchmarkMutex(b *testing.B) { recipetest.Benchmark(b, startBenchServer(b)) }

func BenchmarkRecipes(b *testing.B) { recipetest.BenchmarkRecipes(b, startBenchServer(b)) }

func BenchmarkElection(b *testing.B) { electiontest.Benchmark(b, startBenchServer(b)) }

// startBenchServer starts a server, and returns a function that dials it.
func startBenchServer(b *testing.B) func() (*recipes.Client, error) {
	url := "zk://" + zkserver.Start(b, 1).Addrs()[0]
	return func() (*recipes.Client, error) { return Dial(context.Background(), url, nil) }
}
