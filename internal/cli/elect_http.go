package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/cli/backend"
	"github.com/lockctl/lockctl/internal/cli/serve"
)

// defaultAbsence is for how long a candidate stays out after /resign: the time that a pod has to end, by default.
const defaultAbsence = 30 * time.Second

// serve answers at the address of --listen, for probes, hooks and the application beside lockctl.
func (c *candidate) serve() (stop func(), err error) {
	listener, err := serve.Listen(c.o.listen, "--listen")
	if err != nil {
		return nil, err
	}
	routes := http.NewServeMux()
	routes.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "ok") })
	routes.HandleFunc("GET /leader", c.serveLeader)
	routes.HandleFunc("POST /resign", c.serveResign)
	server := &http.Server{Handler: routes, ReadHeaderTimeout: backend.RequestTimeout, IdleTimeout: time.Minute}
	var serving sync.WaitGroup
	serving.Go(func() { _ = server.Serve(listener) }) // probes tell if it ends early
	return func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		_ = server.Shutdown(ctx) // so that /resign is answered
		_ = server.Close()
		serving.Wait()
	}, nil
}

func (c *candidate) serveLeader(w http.ResponseWriter, _ *http.Request) {
	event, status := c.event("waiting"), http.StatusServiceUnavailable
	// After a pause of the process, this can run before the timer that ends the context.
	if lead := c.leading.Load(); lead != nil && lead.Context().Err() == nil && time.Now().Before(lead.Deadline()) {
		event, status = c.elected(lead), http.StatusOK
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(event) // the client has gone
}

func (c *candidate) serveResign(w http.ResponseWriter, r *http.Request) {
	// What a service mesh forwards comes from the loopback interface too, and so does what a page has a browser send.
	if !serve.IsLoopback(r.RemoteAddr) || !serve.IsLoopback(r.Host) || r.Header.Get("Origin") != "" {
		http.Error(w, "/resign accepts only local, non-browser requests to 127.0.0.1", http.StatusForbidden)
		return
	}
	absence := defaultAbsence
	if query := r.URL.Query(); query.Has("for") {
		var err error
		if absence, err = time.ParseDuration(query.Get("for")); err != nil || absence < 0 {
			http.Error(w, "for= must be a duration, such as 90s", http.StatusBadRequest)
			return
		}
	}
	select {
	case <-c.resign(absence):
		fmt.Fprintln(w, "resigned")
	case <-r.Context().Done():
	}
}
