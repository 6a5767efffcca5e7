package oteltrace_test

import (
	"context"
	"fmt"
	"log"

	"go.opentelemetry.io/otel"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
	"github.com/lockctl/lockctl/telemetry/oteltrace"
)

func Example() {
	// A real program uses a network exporter, such as otlptracegrpc.
	exporter := tracetest.NewInMemoryExporter()
	otel.SetTracerProvider(sdktrace.NewTracerProvider(sdktrace.WithSyncer(exporter)))

	var options memory.Options // or etcd.Options, or the options of another driver
	options.Client.Trace = oteltrace.New(nil)
	client, err := memory.Open(memory.NewServer(), &options)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()

	mutex, err := client.Mutex("jobs/daily", nil)
	if err != nil {
		log.Fatal(err)
	}
	err = mutex.Do(context.Background(), func(ctx context.Context, _ *recipes.Hold) error {
		_, span := otel.Tracer("example").Start(ctx, "charge") // a child of the hold's span
		defer span.End()
		return nil
	})
	if err != nil {
		log.Fatal(err)
	}
	for _, span := range exporter.GetSpans() {
		fmt.Println(span.Name)
	}
	// Output:
	// wait mutex
	// charge
	// hold mutex
}
