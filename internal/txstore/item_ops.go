package txstore

import (
	"context"
	"strconv"
	"time"

	"github.com/lockctl/lockctl/internal/batch"
	"github.com/lockctl/lockctl/internal/dispatch"
	"github.com/lockctl/lockctl/recipes/driver"
)

// ItemOps are the part of [Ops] with which a server chooses the items of work queues; see package dispatch.
// They see the writes of every client version, and log each change as the equivalent methods of Ops do. Each
// may return dispatch.ErrUnsupported, for example if the schema is outdated.
//
// An item is available if its ID is not empty, its claim queue has no entry, and its [dispatch.Header] is neither dead nor
// due after the caller's time. Due times may be rounded up to a millisecond. Once an item was due for one caller, it may
// count as due for all.
//
// A backend that has a Notifier ignores Write.Quiet for a new item if a worker is likely to be waiting
// for it: the queue has an entry in driver.SpaceTurn, and no other available item.
type ItemOps interface {
	// TakeItems adds a claim to each of the first available items, and returns them in delivery order. It replaces a fresh
	// item with [dispatch.FirstAttempt], as Enter does with Enter.Claim, and leaves other items unchanged. It takes nothing
	// while the pause register has a value. It may skip items that concurrent requests have locked. Its index maintenance
	// is bounded, so it may also stop early or overlook items if very many have just become due.
	//
	// Its cost must not depend on the number of ready, delayed or dead items. It always stores the Sequence, as Enter does.
	// If that is not higher, it changes nothing, and returns those of the
	// request's claims that still exist, with the current rows of their items.
	//
	// It also executes Take.Completions as CompleteItems does, even if the session is over, which it then need not
	// report. It may do so in a commit of their own, and then ignores Take.Until. After an error, including
	// dispatch.ErrUnsupported, their outcome is unknown.
	TakeItems(ctx context.Context, request Take) (taken []TakenRows, completed []bool, err error)

	// PeekItems describes a queue, as cheaply as TakeItems. It makes no commit while the queue is unchanged.
	PeekItems(ctx context.Context, queue string, now time.Time) (Peeked, error)

	// CompleteItems is like Complete for up to dispatch.MaxTake claims of one queue, and reports which items matched. It sends
	// one Progress hint, unless quiet is set.
	CompleteItems(ctx context.Context, items []Completion, quiet bool) (completed []bool, err error)

	// CreateItems implements [driver.BatchCreator] for the items of one queue, with increasing versions. It sends one Added
	// hint.
	CreateItems(ctx context.Context, items []Write) (created []bool, err error)

	// SwapItems implements [batch.Store] for at most MaxSwapped swaps, with increasing versions and the hints of Swap. It handles
	// the prefix that [batch.InOrder] does.
	SwapItems(ctx context.Context, swaps []batch.Swap, quiet bool) (applied []bool, err error)

	// TallyItems implements [dispatch.Inspector] without reading the items' values. Like the next two operations, it works
	// for a client that may only read.
	TallyItems(ctx context.Context, name string, prefix bool, now time.Time) ([]dispatch.Tally, error)

	// PageItems returns the next items in one state, and a cursor that is empty after the last page. Ready items are in
	// delivery order, except that those whose delay has ended since the last TakeItems may come last. Delayed items are ordered
	// by due time, and the others in any stable order. A page may be short, and its cost must not depend on the pages before it.
	PageItems(ctx context.Context, request Page) (rows []Row, cursor string, err error)

	// ReadExcept is like Read, but skips the items of the given queues, at a cost that does not depend on their number.
	ReadExcept(ctx context.Context, scope driver.Scope, queues []string) (Snapshot, error)
}

// MaxSwapped limits ItemOps.SwapItems, which delays other clients for longer per item than CreateItems does.
const MaxSwapped = 128

// ItemWrite returns the Write for a member of ItemOps.SwapItems.
func ItemWrite(s batch.Swap, quiet bool) Write {
	return Write{Register: s.Old.Queue, Old: s.Old.Revision, Value: s.Value, Quiet: quiet, Until: s.Until}
}

// Take is the request of ItemOps.TakeItems.
type Take struct {
	Session  string
	Lane     int
	Sequence uint64
	Queue    string // the work queue's name
	Limit    int    // from 0 to dispatch.MaxTake
	Now      time.Time
	ID       string // see ClaimID
	Value    []byte // of each claim
	Quiet    bool   // otherwise, one Progress hint announces all claims

	Completions []Completion // of items in Queue; usually empty
	Until       time.Time    // with Completions, the server's time after which it takes nothing; zero means never
}

// Late reports whether a server must take nothing at the given time.
func (t Take) Late(now time.Time) bool { return !t.Until.IsZero() && now.After(t.Until) }

// UntilMicros returns Until in microseconds since the Unix epoch, or 0 if it is zero.
func (t Take) UntilMicros() int64 { return max(t.Until.UnixMicro(), 0) }

// ClaimID returns the ID of the request's nth claim, starting at 1.
func (t Take) ClaimID(n int) string { return t.ID + "." + strconv.Itoa(n) }

// TakenRows is an element of the result of ItemOps.TakeItems.
type TakenRows struct {
	Claim Row // only Key and Created are needed
	Item  Row // only Version and Value are needed; zero if the item is gone
}

// Peeked is the result of ItemOps.PeekItems. See [dispatch.Outlook] for its fields.
type Peeked struct {
	Expiries // including the missing sessions of the queue's claims
	Ready    bool
	Claimed  bool
	Due      time.Time
	Pause    Row // only Version and Value are needed
	PauseAge time.Duration
	Warning  string
}

// A Completion acknowledges an item.
type Completion struct {
	Claim   Key    // its queue has the same Name as the item's register
	Version uint64 // the item's expected Version
}

// Page is the request of ItemOps.PageItems.
type Page struct {
	Queue  string
	State  dispatch.State
	Now    time.Time
	Cursor string // empty for the first page
	Limit  int    // from 1 to 1,000
	// Headers replaces everything after the first ,"value": with null}, in items that have the usual layout.
	Headers bool
}

// ItemRegister returns the register that stores an item.
func ItemRegister(queue, id string) driver.Queue {
	return driver.Queue{Space: driver.SpaceItem, Name: queue + driver.PartSeparator + id}
}

// PauseRegister returns the register that stores a work queue's pause.
func PauseRegister(queue string) driver.Queue {
	return driver.Queue{Space: driver.SpaceClaim, Name: queue + driver.PartSeparator}
}
