package batch

import (
	"context"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

// A Store is a driver.Store that can create and replace several items of a work queue in one commit.
type Store interface {
	// SwapBatch handles a prefix of swaps, whose registers are distinct items of one queue. It atomically applies those that
	// match, and reports which ones did. Without an error, the prefix is not empty. It keeps the order of the items: see [InOrder]
	// and, if the writes share a revision, [Ascending].
	//
	// After an error, the length of the result limits the swaps that were sent, and its elements have no meaning. Either the
	// whole request takes effect or none of it. Nothing was written after driver.ErrDenied, driver.ErrRefused, [ErrDeclined],
	// which applies to the first swap, and errors.ErrUnsupported, which applies to all of them.
	//
	// SwapBatch never resends a request that may have been applied, because the copy could recreate a finished item. It may read
	// swaps after it has returned an error.
	SwapBatch(ctx context.Context, swaps []Swap) (applied []bool, err error)
}

// A Swap has the arguments of driver.Store.Swap.
type Swap struct {
	Old   driver.Entry
	Value []byte // not nil
	// InPlace means that Value records the item's position in its queue. Otherwise, the write's revision is the position.
	InPlace bool
	// Until is for the driver's own use, as txstore.Write.Until.
	Until time.Time
}

// Replaces reports whether s expects a stored value.
func (s Swap) Replaces() bool { return s.Old.ID != "" }

// InOrder calls try for each swap of a prefix, and returns the results. try reports whether the swap matches.
//
// The caller of SwapBatch repeats a replacement that did not match, and the item may then need a new position. The prefix
// therefore ends before the next swap that would overtake it.
func InOrder(swaps []Swap, try func(i int) bool) (matched []bool) {
	blocked := false
	for i, s := range swaps {
		if blocked && !s.InPlace {
			break
		}
		matched = append(matched, try(i))
		blocked = blocked || s.Replaces() && !matched[i]
	}
	return matched
}

// Ascending returns the longest prefix of swaps that keep their order if they share a revision. Workers of every version
// deliver items that have the same position in the order of their IDs.
func Ascending(swaps []Swap) []Swap {
	last := ""
	for i, s := range swaps {
		if s.InPlace {
			continue
		}
		if s.Old.Queue.Name < last {
			return swaps[:i]
		}
		last = s.Old.Queue.Name
	}
	return swaps
}
