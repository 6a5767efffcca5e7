package etcd

import (
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/recipes"
)

// Guard returns a transaction condition that is true only while the hold's entry is still in its queue, which
// means that no other client can have acquired the lock. Use it to ensure that only the current holder writes a
// key in the cluster that stores the lock:
//
//	guard, err := etcd.Guard(hold)
//	if err != nil { … }
//	resp, err := client.Txn(ctx).If(guard).Then(clientv3.OpPut(key, value)).Commit()
//
// If resp.Succeeded is false, the hold was lost, released or broken, even if its context is not yet canceled.
// etcd evaluates the condition when it applies the transaction, so it also rejects a write that was delayed in
// transit.
//
// Guard sends no requests and always returns the same condition for a hold. The condition is one comparison, of
// the create revision of the entry's key, which is never reused. Publishing a value or changing the lock's mode
// does not affect it.
//
// The transaction must run on the cluster that stores the lock, as a user who can read the lock's keys. On another
// cluster, or through a client wrapped by package namespace, the condition is always false. To protect a resource
// outside the cluster, use the hold's fencing token.
//
// After Guard is called, the hold keeps its entry to itself: the entry is neither handed off within the process nor
// retained (see [recipes.Mutex]).
//
// Guard returns [recipes.ErrInvalid] if hold is nil or does not belong to an etcd lock. It returns
// [recipes.ErrLost] if the hold has ended and its entry was already handed off or retained. For a
// [recipes.MultiHold], call Guard on each of its Holds. For an election.Lead, call it on the Lead's Hold.
func Guard(hold *recipes.Hold) (clientv3.Cmp, error) {
	if hold == nil {
		return clientv3.Cmp{}, &recipes.InvalidError{Field: "hold", Problem: "is nil"}
	}
	entry, err := hold.Pin()
	if err != nil {
		return clientv3.Cmp{}, err
	}
	h, ok := entry.Handle.(*handle)
	if !ok {
		return clientv3.Cmp{}, &recipes.InvalidError{Field: "hold", Problem: "does not belong to an etcd lock"}
	}
	return clientv3.Compare(clientv3.CreateRevision(h.key), "=", h.created), nil
}
