package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"iter"
	"os"
	"strings"
	"time"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

// A history is the database that the command "history" writes.
type history struct {
	*record.Record
	db *sql.DB
}

// historySteps run while the backends "prod" and "busy" are being recorded.
var historySteps []func(history, *recipes.Client)

func init() { commands["history"] = writeHistory }

func writeHistory() {
	h, c := openHistory(os.Args[3]), must(etcd.Dial(ctx, os.Args[2], nil))
	stopProd, stopBusy := h.follow("prod", c), h.follow("busy", replay{time.Now().Add(-time.Hour).Truncate(time.Second)})
	open := must(must(c.Mutex("open", &recipes.MutexOptions{Label: "grün"})).Lock(ctx))
	await(func() bool { return len(h.holds("prod")) == 1 }) // a new history starts at the present
	check(must(must(c.Semaphore("pool", 3, nil)).Acquire(ctx, 2)).Unlock(ctx))
	check(must(must(c.RWMutex("read", nil)).RLock(ctx)).Unlock(ctx))
	check(c.NoteAct(ctx, auditEntry()))
	await(func() bool { return len(h.auditLog()) == 1 && len(h.holds("busy")) == replayed })
	for _, step := range historySteps {
		step(h, c)
	}
	stopProd()
	stopBusy()
	observers["holds prod"] = func() any { return h.holds("prod") }
	observers["holds busy"] = func() any { return h.holds("busy") }
	observers["audit log"] = func() any { return h.auditLog() }
	observers["statistics"] = func() any { return must(h.Stats(ctx, record.Query{Backend: "busy"})) }
	observe()
	check(open.Unlock(ctx)) // while nothing records
}

func openHistory(url string) history {
	driver, dialect := "pgx", record.PostgreSQL
	if file, ok := strings.CutPrefix(url, "sqlite:"); ok {
		driver, dialect, url = "sqlite", record.SQLite, "file:"+file+"?_pragma=journal_mode(WAL)&_pragma=busy_timeout(60000)&_txlock=immediate"
	}
	db := must(sql.Open(driver, url))
	return history{must(record.Open(ctx, db, dialect, nil)), db}
}

func (h history) follow(backend string, f record.Follower) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan error)
	go func() { done <- h.Follow(ctx, backend, f) }()
	return func() {
		cancel()
		if err := <-done; !errors.Is(err, context.Canceled) {
			check(err)
		}
	}
}

func (h history) holds(backend string) []record.Hold {
	return collect(h.Holds(ctx, record.Query{Backend: backend, Limit: -1}))
}

func (h history) auditLog() []record.Act { return collect(h.Acts(ctx, record.Query{})) }

func collect[T any](seq iter.Seq2[T, error]) (all []T) {
	for element, err := range seq {
		all = append(all, must(element, err))
	}
	return all
}

// await has no timeout, because the test limits the whole run.
func await(condition func() bool) {
	for !condition() {
		time.Sleep(100 * time.Millisecond)
	}
}

// replayed is enough holds for a rollup.
const replayed = 17_000

// A replay is a backend that reports past holds, with every outcome.
type replay struct{ start time.Time }

func (replay) Engine() string { return "replay" }

func (r replay) Follow(ctx context.Context, _ recipes.Position) iter.Seq2[recipes.Event, error] {
	return func(yield func(recipes.Event, error) bool) {
		for i := range replayed {
			if !yield(recipes.Event{Type: recipes.EventHold, Hold: r.hold(i)}, nil) {
				return
			}
		}
		<-ctx.Done()
	}
}

func (r replay) hold(i int) recipes.HoldRecord {
	since := r.start.Add(time.Duration(i) * 100 * time.Millisecond)
	h := recipes.HoldRecord{
		Kind: recipes.KindMutex, Name: fmt.Sprint("lock/", i%7), ID: fmt.Sprint(i), Session: fmt.Sprint(i % 3), Token: uint64(i + 1),
		Owner: recipes.Owner{Program: "worker", Host: fmt.Sprint("host-", i%3), PID: 7, User: "ann"},
		Since: since, Granted: recipes.Moment{At: since.Add(time.Duration(i%11) * time.Millisecond)},
		Ended: recipes.Moment{At: since.Add(time.Duration(20+i%50) * time.Millisecond)}, End: recipes.EndReleased,
	}
	switch i % 100 {
	case 1:
		h.End, h.By, h.Reason = recipes.EndBroken, auditEntry().By, "stuck"
	case 2:
		h.End = recipes.EndSession
	case 3:
		h.Granted = recipes.Moment{}
	}
	return h
}
