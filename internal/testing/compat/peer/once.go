package main

import (
	"context"
	"fmt"
	"time"

	"github.com/lockctl/lockctl/recipes"
)

// repeatKeys calls a Once with each key that the register "announced" names, and prints the result. It also records a
// key of its own each time.
func (b *backend) repeatKeys(stop context.Context) error {
	ctx := context.WithoutCancel(stop)
	once, err := recipes.NewOnce[string](b.client, "payments", &recipes.OnceOptions{Keep: 1000}) //nolint:staticcheck // older versions have only Keep
	if err != nil {
		return err
	}
	announced, err := recipes.NewRegister[int](b.client, "announced")
	if err != nil {
		return err
	}
	run := func(context.Context, *recipes.Hold) (string, error) { return "peer", nil }
	fmt.Println("ready")
	for last := 0; stop.Err() == nil; time.Sleep(10 * time.Millisecond) {
		key, err := announced.Get(ctx)
		if err != nil {
			return err
		}
		if key.Value == last {
			continue
		}
		last = key.Value
		result, err := once.Do(ctx, fmt.Sprint(last), run)
		if err != nil {
			return err
		}
		if _, err := once.Do(ctx, fmt.Sprint("peer-", last), run); err != nil {
			return err
		}
		fmt.Printf("result %d %.4s\nfinished %d\n", last, result, last)
	}
	return nil
}
