package gocronlock

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/election"
)

// ErrNotLeader is returned by [Elector.IsLeader] when this process is not currently the leader.
var ErrNotLeader = errors.New("not the leader")

// An Elector implements gocron.Elector, for use with gocron.WithDistributedElector. It can be the leader only
// while [Elector.Run] is running. It is safe for concurrent use.
type Elector struct {
	election *election.Election
	lead     atomic.Pointer[election.Lead] // the most recent term, which may have ended
}

// NewElector returns an Elector that campaigns in e. It sends no requests.
func NewElector(e *election.Election) *Elector { return &Elector{election: e} }

// Run campaigns until ctx is done, rejoining the election whenever leadership is lost, and then resigns. Shut
// down the scheduler before canceling ctx, so that its jobs finish before the next leader starts.
//
// Like [election.Run] with the Again option, Run returns early only on an error that retrying cannot fix,
// such as recipes.ErrDenied.
func (e *Elector) Run(ctx context.Context) error {
	return election.Run(ctx, e.election, func(ctx context.Context, lead *election.Lead) error {
		e.lead.Store(lead)
		<-ctx.Done()
		return nil
	}, &election.RunOptions{Again: true})
}

// Lead returns the current term of leadership, or nil if this process is not the leader.
func (e *Elector) Lead() *election.Lead {
	// After a process pause, a tick can fire before the timer that cancels the context, so check the deadline too.
	if lead := e.lead.Load(); lead != nil && lead.Context().Err() == nil && time.Now().Before(lead.Deadline()) {
		return lead
	}
	return nil
}

// IsLeader implements gocron.Elector. It returns nil or [ErrNotLeader] without contacting the backend.
func (e *Elector) IsLeader(context.Context) error {
	if e.Lead() == nil {
		return ErrNotLeader
	}
	return nil
}
