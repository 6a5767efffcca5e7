package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/lockctl/lockctl/ratelimit"
)

// overload requests more than 100 tokens per second, with pauses in which the budget refills. It prints the start and
// end of each admitted call, in Unix nanoseconds.
func (b *backend) overload(ctx context.Context, policy string) error {
	config := ratelimit.Config{Rate: ratelimit.PerSecond(100), Policy: ratelimit.Policy(policy)}
	if config.Policy == ratelimit.Bucket {
		config.Burst = 30
	}
	limiter, err := ratelimit.New(b.client, "v1/"+policy, &ratelimit.Options{Config: config, Timeout: time.Minute})
	if err != nil {
		return err
	}
	for ctx.Err() == nil {
		sent := time.Now()
		d, err := limiter.Allow(context.WithoutCancel(ctx), "")
		switch {
		case err != nil:
			return err
		case d.OK:
			fmt.Println("admitted", sent.UnixNano(), time.Now().UnixNano())
		case sent.UnixMilli()%2000 > 1500: // all peers pause together
			time.Sleep(time.Until(sent.Truncate(2 * time.Second).Add(2 * time.Second)))
		default:
			time.Sleep(rand.N(10 * time.Millisecond))
		}
	}
	return limiter.Close(context.WithoutCancel(ctx))
}
