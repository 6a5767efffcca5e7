package zk

import (
	"testing"
	"time"

	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/internal/testing/stress"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
	"github.com/lockctl/lockctl/recipes"
)

func TestStressLocks(t *testing.T) {
	soak.Heavy(t)
	stress.Locks(t, startStressStore(t))
}

func TestStressQueue(t *testing.T) {
	soak.Heavy(t)
	stress.Queue(t, startStressStore(t))
}

// startStressStore starts one server, or an ensemble in the soak.
func startStressStore(t *testing.T) stress.Store {
	root := rootFor(t)
	return stress.Store{
		Addrs: zkserver.Start(t, soak.Or(1, 3)).Addrs(),
		Open: func(t *testing.T, _ int, addr string) *recipes.Client {
			return dial(t, "zk://"+addr+root, &Options{TTL: 40 * time.Second, Client: recipes.ClientOptions{BreakGrace: waitTimeout}})
		},
	}
}
