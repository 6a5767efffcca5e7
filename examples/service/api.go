package main

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"time"

	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/ratelimit/httplimit"
	"github.com/lockctl/lockctl/recipes"
)

// An api serves the HTTP endpoints of a replica.
type api struct {
	http.Handler
	work     Work
	emails   *recipes.Queue[Mail]
	requests *recipes.Once[string]
	syncing  *recipes.Mutex
	callers  *ratelimit.Limiter
}

func newAPI(client *recipes.Client, emails *recipes.Queue[Mail], work Work) (*api, error) {
	requests, err := recipes.NewOnce[string](client, "emails/requests", nil)
	if err != nil {
		return nil, err
	}
	syncing, err := client.Mutex("emails/sync", nil)
	if err != nil {
		return nil, err
	}
	// A caller gets status 429 beyond this rate, and 503 while the backend is down.
	callers, err := ratelimit.New(client, "emails/callers", &ratelimit.Options{
		Config:        ratelimit.Config{Rate: ratelimit.PerSecond(100), Burst: 100},
		OnUnavailable: ratelimit.FailClosed,
		Timeout:       5 * time.Second,
	})
	if err != nil {
		return nil, err
	}
	a := &api{work: work, emails: emails, requests: requests, syncing: syncing, callers: callers}
	mux := http.NewServeMux()
	mux.HandleFunc("POST /{$}", a.submit)
	mux.HandleFunc("POST /sync", a.sync)
	a.Handler, err = httplimit.New(mux, callers, nil)
	return a, err
}

// submit enqueues the email in the body, and responds with its ID. For 24 hours, a retry with the same Idempotency-Key
// header gets the same response, and sends no second email.
func (a *api) submit(w http.ResponseWriter, r *http.Request) {
	var mail Mail
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, 64<<10))
	if err != nil || json.Unmarshal(body, &mail) != nil || mail.To == "" {
		http.Error(w, `invalid body: expected {"to": "ann@example.org", "text": "…"}`, http.StatusBadRequest)
		return
	}
	// A caller that disconnects must not interrupt the operation, because its outcome would be unknown.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), 10*time.Second)
	defer cancel()
	id, err := a.enqueue(ctx, r.Header.Get("Idempotency-Key"), body, mail)
	switch {
	case errors.Is(err, recipes.ErrKeyReused):
		http.Error(w, "this Idempotency-Key was already used for a different email", http.StatusUnprocessableEntity)
	case errors.Is(err, recipes.ErrInvalid):
		http.Error(w, err.Error(), http.StatusBadRequest)
	case err != nil:
		slog.Error("failed to enqueue an email", "error", err)
		http.Error(w, "try again later", http.StatusServiceUnavailable)
	default:
		w.WriteHeader(http.StatusAccepted)
		fmt.Fprintln(w, id)
	}
}

func (a *api) enqueue(ctx context.Context, key string, body []byte, mail Mail) (id string, err error) {
	if key == "" {
		return a.emails.Put(ctx, mail, nil)
	}
	return a.requests.DoWithFingerprint(ctx, key, body, func(ctx context.Context, _ *recipes.Hold) (string, error) {
		// Pass the key on, in case this process crashes before the result is recorded. An item ID has at most 64 bytes.
		return a.emails.Put(ctx, mail, &recipes.PutOptions{ID: fmt.Sprintf("%x", sha256.Sum256([]byte(key)))})
	})
}

// sync runs Work.Sync on one replica at a time. It waits at most two seconds for its turn, however long the work takes.
func (a *api) sync(w http.ResponseWriter, r *http.Request) {
	err := recipes.TryDo(r.Context(), a.syncing, 2*time.Second, func(ctx context.Context, _ *recipes.Hold) error {
		return a.work.Sync(ctx)
	})
	switch {
	case errors.Is(err, recipes.ErrHeld):
		http.Error(w, "a sync is already running", http.StatusConflict)
	case err != nil:
		slog.Error("failed to sync", "error", err)
		http.Error(w, "try again later", http.StatusServiceUnavailable)
	default:
		w.WriteHeader(http.StatusNoContent)
	}
}
