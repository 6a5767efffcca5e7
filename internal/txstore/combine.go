package txstore

import (
	"context"
	"errors"
	"time"

	"github.com/lockctl/lockctl/internal/batch"
	"github.com/lockctl/lockctl/recipes/driver"
)

// declinePause is how long calls are sent alone after the backend has declined a whole request.
const declinePause = time.Minute

// A callQueue collects concurrent calls for a Combiner.
type callQueue struct {
	batch.Combiner[Call, Result]
	backend Combiner // nil if the backend has none
}

// combineCalls makes the store combine concurrent calls if its Ops can.
func (s *Store) combineCalls(ops Ops) {
	q := &s.calls
	q.backend, _ = ops.(Combiner)
	q.Max, q.Go, q.Send = MaxCombined, s.tasks.GoPooled, s.sendCombined
}

// call is like send, but the request may be shared with concurrent calls. It may read c's arguments after it has returned.
func (s *Store) call(ctx context.Context, c Call) (Position, error) {
	q := &s.calls
	if q.backend == nil || !q.backend.Combines(c) {
		r := s.callAlone(ctx, c)
		return r.Position, r.Err
	}
	r, err := q.Do(ctx, c, func() Result { return s.callAlone(ctx, c) })
	if err != nil {
		return Position{}, s.explain(err)
	}
	return r.Position, r.Err
}

func (s *Store) callAlone(ctx context.Context, c Call) (r Result) {
	err := s.send(ctx, func(ctx context.Context) error {
		r = c.Run(ctx, s.ops)
		return r.Err
	})
	return Result{r.Position, err}
}

// sendCombined makes one request for the calls whose callers are still waiting once a connection is available.
func (s *Store) sendCombined(calls []*batch.Call[Call, Result]) {
	ctx, cancel := batch.WithLatestDeadline(s.tasks.Context(), calls)
	defer cancel()
	var results []Result
	err := s.send(ctx, func(ctx context.Context) (err error) {
		var request []Call
		if calls, request = batch.Waiting(calls); len(calls) == 0 {
			return context.Canceled
		}
		results, err = s.calls.backend.Combine(ctx, request)
		return err
	})
	switch {
	case errors.Is(err, ErrDeclined):
		s.calls.Pause(declinePause)
	case err != nil && s.tasks.Context().Err() != nil:
		err = driver.ErrClosed
	}
	for i, c := range calls {
		r := Result{Err: err}
		if err == nil {
			r = results[i]
		}
		if errors.Is(r.Err, ErrDeclined) {
			c.Decline()
		} else {
			c.Finish(r)
		}
	}
}
