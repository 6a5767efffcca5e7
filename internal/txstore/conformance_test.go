package txstore_test

import (
	"sync"
	"testing"
	"time"

	"github.com/lockctl/lockctl/internal/testing/txmem"
	"github.com/lockctl/lockctl/internal/testing/txtest"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes/recipetest"
)

// TestConformance runs the databases' suites in simulated time. That also validates the database of the simulator.
func TestConformance(t *testing.T) {
	t.Parallel()
	txtest.Run(t, 2500*time.Millisecond, func(t testing.TB) txtest.Database {
		var namespaces sync.Map
		server := txtest.NewOpsLink(t)
		return txtest.Database{
			InProcess: true,
			Backend: func(_ testing.TB, namespace string, link recipetest.Link) txstore.Backend {
				db, _ := namespaces.LoadOrStore(namespace, txmem.New())
				b := server.Wrap(db.(*txmem.DB).Backend())
				if link != nil {
					b = link.(*txtest.OpsLink).Wrap(b)
				}
				return b
			},
			Link: func(t testing.TB) recipetest.Link { return txtest.NewOpsLink(t) },
			Restart: func(testing.TB) {
				server.StallBoth()
				time.Sleep(time.Second)
				server.Cut()
				server.Resume()
			},
		}
	})
}
