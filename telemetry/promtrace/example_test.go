package promtrace_test

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/lockctl/lockctl/recipes/memory"
	"github.com/lockctl/lockctl/telemetry/promtrace"
)

func Example() {
	trace, err := promtrace.New(prometheus.DefaultRegisterer, nil)
	if err != nil {
		log.Fatal(err)
	}
	http.Handle("/metrics", promhttp.Handler())

	var options memory.Options // or etcd.Options, or the options of another driver
	options.Client.Trace = trace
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
	defer hold.Unlock(ctx)

	page := httptest.NewRecorder() // simulate a Prometheus scrape
	http.DefaultServeMux.ServeHTTP(page, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	for line := range strings.Lines(page.Body.String()) {
		if strings.HasPrefix(line, "lockctl_holds{") || strings.HasPrefix(line, "lockctl_sessions{") {
			fmt.Print(line)
		}
	}
	// Output:
	// lockctl_holds{engine="memory",group="jobs/",kind="mutex"} 1
	// lockctl_sessions{engine="memory"} 1
}
