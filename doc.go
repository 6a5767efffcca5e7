// Package lockctl is the root of a toolkit for distributed locks, leader election, scheduled jobs, work
// queues and rate limits. [Dial] returns a client. Package [github.com/lockctl/lockctl/recipes] has an overview of
// what to do with it, including the ten names that most programs need.
//
// # Connecting
//
// Import the drivers of the stores that your program supports, and pass a URL to [Dial]:
//
//	import _ "github.com/lockctl/lockctl/redis"
//
//	client, err := lockctl.Dial(ctx, "redis://127.0.0.1:6379", nil)
//
// To use an existing connection, a driver's own options, or a store that has only leases, call the driver directly:
//
//   - etcd, zk, sqldb/postgres, sqldb/mysql, sqldb/sqlite, redis: Dial and Open return a client for every recipe
//   - k8s, dynamodb: Dial and Open return a client for mutexes and elections only
//   - recipes/memory: an in-process store that supports every recipe, for unit tests
//
// # Packages
//
// These packages build on the client:
//
//   - recipes: locks, semaphores, work queues, groups, partitions, barriers and shared values
//   - election: leader election with automatic failover
//   - job: scheduled jobs that run in one process per tick
//   - ratelimit: rate limits shared by all processes, with middleware for net/http, Echo and gRPC
//   - console: an HTTP handler that serves a live web console for all of the above
//
// The lockctl command (cmd/lockctl) offers the same features to shell scripts, cron jobs and CI pipelines.
// The docs directory contains guides and reference pages.
//
// # Guarantees
//
// As long as the holder's process is running, its context is canceled before the store can grant the lock to
// another owner.
//
// # Non-guarantees
//
// A paused process cannot notice that it has lost a lock, and may keep working when it resumes. Each hold
// therefore carries a fencing token, a number that increases from one holder to the next. The protected
// resource can use the token to reject late writes.
//
// # Failure handling
//
// A holder that cannot renew its session or lease in time loses the lock, and its context is canceled. The
// lock of a crashed process is released when its TTL expires. Errors match the sentinel errors of package
// recipes, which documents the failure modes in detail.
package lockctl
