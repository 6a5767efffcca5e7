package ratelimit_test

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
)

// The examples use the in-memory store. They work unchanged with etcd.Dial or zk.Dial in place of
// memory.Open.
func client() *recipes.Client {
	c, err := memory.Open(memory.NewServer(), nil)
	if err != nil {
		log.Fatal(err)
	}
	return c
}

func Example() {
	c := client()
	defer c.Close()
	fmt.Println(admit(context.Background(), c, "ann"))
	// Output: true <nil>
}

// admit shows the full life cycle of a limiter. A real server creates one at startup and reuses it.
func admit(ctx context.Context, client *recipes.Client, tenant string) (bool, error) {
	limiter, err := ratelimit.New(client, "api", &ratelimit.Options{
		Config: ratelimit.Config{Rate: ratelimit.PerSecond(100), Burst: 20},
	})
	if err != nil {
		return false, err
	}
	defer limiter.Close(ctx)

	d, err := limiter.Allow(ctx, tenant) // or Wait, or Reserve
	return d.OK, err
}

// All processes that use this limiter share a burst of 5 calls, which refills at 1 call per hour.
func ExampleLimiter_Allow() {
	ctx := context.Background()
	c := client()
	defer c.Close()
	limiter, err := ratelimit.New(c, "api", &ratelimit.Options{
		Config: ratelimit.Config{Rate: ratelimit.Rate{Tokens: 1, Per: time.Hour}, Burst: 5},
	})
	if err != nil {
		log.Fatal(err)
	}
	defer limiter.Close(ctx)
	for range 6 {
		d, err := limiter.Allow(ctx, "")
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(d.OK, d.Remaining)
	}
	// Output:
	// true 4
	// true 3
	// true 2
	// true 1
	// true 0
	// false 0
}

// Each tenant has its own budget, and Wait blocks until a token is available.
func ExampleLimiter_Wait() {
	ctx := context.Background()
	c := client()
	defer c.Close()
	limiter, err := ratelimit.New(c, "imports", &ratelimit.Options{
		Config: ratelimit.Config{Rate: ratelimit.PerSecond(50), Burst: 10},
	})
	if err != nil {
		log.Fatal(err)
	}
	defer limiter.Close(ctx)
	start := time.Now()
	for range 20 {
		if _, err := limiter.Wait(ctx, "ann"); err != nil {
			log.Fatal(err)
		}
	}
	fmt.Println(time.Since(start) >= 200*time.Millisecond)
	// Output: true
}

// This limit allows five logins per minute. All five may come at once, so a user who mistypes a password can
// retry immediately.
func ExampleConfig() {
	logins := ratelimit.Config{Rate: ratelimit.Rate{Tokens: 5, Per: time.Minute}, Burst: 5}
	fmt.Println(logins.Rate, logins.Burst)
	// Output: 5/m 5
}

// The options specify 100 per second, but a different rate is already stored. The stored rate applies until
// it is changed with Set.
func ExampleOptions() {
	log.SetOutput(os.Stdout)
	log.SetFlags(0)
	defer log.SetOutput(os.Stderr)
	ctx := context.Background()
	c := client()
	defer c.Close()
	if _, err := ratelimit.Set(ctx, c, "api", ratelimit.Config{Rate: ratelimit.PerSecond(50), Burst: 20}); err != nil {
		log.Fatal(err)
	}
	limiter, err := ratelimit.New(c, "api", &ratelimit.Options{
		Config: ratelimit.Config{Rate: ratelimit.PerSecond(100), Burst: 20},
		OnChange: func(key string, c ratelimit.Config) {
			if key == "" { // the limiter's own configuration, which its keys inherit
				log.Printf("limiter api: using the stored limit of %v with a burst of %d", c.Rate, c.Burst)
			}
		},
	})
	if err != nil {
		log.Fatal(err)
	}
	defer limiter.Close(ctx)
	if _, err := limiter.Allow(ctx, ""); err != nil {
		log.Fatal(err)
	}
	// Output: limiter api: using the stored limit of 50/s with a burst of 20
}

// Any process can change a limit while it is in use, as can "lockctl limit set".
func ExampleSet() {
	ctx := context.Background()
	c := client()
	defer c.Close()
	_, err := ratelimit.Set(ctx, c, "sms", ratelimit.Config{
		Rate: ratelimit.Rate{Tokens: 17, Per: 30 * time.Second}, Policy: ratelimit.Window, // a window has no burst
	})
	if err != nil {
		log.Fatal(err)
	}
	s, err := ratelimit.Inspect(ctx, c, "sms")
	fmt.Println(s.Config.Rate, s.Config.Policy, s.Level, err)
	// Output: 17/30s window 17 <nil>
}

// Canceling a reservation that is not needed returns all of its tokens.
func ExampleLimiter_ReserveN() {
	ctx := context.Background()
	c := client()
	defer c.Close()
	limiter, err := ratelimit.New(c, "exports", &ratelimit.Options{
		Config: ratelimit.Config{Rate: ratelimit.Rate{Tokens: 1, Per: time.Hour}, Burst: 10},
	})
	if err != nil {
		log.Fatal(err)
	}
	defer limiter.Close(ctx)
	r, err := limiter.ReserveN(ctx, "", 10)
	if err != nil {
		log.Fatal(err)
	}
	<-r.Ready()
	r.Cancel()
	d, err := limiter.AllowN(ctx, "", 10)
	fmt.Println(d.OK, err)
	// Output: true <nil>
}
