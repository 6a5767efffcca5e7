package gocronlock

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/election"
)

// ErrNotLeader says that this process doesn't lead at present.
var ErrNotLeader = errors.New("not the leader")

// An Elector is for gocron.WithDistributedElector. It leads only while Run runs. All methods may be
// called at the same time.
type Elector struct {
	election *election.Election
	lead     atomic.Pointer[election.Lead] // the last one
}

// NewElector makes an Elector. It sends nothing.
func NewElector(e *election.Election) *Elector { return &Elector{election: e} }

// Run campaigns, again after each loss, until ctx ends, and then resigns. Shut the scheduler down before
// that, so that its jobs have ended when the next leader begins. It returns as election.Run does with
// Again: early only with an error that trying again can't help, such as ErrDenied.
func (e *Elector) Run(ctx context.Context) error {
	return election.Run(ctx, e.election, func(ctx context.Context, lead *election.Lead) error {
		e.lead.Store(lead)
		<-ctx.Done()
		return nil
	}, &election.RunOptions{Again: true})
}

// Lead is the present lead, or nil.
func (e *Elector) Lead() *election.Lead {
	// After a pause of the process, a tick can come before the timer that ends the context.
	if lead := e.lead.Load(); lead != nil && lead.Context().Err() == nil && time.Now().Before(lead.Deadline()) {
		return lead
	}
	return nil
}

// IsLeader implements gocron.Elector: it returns nil or ErrNotLeader, without asking the service.
func (e *Elector) IsLeader(context.Context) error {
	if e.Lead() == nil {
		return ErrNotLeader
	}
	return nil
}
