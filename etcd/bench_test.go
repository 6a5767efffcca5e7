package etcd_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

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

// BenchmarkOrdinaryUser needs a server that authorizes the keys of a lease, as the embedded one does.
func BenchmarkOrdinaryUser(b *testing.B) {
	url := "etcd://" + startAuthServer(b, time.Hour).Addr()
	b.Run("Mutex", func(b *testing.B) {
		recipetest.Benchmark(b, func() (*recipes.Client, error) { return etcd.Dial(context.Background(), url, teamOptions()) })
	})
	for _, n := range []int{1000, 10_000} {
		for _, user := range []*etcd.Options{{Root: "/team", User: "root", Password: "rootpw"}, teamOptions()} {
			b.Run(fmt.Sprintf("Holds/%d/%s", n, user.User), func(b *testing.B) {
				for b.Loop() {
					c := dial(b, url, user)
					for i := range n {
						lock(b, c, fmt.Sprint(i))
					}
					require.NoError(b, c.Close())
				}
			})
		}
	}
}

// startDialer starts a server and returns a function that connects to it.
func startDialer(b *testing.B) func() (*recipes.Client, error) {
	url := "etcd://" + etcdtest.Start(b).Addr()
	return func() (*recipes.Client, error) { return etcd.Dial(context.Background(), url, nil) }
}
