// Package lockctl has no code: it is the top of a module for programs on many machines that
// take turns, agree on a leader, or share one budget. The packages below it do that, on etcd
// or ZooKeeper, and for locks and elections also on Kubernetes, databases, Redis and DynamoDB.
//
// To connect, import the package of the store:
//
//   - etcd, zk: all recipes
//   - k8s, sqldb/postgres, sqldb/mysql, sqldb/sqlite, redis, dynamodb: locks and elections
//   - recipes/memory: all recipes in one process, for unit tests
//
// Its Dial and Open give a client, from which the rest is made:
//
//   - recipes: locks, semaphores, queues, groups, partitions, barriers, shared values
//   - election: one leader, and a successor when it dies
//   - job: scheduled work that one process runs at each tick
//   - ratelimit: one rate limit for all processes; middleware for HTTP, echo and gRPC
//   - console: the live web page that shows all of it, as a handler
//
// The context of a lock's holder ends before the store gives the lock to another, as long as the
// process runs. A process that was paused can't notice, so each hold has a fencing token, by
// which a resource refuses late writes.
//
// The command lockctl does the same for shells, cron and CI: see cmd/lockctl, and the pages in docs.
package lockctl
