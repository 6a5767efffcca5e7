//go:build linux

// Package process implements a cluster with local processes, and a fault-injection proxy on every
// link. Each pair of servers has separate proxies for each direction and type of connection, and each
// client has a proxy for each server. Links can therefore be partitioned in one or both directions, delayed
// and reset without root privileges or a packet filter.
//
// Clients find their proxies by name, through a DNS server within the harness. A server gets a new address when its
// proxies move to other loopback addresses. The servers' addresses for each other never change.
//
// An etcd server advertises the same address to all of its peers. The proxy at that address identifies the
// source of a connection by finding the process that owns its other end.
//
// A ZooKeeper server reads its peers' addresses from its configuration file, so each server is given its own
// proxy addresses. The proxy rewrites the address that a server advertises to its peers.
//
// PostgreSQL, MariaDB and Redis run as one server, which flushes every write to disk before it replies. PostgreSQL
// can also have a [Standby].
package process
