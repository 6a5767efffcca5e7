package gocronlock_test

import (
	"context"
	"log"

	"github.com/go-co-op/gocron/v2"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/job/gocronlock"
)

func report(context.Context, uint64) error { return nil }

func ExampleLocker() {
	ctx := context.Background()
	client, err := etcd.Dial(ctx, "etcd://127.0.0.1:23790", nil)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()

	locker, err := gocronlock.NewLocker(client, nil)
	if err != nil {
		log.Fatal(err)
	}
	scheduler, err := gocron.NewScheduler(gocron.WithDistributedLocker(locker))
	if err != nil {
		log.Fatal(err)
	}
	_, err = scheduler.NewJob(gocron.CronJob("0 3 * * *", false), gocron.NewTask(func() error {
		hold := locker.Hold("report")
		return report(hold.Context(), hold.Token())
	}), gocron.WithName("report"))
	if err != nil {
		log.Fatal(err)
	}
	scheduler.Start()
	defer scheduler.Shutdown()
	<-ctx.Done()
}
