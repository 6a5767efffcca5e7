package recipes_test

import (
	"context"
	"fmt"
	"log"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
)

// This example sets only the hooks it needs, to report acquired and lost locks.
func ExampleTrace() {
	var options memory.Options // or etcd.Options, or the options of another driver
	options.Client.Trace = &recipes.Trace{
		Granted: func(ctx context.Context, hold recipes.HoldInfo) context.Context {
			fmt.Println("got", hold.Kind, hold.Name)
			return ctx
		},
		Lost: func(_ context.Context, hold recipes.HoldInfo) {
			fmt.Println("lost", hold.Kind, hold.Name, "because", hold.Err)
		},
	}
	client, err := memory.Open(memory.NewServer(), &options)
	if err != nil {
		log.Fatal(err)
	}
	mutex, err := client.Mutex("jobs/daily", nil)
	if err != nil {
		log.Fatal(err)
	}
	if _, err := mutex.Lock(context.Background()); err != nil {
		log.Fatal(err)
	}
	client.Close() // closing without Unlock loses the hold
	// Output:
	// got mutex jobs/daily
	// lost mutex jobs/daily because lock "jobs/daily" lost: the client was closed
}
