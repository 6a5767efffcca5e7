package txtest

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/lockctl/lockctl/election/electiontest"
	"github.com/lockctl/lockctl/internal/testing/delivery"
	"github.com/lockctl/lockctl/internal/testing/suite"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/job/jobtest"
	"github.com/lockctl/lockctl/ratelimit/ratelimittest"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/recipetest"
)

// Limits returns the costs of every driver that is built on package txstore. poll is the interval at which an idle
// waiter polls.
func Limits(poll time.Duration) recipetest.Limits {
	return recipetest.Limits{
		CycleCommits: 2, CycleReads: 0, WakeReads: 1, TurnReads: 1, ViewWatches: 1, ItemCommits: 2,
		PollInterval: poll, EntryHolds: driver.JointTokens, Journal: true, NoPaths: true,
	}
}

// Start adapts a function that returns a Database to the conformance suites. The harness counts requests per call of that
// function, so it may return the same database each time, as long as Restart affects only the test that calls it.
func Start(start func(t testing.TB) Database) func(t testing.TB) recipetest.Server {
	return func(t testing.TB) recipetest.Server {
		s := NewServer(start(t))
		if s.Guard != nil {
			return guardingServer{s}
		}
		return s
	}
}

// Run runs every suite except RunDelivery, in parallel.
func Run(t *testing.T, poll time.Duration, start func(t testing.TB) Database) {
	server := Start(start)
	for name, run := range map[string]func(t *testing.T){
		"Recipes":    func(t *testing.T) { recipetest.Run(t, Limits(poll), server) },
		"Elections":  func(t *testing.T) { electiontest.Run(t, server) },
		"Jobs":       func(t *testing.T) { jobtest.Run(t, jobtest.Limits{TickReads: 2}, server) },
		"RateLimits": func(t *testing.T) { ratelimittest.Run(t, server) },
		"Bridge":     func(t *testing.T) { RunBridge(t, start) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			run(t)
		})
	}
}

// RunBridge runs the tests that are specific to package txstore.
func RunBridge(t *testing.T, start func(t testing.TB) Database) {
	d := start(t)
	suite.Run(t, func(t testing.TB) recipetest.Server {
		if d.InProcess {
			return NewServer(start(t))
		}
		return NewServer(d)
	}, nil, tests(d))
}

// RunDelivery runs the test for late and duplicated requests. It applies the faults to whole operations.
func RunDelivery(t *testing.T, d Database) { delivery.RunVariable(t, gatedServer{NewServer(d)}) }

type gatedServer struct{ *Server }

// Embedded implements delivery.EmbeddedStore.
func (s gatedServer) Embedded() bool { return s.Addr == "" && !s.InProcess }

func (s gatedServer) OpenGated(t testing.TB, o delivery.Options) *recipes.Client {
	return s.OpenWith(t, recipetest.Options{Root: "delivery-" + o.Namespace, TTL: o.TTL}, func(b *txstore.Backend, options *recipes.LeaseOptions) {
		options.Client, options.MaxTTL = o.Client, o.MaxTTL
		if o.Gate != nil {
			b.Ops = Intercept(b.Ops, func(ctx context.Context, op string, write bool, send func(context.Context) (any, error)) (any, error) {
				switch op {
				case "Probe", "Changes", "PeekItems", "ReadInbox", "Prune": // they are sent at arbitrary times, and grant nothing
					return send(ctx)
				}
				return delivery.PassCall(ctx, o.Gate, delivery.Request{Name: op, Write: write}, send)
			})
		}
	})
}

func (s gatedServer) Leftovers(t testing.TB, namespace string) []string {
	return s.leftovers(t, "delivery-"+namespace, false)
}

// Restarts reports whether the test that asks for a Database will restart it. Other tests can share a server.
func Restarts(t testing.TB) bool {
	return strings.Contains(t.Name(), "Restart") || strings.HasSuffix(t.Name(), "/RateLimits")
}
