// Package k8s keeps locks and elections in the Leases of Kubernetes (coordination.k8s.io/v1), for
// programs that run in a cluster and have no other store.
//
//	client, err := k8s.Dial(ctx, "k8s://payments", nil)
//
// # Guarantees
//
//   - Each change is one write that the API server refuses if the Lease has changed since it was read.
//   - The fencing token is the resourceVersion of the write that took the lock. It grows also when the
//     Lease was deleted. Kubernetes promises that from 1.35 on; earlier versions on etcd behave alike.
//   - A waiter takes over when it has seen the Lease unchanged for the holder's TTL, by its own
//     monotonic clock. The clocks of machines need not agree.
//   - A lock excludes client-go's leader election on the Lease of its name, both ways.
//
// # Non-guarantees
//
//   - Waiters get the lock in any order.
//   - To delete a Lease breaks the lock. The holder learns of it at its next renewal.
//   - A client lists a dead holder until it has looked at it for a TTL.
//   - Tokens go back when the cluster's etcd is restored without raising its revision.
//
// # Costs
//
// Lock, a renewal and Unlock are one request each. Lock takes two more if a free Lease exists, and a
// Role without create or delete costs further ones. A waiter has a watch, and reads the Lease once in
// LeaseOptions.Poll. docs/reference/stores/kubernetes.md has the rights, and what is stored.
package k8s
