package k8s_test

import (
	"context"
	"fmt"
	"log"

	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/k8s"
)

// This example elects one pod of a Deployment as the leader.
func ExampleDial() {
	ctx := context.Background()
	client, err := k8s.Dial(ctx, "k8s://", nil) // use the pod's own namespace
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()

	billing, err := election.NewOnLeases(client, "billing", nil)
	if err != nil {
		log.Fatal(err)
	}
	err = election.Run(ctx, billing, func(ctx context.Context, lead *election.Lead) error {
		log.Println("leading in term", lead.Term())
		<-ctx.Done() // do the leader's work until ctx is canceled
		return nil
	}, &election.RunOptions{Again: true})
	log.Println(err)
}

func ExampleLeaseName() {
	fmt.Println(k8s.LeaseName("billing"))
	fmt.Println(k8s.LeaseName("jobs/daily"))
	// Output:
	// billing
	// jobs-daily-66bfde524f3da665edcd
}
