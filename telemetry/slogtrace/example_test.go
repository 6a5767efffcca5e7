package slogtrace_test

import (
	"context"
	"log"
	"log/slog"
	"os"

	"github.com/lockctl/lockctl/recipes/memory"
	"github.com/lockctl/lockctl/telemetry/slogtrace"
)

func Example() {
	logger := slog.New(slog.NewTextHandler(os.Stdout, &slog.HandlerOptions{
		Level: slog.LevelDebug,
		ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
			switch a.Key {
			case slog.LevelKey, slog.MessageKey, "kind", "name":
				return a
			}
			return slog.Attr{} // drop the attributes that vary between runs
		},
	}))

	var options memory.Options // or etcd.Options, or the options of another driver
	options.Client.Trace = slogtrace.New(logger, nil)
	client, err := memory.Open(memory.NewServer(), &options)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()

	mutex, err := client.Mutex("jobs/daily", nil)
	if err != nil {
		log.Fatal(err)
	}
	ctx := context.Background()
	hold, err := mutex.Lock(ctx)
	if err != nil {
		log.Fatal(err)
	}
	hold.Unlock(ctx)
	// Output:
	// level=DEBUG msg="waiting for lock" kind=mutex name=jobs/daily
	// level=INFO msg="session opened"
	// level=DEBUG msg="lock granted" kind=mutex name=jobs/daily
	// level=DEBUG msg="lock released" kind=mutex name=jobs/daily
	// level=INFO msg="session closed"
}
