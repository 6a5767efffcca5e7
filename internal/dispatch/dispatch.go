// Package dispatch is the contract between package recipes and the stores whose servers choose the items of a work queue.
//
// A server only orders items, skips those that are dead, delayed or claimed, and counts first attempts. All other rules are
// in package recipes, which applies them to each item that it receives. The items and claims are the same registers and
// entries that mirroring workers use, so both kinds of worker can share a queue.
package dispatch

import (
	"context"
	"errors"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

// ErrUnsupported means that the backend cannot execute a request at present, and has changed nothing. The caller falls back
// to the methods of package driver. The error that wraps it names the cause and the remedy.
var ErrUnsupported = errors.New("the server cannot select queue items")

// MaxTake is the largest number of items that one request claims or acknowledges.
const MaxTake = 64

// A Dispatcher is a [driver.Session] whose server chooses items. Due times are compared with the caller's clock.
type Dispatcher interface {
	// TakeItems claims available items in delivery order. It may return fewer than are available, and returns none while the
	// queue has a pause. It resolves lost replies as Enter does.
	//
	// acked reports which items of Take.Acks matched. It is nil if that is unknown, and they may then still take effect.
	TakeItems(ctx context.Context, request Take) (taken []Taken, acked []bool, err error)

	// PeekItems describes a queue, after it has removed the claims of expired sessions.
	PeekItems(ctx context.Context, queue string) (Outlook, error)

	// WatchItems returns a function that blocks until the queue may have changed, interrupt is ready or timeout has passed.
	// It reports whether a notification suggests that an item was added. The caller must call stop.
	WatchItems(queue string, interrupt <-chan struct{}) (wait func(ctx context.Context, timeout time.Duration) (added bool), stop func())
}

// Take is the request of Dispatcher.TakeItems.
type Take struct {
	Queue string
	Limit int    // from 1 to MaxTake
	Claim []byte // the value of each claim

	// Acks has up to MaxTake acknowledgments, each with the effect of [driver.Claimer.Complete]. They follow work of any length,
	// during which the server may have stalled. The request therefore claims nothing if it is executed after Deadline: nobody
	// might receive the items, which would lose an attempt.
	Acks     []Ack
	Deadline time.Time // by the caller's clock; unused without Acks
}

// An Ack acknowledges an item that the session has claimed.
type Ack struct{ Claim, Item driver.Entry }

// Taken is a claimed item.
type Taken struct {
	Claim, Item driver.Entry // Item has no ID if the item was removed before a lost reply was resolved
}

// Counted reports whether the server has counted the attempt. It does so for fresh items.
func (t Taken) Counted() bool { return t.Item.Revision == t.Claim.Revision }

// An Outlook describes what a worker can expect from a queue, at one instant.
type Outlook struct {
	Ready    bool          // an item is or may be available, apart from any pause
	Claimed  bool          // a worker has a claim
	Due      time.Time     // when the next delayed item is due; zero if there is none; unused if Ready is set
	Pause    driver.Entry  // the queue's pause, which may have expired; it has no ID if there is none
	PauseAge time.Duration // the time since Pause was written, by the server's clock
	Expiry   time.Duration // the time until the next session expires, or 0
	Warning  string        // why the worker may not see every item, and the remedy; usually empty
}

// An Inspector is a [driver.Store] whose server can count items and read them in pages.
type Inspector interface {
	// TallyItems counts the items of the queue with the given name or, with prefix, of each queue whose name starts with it.
	// It omits empty queues.
	TallyItems(ctx context.Context, name string, prefix bool) ([]Tally, error)

	// PageItems returns the next items in one state, and a cursor that is empty after the last page. A page may be short.
	PageItems(ctx context.Context, request Page) (items []driver.Entry, cursor string, err error)

	// ListSummarized is like List for a scope with Prefix. If a queue has more than limit items, it replaces them with one
	// entry in driver.SpaceItem whose Handle is a *Summary. Instead of ErrUnsupported, it returns all items.
	ListSummarized(ctx context.Context, scope driver.Scope, limit int) ([]driver.Entry, error)

	// WatchSummarized is the equivalent for Watch. Each summary replaces the previous one. The watch starts again with Reset
	// when a queue shrinks to the limit, or grows to twice the limit.
	WatchSummarized(ctx context.Context, scope driver.Scope, limit int, sink func(driver.Event)) error
}

// MaxPage is the largest number of items in a page.
const MaxPage = 1000

// Page is the request of Inspector.PageItems.
type Page struct {
	Queue   string
	State   State
	Now     time.Time
	Cursor  string // empty for the first page
	Limit   int    // from 1 to MaxPage
	Headers bool   // see WithoutValue
}

// A Summary stands for the items of a large queue. It is the result of several reads, so an item can be in several states.
type Summary struct {
	Tally
	At    time.Time                // the time that separates ready items from delayed ones
	Items map[State][]driver.Entry // the first items in each state and Tally.Oldest, without their values
}

// A State is the state of an item. The first one that applies counts.
type State string

// The states of an item.
const (
	Dead    State = "dead"
	Claimed State = "claimed"
	Delayed State = "delayed"
	Ready   State = "ready"
)

// A Tally has the number of a queue's items in each State, at one instant.
type Tally struct {
	Queue                         string
	Dead, Claimed, Delayed, Ready int
	Oldest                        string // the ID of a ready item that has waited longest, judging by its position; "" if there is none
}

// Pending returns the number of items that are not dead letters.
func (t Tally) Pending() int { return t.Claimed + t.Delayed + t.Ready }

// Total returns the number of items, including dead letters.
func (t Tally) Total() int { return t.Pending() + t.Dead }
