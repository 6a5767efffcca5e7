package record_test

import (
	"context"
	"fmt"
	"iter"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/pgserver"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

// A script is a Follower that yields its events without pausing.
type script iter.Seq[recipes.Event]

func (s script) Engine() string { return "test" }

func (s script) Follow(context.Context, recipes.Position) iter.Seq2[recipes.Event, error] {
	return func(yield func(recipes.Event, error) bool) {
		for e := range s {
			if !yield(e, nil) {
				return
			}
		}
	}
}

// traffic returns etcd-like events for n holds, two per hold: 100 processes acquire 500 locks at 500 holds per second.
func traffic(n int) script {
	return func(yield func(recipes.Event) bool) {
		random := rand.New(rand.NewPCG(1, 2))
		var p recipes.Position
		p.Service = "c1"
		if !yield(recipes.Event{Type: recipes.EventBegun, Position: p}) || !yield(synced) {
			return
		}
		for i := range n {
			process := random.IntN(100)
			session := fmt.Sprintf("694d%012x", process*7919)
			since := noon.Add(time.Duration(i)*2*time.Millisecond + time.Duration(random.IntN(2000))*time.Microsecond)
			h := recipes.HoldRecord{
				Kind: recipes.KindMutex, Name: fmt.Sprintf("orders/customer-%03d", random.IntN(500)), ID: fmt.Sprintf("%s-%d", session, i/100), Session: session,
				Owner: recipes.Owner{Program: "order-service", Host: fmt.Sprintf("ip-10-0-12-%d", process), PID: 1000 + process, User: "app"},
				Token: uint64(5_000_000+2*i) << 12, Since: since,
				Granted: recipes.Moment{At: since.Add(time.Duration(random.ExpFloat64() * float64(20*time.Millisecond)))},
			}
			if !yield(holdEvent(h)) {
				return
			}
			h.Ended, h.End = recipes.Moment{At: h.Granted.At.Add(time.Duration(random.ExpFloat64() * float64(300*time.Millisecond)))}, recipes.EndReleased
			if !yield(holdEvent(h)) {
				return
			}
			if i%100 == 99 {
				p.At, p.Revision = h.Ended.At, uint64(i)
				if !yield(reachedEvent(p)) {
					return
				}
			}
		}
	}
}

// BenchmarkRecord measures the time to record a hold and the size of a million holds. For meaningful figures, run it
// with -benchtime 1000000x.
func BenchmarkRecord(b *testing.B) {
	forEachDialect(b, func(b *testing.B, d database) {
		db := d.open(b)
		r := d.record(b, db, &record.Options{Keep: 100 * 365 * day})
		b.ResetTimer()
		require.NoError(b, r.Follow(b.Context(), "prod", traffic(b.N)))
		b.StopTimer()
		b.ReportMetric(float64(d.diskSize(b, db))/float64(b.N), "MB/million")
	})
}

func forEachDialect(b *testing.B, benchmark func(b *testing.B, d database)) {
	b.Run("SQLite", func(b *testing.B) { benchmark(b, database{record.SQLite, openSQLite}) })
	b.Run("PostgreSQL", func(b *testing.B) { benchmark(b, postgresOn(pgserver.Start(b))) })
}
