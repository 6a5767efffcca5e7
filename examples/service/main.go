// Command service is an email service that shows how a complete program uses lockctl. You can run any
// number of replicas. Every replica accepts and sends emails, and together they stay within the provider's
// rate limit. One replica writes the nightly report, and an elected leader listens for bounces.
//
// With "lockctl dev" running, start two replicas and submit an email:
//
//	go run ./examples/service -listen 127.0.0.1:8081
//	go run ./examples/service -listen 127.0.0.1:8082
//	curl 127.0.0.1:8081 -H 'Idempotency-Key: 17' -d '{"to": "ann@example.org", "text": "Hello"}'
//
// To use another store, change only the URL. With -backend sqlite:emails.db, the replicas need no server. On Redis, a
// failover can undo acknowledged writes, so an email can be lost or sent twice.
//
// An interrupted replica finishes sending its current email before it exits. All coordination code is in
// service.go and api.go, and service_test.go tests it without a server.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"log"
	"log/slog"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lockctl/lockctl"
	"github.com/lockctl/lockctl/recipes"

	// A real service imports only the drivers of the stores that it supports.
	_ "github.com/lockctl/lockctl/etcd"
	_ "github.com/lockctl/lockctl/redis"
	_ "github.com/lockctl/lockctl/sqldb/mysql"
	_ "github.com/lockctl/lockctl/sqldb/postgres"
	_ "github.com/lockctl/lockctl/sqldb/sqlite"
	_ "github.com/lockctl/lockctl/zk"
)

func main() {
	backend := flag.String("backend", cmp.Or(os.Getenv("LOCKCTL_BACKEND"), "etcd://127.0.0.1:23790"), "backend `URL`")
	listen := flag.String("listen", "127.0.0.1:8080", "HTTP listen `address`")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, *backend, *listen, stubWork); err != nil {
		log.Fatal(err)
	}
}

// run runs a replica until ctx is canceled. On shutdown, it stops accepting requests and finishes the work
// in progress. It closes the client last, because both the HTTP server and the workers use it.
func run(ctx context.Context, backend, listen string, work Work) error {
	// A replica that starts during an outage connects as soon as the backend is back.
	client, err := lockctl.Dial(ctx, backend, &recipes.ClientOptions{AllowUnavailable: true})
	if err != nil {
		return err
	}
	defer client.Close()
	service, err := New(client, work)
	if err != nil {
		return err
	}
	server := &http.Server{Addr: listen, Handler: service, ReadHeaderTimeout: 5 * time.Second}
	group, groupCtx := errgroup.WithContext(ctx)
	group.Go(func() error {
		if err := server.ListenAndServe(); !errors.Is(err, http.ErrServerClosed) {
			return err
		}
		return nil
	})
	group.Go(func() error {
		<-groupCtx.Done()
		shutdownCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 7*time.Second) // like the workers, to exit within 10 s
		defer cancel()
		return server.Shutdown(shutdownCtx)
	})
	group.Go(func() error { return service.Run(groupCtx) })
	return errors.Join(group.Wait(), service.Close())
}

// stubWork is a stand-in for the real work that only logs each call.
var stubWork = Work{
	Send: func(_ context.Context, id string, mail Mail) error {
		slog.Info("send", "id", id, "to", mail.To)
		return nil
	},
	Report: func(_ context.Context, tick time.Time) error {
		slog.Info("write the report", "until", tick)
		return nil
	},
	Sync: func(context.Context) error {
		slog.Info("download the unsubscribed addresses")
		return nil
	},
	Listen: func(ctx context.Context) error {
		slog.Info("listen for bounces")
		<-ctx.Done()
		return ctx.Err()
	},
}
