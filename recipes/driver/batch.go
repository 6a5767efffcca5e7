package driver

import "context"

// MaxBatch is the largest number of entries that package recipes passes to [BatchDeleter.DeleteBatch] and
// [Verifier.Verify].
const MaxBatch = 100

// A BatchDeleter is a [Store] that can delete several registers in one request. For other stores, package recipes calls
// Swap for each register.
//
// A BatchDeleter must identify an entry without its Value, both in DeleteBatch and in Swap, because package recipes may
// have discarded the value.
type BatchDeleter interface {
	// DeleteBatch deletes each register that still matches its entry in old, as Swap does with a nil value, and
	// reports which ones it deleted. The entries belong to distinct registers and are not empty. If a register that
	// does not match keeps the store from deleting the others, DeleteBatch returns [ErrConflict].
	//
	// The result has one element per entry, even with an error. After an error, the outcome is unknown for the
	// registers that are not reported as deleted. After ErrConflict, [ErrDenied] or [ErrRefused], package recipes
	// calls Swap for each of those registers.
	DeleteBatch(ctx context.Context, old []Entry) (deleted []bool, err error)
}

// Limits of [BatchCreator.CreateBatch].
const (
	MaxCreated      = 500       // registers
	MaxCreatedBytes = 512 << 10 // the total size of their names and values
)

// A BatchCreator is a [Store] that can add several items to a work queue in one request. For other stores, package recipes
// calls Swap for each item.
type BatchCreator interface {
	// CreateBatch stores each entry's Value in its register if that is empty, and reports which registers it created. The
	// registers are distinct items of one queue. Their revisions increase in the given order.
	//
	// It returns [errors.ErrUnsupported] if package recipes must call Swap instead. After that error, [ErrDenied] and
	// [ErrRefused], nothing was written. After any other error, either the whole request takes effect or none of it.
	CreateBatch(ctx context.Context, items []Entry) (created []bool, err error)
}
