package detach

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

// WaiterTTL is how long the queue entry of a detached waiter lasts after it was last renewed. It is long enough for the restart of
// a server, and limits how long a caller that has left delays the queue.
const WaiterTTL = 12 * time.Second

// A Wait makes a call of AcquireDetached one part of a wait that spans calls and processes. The call must have an ID, one name,
// and neither Try, Build nor OverrideFreeze.
//
// The waiter's queue entry is detached, so it outlives the call by up to WaiterTTL. Any call with a Wait and the same ID resumes it.
// If the context is done first, the entry stays.
type Wait struct {
	// Until is when the call withdraws the waiter. It then returns a HeldError that matches context.DeadlineExceeded.
	Until time.Time
	// Poll, unless it is zero, is when the call returns a HeldError that matches ErrWaiting. It also does so instead of acquiring
	// the lock after it has blocked, because only the start of a call proves that the caller is still there.
	Poll time.Time
	// Since is when the wait began. A call that resumes a waiter sets it to the value from the first call.
	Since time.Time
}

// ErrWaiting means that a call with [Wait.Poll] has ended, and that the caller must repeat it to keep waiting.
var ErrWaiting = errors.New("the wait continues with the next call")

// ErrBrokenID comes with the LostError of a call whose ID belongs to a broken hold.
var ErrBrokenID = errors.New("release the hold with this ID before you acquire it again")

type waitKey struct{}

// WithWait returns a context for one call of AcquireDetached.
func WithWait(ctx context.Context, w *Wait) context.Context {
	return context.WithValue(ctx, waitKey{}, w)
}

// WaitOf returns the argument of [WithWait], or nil.
func WaitOf(ctx context.Context) *Wait {
	w, _ := ctx.Value(waitKey{}).(*Wait)
	return w
}

// IsWaiter reports whether the value of an entry is that of a detached waiter.
func IsWaiter(value []byte) bool {
	var meta struct {
		Lapses time.Time `json:"lapses"`
	}
	return json.Unmarshal(value, &meta) == nil && !meta.Lapses.IsZero()
}

// A Keeper is a [driver.Detacher] that renews a detached waiter without rewriting its entry, so that the store's log and the
// watches stay quiet. If it is a [driver.AdaptiveStore], its ConnectFor accepts WaiterTTL whatever the range.
type Keeper interface {
	// KeepWaiter makes an entry that was extended by WaiterTTL last for that long from now. It never shortens the entry, which
	// may have become a hold. It returns [driver.ErrGone] if the entry has ended, and may do so if e is outdated.
	KeepWaiter(ctx context.Context, e driver.Entry) error
}

// An Admitter is a [driver.Detacher] whose sessions implement [driver.LeaseJoiner] and [driver.FailoverDetector]. It does their
// work for a detached waiter, whose session no process has open.
type Admitter interface {
	// JoinWaiter is like JoinLease.
	JoinWaiter(ctx context.Context, e driver.Entry) (driver.Entry, error)
	// Server identifies the server that has last answered, or returns "" if that is unknown. It sends no requests.
	Server() string
}
