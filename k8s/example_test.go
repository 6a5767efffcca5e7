package k8s_test

import (
	"context"
	"fmt"
	"log"

	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/k8s"
)

// One pod of a Deployment leads.
func ExampleDial() {
	ctx := context.Background()
	client, err := k8s.Dial(ctx, "k8s://", nil) // the pod's own namespace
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
		<-ctx.Done() // work until then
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
