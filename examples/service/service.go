package main

import (
	"context"
	"errors"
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
	// Sync downloads the provider's list of unsubscribed addresses. Two downloads must not overlap.
	Sync func(ctx context.Context) error
}

// sendTimeout limits the time spent on one email.
const sendTimeout = 20 * time.Second

// A Service is one replica.
type Service struct {
	work     Work
	emails   *recipes.Queue[Mail]
	provider *ratelimit.Limiter
	report   *job.Job
	listener *election.Election
	api      *api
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
	})
	if err != nil {
		return nil, err
	}
	listener, err := election.New(client, "emails/listener", nil)
	if err != nil {
		return nil, err
	}
	api, err := newAPI(client, emails, work)
	if err != nil {
		return nil, err
	}
	return &Service{work, emails, provider, report, listener, api}, nil
}

// Run does this replica's share of the work until ctx is canceled. It returns after the work in progress
// has finished.
func (s *Service) Run(ctx context.Context) error {
	group, groupCtx := errgroup.WithContext(ctx)
	group.Go(func() error {
		return s.emails.Work(groupCtx, s.send, &recipes.WorkOptions{Concurrency: 4, Timeout: sendTimeout})
	})
	group.Go(func() error {
		// An error or a panic is logged and recorded as a failed run.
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
	if err := group.Wait(); ctx.Err() == nil { // a requested shutdown is not an error
		return err
	}
	return nil
}

// send sends one email. After an error or a panic, the queue logs the failure and retries with backoff.
func (s *Service) send(ctx context.Context, item *recipes.Item[Mail]) error {
	if _, err := s.provider.Wait(ctx, ""); err != nil {
		return err
	}
	return s.work.Send(ctx, item.ID(), item.Value)
}

// ServeHTTP serves the endpoints in api.go.
func (s *Service) ServeHTTP(w http.ResponseWriter, r *http.Request) { s.api.ServeHTTP(w, r) }

// Close returns the unused rate-limit tokens. Call it after Run has returned and the HTTP server has stopped.
func (s *Service) Close() error {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	return errors.Join(s.provider.Close(ctx), s.api.callers.Close(ctx))
}
