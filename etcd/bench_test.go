package etcd_test

import (
	"context"
	"testing"

	"github.com/lockctl/lockctl/election/electiontest"
	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/recipetest"
)

// These benchmarks run the server in process and without fsync, so they measure CPU cost rather than latency. See
// package bench for latency.

func BenchmarkMutex(b *testing.B) { recipetest.Benchmark(b, startDialer(b)) }

func BenchmarkRecipes(b *testing.B) { recipetest.BenchmarkRecipes(b, startDialer(b)) }

func BenchmarkElection(b *testing.B) { electiontest.Benchmark(b, startDialer(b)) }

// startDialer starts a server and returns a function that connects to it.
func startDialer(b *testing.B) func() (*recipes.Client, error) {
	url := "etcd://" + etcdtest.Start(b).Addr()
	return func() (*recipes.Client, error) { return etcd.Dial(context.Background(), url, nil) }
}
