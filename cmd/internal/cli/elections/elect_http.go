package elections

import (
	"context"
	"crypto/subtle"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/serve"
	"github.com/lockctl/lockctl/internal/connect/localreq"
	"github.com/lockctl/lockctl/internal/input/parse"
)

// defaultResignCooldown is how long a candidate stays out of the election after /resign. It matches the default
// termination grace period of a pod.
const defaultResignCooldown = 30 * time.Second

// resignTokenVariable has the secret that /resign requires, because every user of the machine can reach a loopback address.
const resignTokenVariable = "LOCKCTL_RESIGN_TOKEN"

// serve starts the HTTP server of --listen, which is used by probes, lifecycle hooks and the application container.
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
	serving.Go(func() { _ = server.Serve(listener) }) // health probes detect an early failure
	return func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		_ = server.Shutdown(ctx) // lets a pending /resign request complete
		_ = server.Close()
		serving.Wait()
	}, nil
}

func (c *candidate) serveLeader(w http.ResponseWriter, r *http.Request) {
	event, status := c.event("waiting"), http.StatusServiceUnavailable
	// After the process has been paused, this handler can run before the timer that cancels the context.
	if lead := c.leading.Load(); lead != nil && lead.Context().Err() == nil && time.Now().Before(lead.Deadline()) {
		if elected := c.electedEvent(lead); c.leading.Load() == lead { // an unhealthy leader must not promise a later deadline
			event, status = elected, http.StatusOK
		}
	}
	if !isLocal(r) { // probes need only the status, and reading the value otherwise takes the backend's credentials
		event.Value = ""
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(event) // fails only if the client has disconnected
}

// isLocal reports whether a request comes from a program on this machine, and not from a web page in a local browser.
func isLocal(r *http.Request) bool { return localreq.IsDirect(r) && r.Header.Get("Origin") == "" }

// resignRefusal returns why a request may not make the candidate resign, or "".
func resignRefusal(r *http.Request, token string) string {
	scheme, sent, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	switch {
	case !isLocal(r):
		return "/resign accepts only local, non-browser requests to 127.0.0.1"
	case token == "":
		return "/resign is disabled; start lockctl with a secret in " + resignTokenVariable + ", and send it in the header \"Authorization: Bearer SECRET\""
	case !strings.EqualFold(scheme, "Bearer") || subtle.ConstantTimeCompare([]byte(sent), []byte(token)) != 1:
		return "/resign requires the header \"Authorization: Bearer SECRET\", with the value of " + resignTokenVariable
	}
	return ""
}

func (c *candidate) serveResign(w http.ResponseWriter, r *http.Request) {
	if refusal := resignRefusal(r, c.o.resignToken); refusal != "" {
		http.Error(w, refusal, http.StatusForbidden)
		return
	}
	cooldown := defaultResignCooldown
	if query := r.URL.Query(); query.Has("for") {
		var err error
		if cooldown, err = parse.Duration(query.Get("for")); err != nil || cooldown < 0 {
			http.Error(w, "for= must be a duration, such as 90s", http.StatusBadRequest)
			return
		}
	}
	select {
	case <-c.resign(cooldown):
		fmt.Fprintln(w, "resigned")
	case <-r.Context().Done():
	}
}
