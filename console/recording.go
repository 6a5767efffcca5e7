package console

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/internal/retry"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

// recordPause is how long a record that can't be written to is left alone.
const recordPause = 5 * time.Second

// recordProblem is why a record can't be written to, as far as it tells.
func recordProblem(r Recorder) error {
	if r, ok := r.(interface{ Problem() error }); ok {
		return r.Problem()
	}
	return nil
}

// A recording writes what happens on one backend into the record.
type recording struct {
	backend Backend
	client  *catchUp
	works   atomic.Bool
}

func newRecordings(backends []Backend, into Recorder, j *judge) []*recording {
	var all []*recording
	for _, b := range backends {
		if client, ok := b.Client.(record.Follower); ok && into != nil {
			all = append(all, &recording{backend: b, client: newCatchUp(client, b.Name, j)})
		}
	}
	return all
}

// run writes until the context ends, also when the record can't be written to for a while, which it tells once.
func (r *recording) run(ctx context.Context, into Recorder, warn func(problem string)) {
	said := ""
	for ctx.Err() == nil {
		r.works.Store(true)
		begun := time.Now()
		err := into.Follow(ctx, r.backend.recorded(), r.client)
		if ctx.Err() != nil || errors.Is(err, recipes.ErrClosed) {
			return
		}
		r.works.Store(false)
		problem := "the recorder stopped unexpectedly"
		if err != nil {
			problem = err.Error()
		}
		if problem != said || time.Since(begun) > recordPause {
			said = problem
			warn("cannot record the history of " + r.backend.Name + ": " + problem)
		}
		retry.Sleep(ctx, recordPause)
	}
}
