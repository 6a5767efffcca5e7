package zk

import (
	"math"
	"path"

	"github.com/lockctl/lockctl/internal/batch"
	"github.com/lockctl/lockctl/zk/internal/wire"
)

// The server checks each operation of a transaction against the usage before that transaction, so a batch could exceed a hard quota
// by its whole size. The client therefore checks the quota itself.

// registerNodes is the number of nodes of a register that has a value, including its container.
const registerNodes = 3

// quotaRequests returns the reads of the limits and the usage of a node and each of its ancestors, in pairs.
func quotaRequests(node string) (requests []*wire.Request) {
	for ; node != "/"; node = path.Dir(node) {
		requests = append(requests, wire.Get(path.Join(quotaRoot, node, quotaLimits)), wire.Get(path.Join(quotaRoot, node, quotaStats)))
	}
	return requests
}

// A headroom is what the hard quotas of a node still allow.
type headroom struct{ nodes, bytes int64 }

// readHeadroom decodes the replies to quotaRequests. It ignores the quotas that the client may not read.
func readHeadroom(requests []*wire.Request) headroom {
	h := headroom{math.MaxInt64, math.MaxInt64}
	for ; len(requests) > 0; requests = requests[2:] {
		limits, _ := requests[0].Node() // empty after an error
		stats, _ := requests[1].Node()
		if limit := quotaField(limits.Data, "countHardLimit"); limit >= 0 {
			h.nodes = min(h.nodes, limit-quotaField(stats.Data, "count"))
		}
		if limit := quotaField(limits.Data, "byteHardLimit"); limit >= 0 {
			h.bytes = min(h.bytes, limit-quotaField(stats.Data, "bytes"))
		}
	}
	return h
}

// take subtracts what a member of a batch adds, and reports whether it fits.
func (h *headroom) take(nodes, bytes int) bool {
	h.nodes, h.bytes = h.nodes-int64(nodes), h.bytes-int64(bytes)
	return h.nodes >= 0 && h.bytes >= 0
}

// takeSwap is take for the most that a swap can add.
func (h *headroom) takeSwap(swap batch.Swap) bool {
	if swap.Replaces() {
		return h.take(0, len(swap.Value))
	}
	return h.take(registerNodes, len(swap.Value))
}
