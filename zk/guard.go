package zk

import (
	gozk "github.com/go-zookeeper/zk"

	"github.com/lockctl/lockctl/recipes"
)

// anyVersion matches every version of a node.
const anyVersion = -1

// Guard returns an operation for a ZooKeeper Multi request. The operation succeeds only while the hold's node
// exists, which means that no other client can have acquired the lock. Use it to ensure that only the current
// holder writes a znode in the ensemble that stores the lock:
//
//	guard, err := zk.Guard(hold)
//	if err != nil { … }
//	_, err = conn.Multi(guard, &gozk.SetDataRequest{Path: path, Data: data, Version: version})
//
// If the first response, which belongs to the guard, has the error gozk.ErrNoNode, the hold was lost, released or
// broken, even if its context is not yet canceled. ZooKeeper runs the check when it applies the transaction, so it
// also rejects a write that was delayed in transit.
//
// Guard sends no requests and always returns the same check for a hold. Checking for existence is sufficient,
// because the node's name is never reused and the node is deleted with the hold's session. The check ignores the
// node's version, which changes when the holder publishes a value or changes the lock's mode.
//
// The Multi can use any connection and session on the ensemble that stores the lock. On another ensemble, the node
// does not exist. The connection's user must be able to read the lock's nodes, or the check fails with
// gozk.ErrNoAuth. To protect a resource outside the ensemble, use the hold's fencing token.
//
// After Guard is called, the hold keeps its node to itself: the node is neither handed off within the process nor
// retained (see [recipes.Mutex]).
//
// Guard returns [recipes.ErrInvalid] if hold is nil or does not belong to a ZooKeeper lock. It returns
// [recipes.ErrLost] if the hold has ended and its node was already handed off or retained. For a
// [recipes.MultiHold], call Guard on each of its Holds. For an election.Lead, call it on the Lead's Hold.
func Guard(hold *recipes.Hold) (*gozk.CheckVersionRequest, error) {
	if hold == nil {
		return nil, invalid("hold", "is nil")
	}
	entry, err := hold.Pin()
	if err != nil {
		return nil, err
	}
	own, ok := entry.Handle.(*ownNode)
	if !ok {
		return nil, invalid("hold", "does not belong to a ZooKeeper lock")
	}
	return &gozk.CheckVersionRequest{Path: own.path, Version: anyVersion}, nil
}
