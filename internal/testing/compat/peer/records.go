//go:build !firstrelease && !secondrelease && !thirdrelease

package main

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/lockctl/lockctl/recipes"
)

// recordKeys calls a Once that retains its results by age, with the keys from 0 to count-1. A key's result is the name
// of the peer that ran it.
func (b *backend) recordKeys(ctx context.Context, name, count string) error {
	n, err := strconv.Atoi(count)
	if err != nil {
		return err
	}
	once, err := recipes.NewOnce[string](b.client, "v4/payments", &recipes.OnceOptions{Retention: time.Hour})
	if err != nil {
		return err
	}
	for key := range n {
		result, err := once.Do(ctx, fmt.Sprint("order/", key), func(context.Context, *recipes.Hold) (string, error) {
			fmt.Println("ran", key)
			return name, nil
		})
		if err != nil {
			return err
		}
		fmt.Println("result", key, result)
	}
	return nil
}
