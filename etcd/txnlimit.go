package etcd

import (
	"context"
	"errors"
	"strings"
	"sync"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"

	"github.com/lockctl/lockctl/recipes/driver"
)

// A txnSize is the size of a transaction, as etcd's --max-txn-ops and --max-request-bytes limit it.
type txnSize struct{ ops, bytes int }

// defaultTxnLimit is etcd's default for operations. The bytes are far below its default, because a large commit delays renewals.
var defaultTxnLimit = txnSize{ops: 128, bytes: 256 << 10}

// A txnLimit is the largest size of a batch. etcd doesn't reveal its limits, so a rejection lowers it. The zero value is ready
// to use, and is safe for concurrent use.
type txnLimit struct {
	mu      sync.Mutex
	lowered txnSize // zero until the first rejection
}

func (l *txnLimit) get() txnSize {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.getLocked()
}

func (l *txnLimit) getLocked() txnSize {
	if l.lowered == (txnSize{}) {
		return defaultTxnLimit
	}
	return l.lowered
}

// lower reports whether err rejects a transaction of the given size as too large. If so, it lowers the limit to half of that size.
func (l *txnLimit) lower(err error, sent txnSize) bool {
	if !isOversized(err) {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lowered = l.getLocked()
	if errors.Is(err, rpctypes.ErrTooManyOps) {
		l.lowered.ops = min(l.lowered.ops, sent.ops/2)
	} else {
		l.lowered.bytes = min(l.lowered.bytes, sent.bytes/2)
	}
	return true
}

// inChunks passes the entries to send, up to size at a time, until it fails. The result has one element per entry, even with an error.
func inChunks(ctx context.Context, entries []driver.Entry, size int, send func(context.Context, []driver.Entry) ([]bool, error)) ([]bool, error) {
	results := make([]bool, len(entries))
	for start := 0; start < len(entries); start += size {
		part, err := send(ctx, entries[start:min(start+size, len(entries))])
		copy(results[start:], part)
		if err != nil {
			return results, err
		}
	}
	return results, nil
}

// isOversized reports whether etcd, or gRPC on either side, rejected a request because of its size.
func isOversized(err error) bool {
	return isAny(err, rpctypes.ErrTooManyOps, rpctypes.ErrRequestTooLarge) ||
		grpcCode(err) == codes.ResourceExhausted && strings.Contains(err.Error(), "message larger than max")
}
