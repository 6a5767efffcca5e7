//go:build linux

// Package cluster defines the environment of a chaos run: the servers of one store, their clients, and a console.
// Package process implements it with local processes, and package compose with containers. An [Admin] inspects the
// servers of either.
package cluster

import (
	"io"
	"syscall"
)

// EnsembleSize is the number of servers in an etcd or ZooKeeper cluster.
const EnsembleSize = 3

// The supported stores.
const (
	Etcd      = "etcd"
	ZooKeeper = "zookeeper"
	Postgres  = "postgres"
	MariaDB   = "mariadb"
	Redis     = "redis"

	// PostgresStandby is PostgreSQL with a synchronous standby. Only the current primary counts as a server.
	PostgresStandby = "postgres-standby"
)

// IsDatabase reports whether a store runs as one durable server, whose locks are shared with lease clients. The other
// stores run as ensembles.
func IsDatabase(engine string) bool {
	return engine == Postgres || engine == PostgresStandby || engine == MariaDB || engine == Redis
}

// Size returns the number of servers in a store's cluster.
func Size(engine string) int {
	if IsDatabase(engine) {
		return 1
	}
	return EnsembleSize
}

// Subcommands of the chaos program that a [Cluster] may run.
const (
	CLICommand  = "chaos-lockctl" // runs lockctl with the remaining arguments
	IdleCommand = "chaos-idle"    // runs until it receives a signal
)

// A Cluster runs servers, and clients that find them by name. A server's name does not resolve while the server
// is stopped or disconnected. Implementations are safe for concurrent use.
type Cluster interface {
	// Admin returns the harness's own connection to the servers.
	Admin() *Admin
	// Size returns the number of servers.
	Size() int
	// Server returns server i, counted from 0.
	Server(i int) Server
	// URL returns the backend URL for client i.
	URL(i int) string
	// Program returns the path of the chaos program, as clients see it.
	Program() string
	// StartClient runs the chaos program with the given arguments as client i.
	StartClient(i int, args ...string) (Client, error)
	// StartConsole returns the base URL of a console that shows the cluster. The console may not be ready yet.
	StartConsole() (string, error)
	// Close releases the cluster's resources. The caller must stop its clients first.
	Close() error
}

// A Node is a server or a client. Resume and Reconnect do nothing if there is nothing to undo.
type Node interface {
	// Stop sends sig and waits for the node to exit. Use SIGKILL for a crash and SIGTERM for a clean shutdown.
	Stop(sig syscall.Signal) error
	// Pause suspends the node. Its connections stay open.
	Pause() error
	Resume() error
	// Disconnect cuts the node off from all others. Its peers notice only that it is silent.
	Disconnect() error
	Reconnect() error
}

// A Server is a member of a cluster. It keeps its data when it is stopped.
type Server interface {
	Node
	// Start starts the server unless it is running. It does not wait until the server is ready.
	Start() error
	// Recreate shuts the server down and starts it at a new address, under the same name. The old address refuses
	// connections.
	Recreate() error
	// Addr returns the address at which the harness reaches the server. It never changes.
	Addr() string
}

// A Client is one execution of the chaos program. Writes go to its standard input.
type Client interface {
	Node
	io.Writer
	// Wait waits for the program to exit, and returns an error unless its exit code was 0.
	Wait() error
}
