// Package k8s provides distributed locks and leader election on Kubernetes Lease objects (coordination.k8s.io/v1).
// It is intended for programs that run in a cluster and have no other store.
//
//	client, err := k8s.Dial(ctx, "k8s://payments", nil)
//
// # Guarantees
//
//   - Every change is a single write, which the API server rejects if the Lease has changed since it was read.
//   - The fencing token is the resourceVersion of the write that acquired the lock. It keeps increasing even if
//     the Lease is deleted. Kubernetes guarantees this from version 1.35, and earlier versions backed by etcd
//     behave the same way.
//   - A waiter takes over once it has seen the Lease unchanged for the holder's TTL, measured on its own
//     monotonic clock. Clocks don't need to be synchronized.
//   - A lock and client-go's leader election exclude each other when they use the same Lease.
//
// # Limitations
//
//   - Waiters are not served in FIFO order.
//   - Deleting a Lease breaks the lock. The holder finds out at its next renewal.
//   - A client lists a dead holder's lock as held until it has observed the Lease unchanged for a full TTL.
//   - Fencing tokens go backward if the cluster's etcd is restored without bumping its revision.
//
// # Throttling and authentication outages
//
// The client honors Retry-After, except that a holder shortens the pause as its deadline approaches. Once the API server
// has accepted the credentials, a 401 counts as an outage rather than a denial for up to five minutes.
//
// # Costs
//
// Acquiring, renewing and releasing each take one request. Acquiring takes two more if a free Lease already exists,
// and a Role without the create or delete verb causes additional requests. A waiter keeps a watch open and reads
// the Lease once per LeaseOptions.Poll.
//
// See docs/reference/stores/kubernetes.md for the contents of a Lease, and docs/reference/permissions.md for the RBAC verbs.
package k8s
