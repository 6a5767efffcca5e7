package httplimit_test

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"

	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/ratelimit/httplimit"
	"github.com/lockctl/lockctl/recipes/memory"
)

// Each tenant may send a burst of 5 requests, and 10 requests per second. Health checks are exempt.
func ExampleNew() {
	client, err := memory.Open(memory.NewServer(), nil) // or etcd.Dial, zk.Dial
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	limiter, err := ratelimit.New(client, "api", &ratelimit.Options{
		Config: ratelimit.Config{Rate: ratelimit.PerSecond(10), Burst: 5},
	})
	if err != nil {
		log.Fatal(err)
	}
	defer limiter.Close(context.Background())

	mux := http.NewServeMux()
	mux.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "hello") })
	handler, err := httplimit.New(mux, limiter, &httplimit.Options{
		Key:    func(r *http.Request) string { return r.Header.Get("X-Tenant") }, // set by authentication middleware
		Exempt: func(r *http.Request) bool { return r.URL.Path == "/healthz" },
	})
	if err != nil {
		log.Fatal(err)
	}
	for range 6 {
		w := httptest.NewRecorder()
		r := httptest.NewRequest(http.MethodGet, "/", nil)
		r.Header.Set("X-Tenant", "ann")
		handler.ServeHTTP(w, r)
		fmt.Printf("%d %q\n", w.Code, w.Header().Get("Retry-After"))
	}
	// Output:
	// 200 ""
	// 200 ""
	// 200 ""
	// 200 ""
	// 200 ""
	// 429 "1"
}
