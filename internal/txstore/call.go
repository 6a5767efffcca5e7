package txstore

import (
	"context"

	"github.com/lockctl/lockctl/internal/batch"
)

// ErrDeclined means that a Combiner has not executed a call, which must therefore be sent alone.
var ErrDeclined = batch.ErrDeclined

// MaxCombined is the largest number of calls that a Combiner receives at once.
const MaxCombined = 8

// A Combiner is an Ops that can execute independent operations in one request. They then share the cost of the round trip
// and of the commit.
type Combiner interface {
	// Combines reports whether Combine accepts a call. It sends no request.
	Combines(Call) bool

	// Combine executes each call as the method of Ops would, and returns their results in order. No call may make another
	// one fail or wait for a lock: Combine declines such a call instead. An error applies to all calls. If it is
	// ErrDeclined, the Store stops combining for a while.
	Combine(ctx context.Context, calls []Call) ([]Result, error)
}

// An Op names a method of Ops.
type Op string

// The operations that can be combined.
const (
	OpEnter Op = "enter"
	OpLeave Op = "leave"
	OpSwap  Op = "swap"
	OpGet   Op = "get"
)

// A Call is an operation with its arguments.
type Call struct {
	Op      Op
	Enter   *Enter // for OpEnter
	Write   *Write // for OpSwap
	Session string // for OpLeave
	Key     Key    // for OpLeave and OpGet
}

// A Result is the outcome of a Call. For OpSwap and OpGet, the row is Position.Own.
type Result struct {
	Position
	Err error
}

// Run executes c alone.
func (c Call) Run(ctx context.Context, ops Ops) (r Result) {
	switch c.Op {
	case OpEnter:
		r.Position, r.Err = ops.Enter(ctx, *c.Enter)
	case OpLeave:
		r.Err = ops.Leave(ctx, c.Session, c.Key)
	case OpSwap:
		r.Own, r.Err = ops.Swap(ctx, *c.Write)
	case OpGet:
		r.Own, r.Err = ops.Get(ctx, c.Key.Queue)
	}
	return r
}
