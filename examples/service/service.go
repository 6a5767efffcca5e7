package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/recipes"
)

// A Mail is an email in the work queue.
type Mail struct {
	To   string `json:"to"`
	Text string `json:"text"`
}

// Work is the service's business logic, without any coordination between replicas.
type Work struct {
	// Send sends an email. After a crash, it can be called again with the same ID, which lets
	// the provider detect the duplicate.
	Send func(ctx context.Context, id string, mail Mail) error
	// Report writes the report for the day that ends at tick.
	Report func(ctx context.Context, tick time.Time) error
	// Listen receives bounce notifications from the provider until ctx is canceled. The provider
	// allows only one connection.
	Listen func(ctx context.Context) error
}

// sendTimeout limits the time spent on one email, which also bounds the shutdown time.
const sendTimeout = 20 * time.Second

// A Service is one replica.
type Service struct {
	work     Work
	emails   *recipes.Queue[Mail]
	provider *ratelimit.Limiter
	report   *job.Job
	listener *election.Election
}

// New returns a replica. Replicas coordinate with each other if their clients use the same backend and root.
func New(client *recipes.Client, work Work) (*Service, error) {
	emails, err := recipes.NewQueue[Mail](client, "emails", nil)
	if err != nil {
		return nil, err
	}
	// The provider accepts ten emails per second in total, across all replicas.
	provider, err := ratelimit.New(client, "emails/provider", &ratelimit.Options{
		Config:  ratelimit.Config{Rate: ratelimit.PerSecond(10), Burst: 10},
		Timeout: 5 * time.Second, // unlike a request handler, a worker can wait for a slow backend
	})
	if err != nil {
		return nil, err
	}
	report, err := job.New(client, "emails/report", &job.Options{
		Cron:     "0 3 * * *",
		Delivery: job.AtLeastOnce, // run the tick again if the replica crashes during the run
		Missed:   job.RunOnce,     // catch up if no replica was running at 03:00
	})
	if err != nil {
		return nil, err
	}
	listener, err := election.New(client, "emails/listener", nil)
	if err != nil {
		return nil, err
	}
	return &Service{work, emails, provider, report, listener}, nil
}

// Run does this replica's share of the work until ctx is canceled. It returns after the work in progress
// has finished.
func (s *Service) Run(ctx context.Context) error {
	group, groupCtx := errgroup.WithContext(ctx)
	group.Go(func() error { return s.sendMails(groupCtx) })
	group.Go(func() error {
		return s.report.Run(groupCtx, func(ctx context.Context, run *job.Run) error {
			return s.work.Report(ctx, run.Tick)
		})
	})
	group.Go(func() error {
		return election.Run(groupCtx, s.listener, func(ctx context.Context, _ *election.Lead) error {
			if err := s.work.Listen(ctx); err != nil && ctx.Err() == nil {
				slog.Warn("bounce connection failed", "error", err)
			}
			return nil // resign; the next leader, possibly this replica, reconnects
		}, &election.RunOptions{Again: true})
	})
	err := group.Wait()
	if ctx.Err() != nil { // a requested shutdown is not an error
		err = nil
	}

	closeCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
	defer cancel()
	return cmp.Or(err, s.provider.Close(closeCtx)) // Close returns unused rate-limit tokens
}

// sendMails sends emails one at a time until ctx is canceled.
func (s *Service) sendMails(ctx context.Context) error {
	for {
		item, err := s.emails.Take(ctx)
		switch {
		case err == nil:
			s.send(item)
		case ctx.Err() != nil || !recipes.Retryable(err):
			return err
		default:
			slog.Warn("cannot claim an email; retrying", "error", err)
			select {
			case <-ctx.Done():
			case <-time.After(time.Second):
			}
		}
	}
}

// send sends one email. It uses the item's context, which is canceled before another replica can claim the
// item. It ignores the service's context, so that a shutdown does not interrupt an email in progress.
func (s *Service) send(item *recipes.Item[Mail]) {
	ctx, cancel := context.WithTimeout(item.Context(), sendTimeout)
	defer cancel()
	_, err := s.provider.Wait(ctx, "")
	if err == nil {
		err = s.work.Send(ctx, item.ID(), item.Value)
	}
	settle := item.Ack
	if err != nil {
		slog.Warn("failed to send an email", "id", item.ID(), "attempt", item.Attempt(), "error", err)
		failure := recipes.Failure{Error: err.Error()}
		settle = func(ctx context.Context) error { return item.Fail(ctx, time.Minute, failure) }
	}
	if err := settle(item.Context()); err != nil {
		slog.Warn("failed to record the result; the email may be sent again", "id", item.ID(), "error", err)
	}
}

// ServeHTTP enqueues the email in a POST request with the body {"to": …, "text": …}. A retry with the same
// Idempotency-Key header does not add a duplicate while the first email is still in the queue.
func (s *Service) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var mail Mail
	if r.Method != http.MethodPost {
		http.Error(w, "method not allowed: use POST", http.StatusMethodNotAllowed)
		return
	}
	if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, 64<<10)).Decode(&mail); err != nil || mail.To == "" {
		http.Error(w, `invalid body: expected {"to": "ann@example.org", "text": "…"}`, http.StatusBadRequest)
		return
	}
	id, err := s.emails.Put(r.Context(), mail, &recipes.PutOptions{ID: r.Header.Get("Idempotency-Key")})
	switch {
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
