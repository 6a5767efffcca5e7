package sim

import (
	"context"
	"errors"

	"github.com/lockctl/lockctl/chaos/internal/history"
	"github.com/lockctl/lockctl/internal/testing/stopwatch"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
)

// An ensemble is the backend that stands for etcd and ZooKeeper.
type ensemble struct {
	server    *memory.Server
	stopwatch driver.Stopwatch // nil to use the server's clock
}

func newEnsemble(s Scenario) ensemble {
	e := ensemble{server: memory.NewServer()}
	if s.stopwatch {
		e.stopwatch = &stopwatch.Stopwatch{Server: e.server, Term: history.OnceRetention * 3 / 2}
	}
	return e
}

func (e ensemble) open(l *link, o recipes.LeaseOptions) (*recipes.Client, error) {
	store, err := memory.NewStore(e.server, &memory.Options{TTL: o.TTL, MaxTTL: o.MaxTTL})
	if err != nil {
		return nil, err
	}
	linked := linkedStore{store.(memoryStore), l}
	if e.stopwatch != nil {
		return recipes.NewClient(linkedStopwatch{linked, e.stopwatch}, &o.Client)
	}
	return recipes.NewClient(linked, &o.Client)
}

func (ensemble) openLeases(*link, recipes.LeaseOptions) (*recipes.LeaseClient, error) {
	return nil, errors.ErrUnsupported
}

func (e ensemble) expire(session string) error {
	e.server.Expire(session)
	return nil
}

func (e ensemble) leftovers(sessions bool) (left []string, err error) {
	store, err := memory.NewStore(e.server, nil)
	if err != nil {
		return nil, err
	}
	entries, err := store.List(context.Background(), driver.Scope{Prefix: true})
	for _, entry := range entries {
		left = appendLeftover(left, entry.Queue, entry.Value)
	}
	records, recordsErr := store.List(context.Background(), driver.Scope{Space: driver.SpaceRecord, Name: history.AgedOnce + driver.PartSeparator, Prefix: true})
	if sessions && len(e.server.Left("")) > len(entries)+len(records) {
		left = append(left, "a session")
	}
	return left, errors.Join(err, recordsErr)
}
