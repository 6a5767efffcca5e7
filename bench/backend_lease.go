package main

import (
	"context"
	"errors"
	"path/filepath"

	"github.com/lockctl/lockctl/bench/internal/report"
	"github.com/lockctl/lockctl/internal/testing/dynaserver"
	"github.com/lockctl/lockctl/internal/testing/kubeserver"
	"github.com/lockctl/lockctl/internal/testing/mariaserver"
	"github.com/lockctl/lockctl/internal/testing/pgserver"
	"github.com/lockctl/lockctl/internal/testing/redisserver"
	"github.com/lockctl/lockctl/internal/testing/testserver"
)

// A leaseBackend is the set of servers for a lease store. The servers use their default durability settings.
type leaseBackend struct {
	scope     *testserver.Scope
	endpoints []string
	file      string // SQLite's database file, or the Kubernetes CA certificate
	version   report.Fact
}

func (s *leaseBackend) addrs() []string                                { return s.endpoints }
func (s *leaseBackend) close() error                                   { return s.scope.Close() }
func (s *leaseBackend) counts(context.Context) ([]report.Count, error) { return nil, nil }
func (s *leaseBackend) sum(context.Context, ...string) (float64, error) {
	return 0, errors.New("the benchmark collects no metrics from lease stores")
}
func (s *leaseBackend) versions(context.Context) ([]report.Fact, error) {
	return []report.Fact{s.version}, nil
}

// A leaseServers function starts the servers of one lease store in s.scope, and fills in the rest of s.
type leaseServers func(s *leaseBackend) error

// start has the signature of a group's start function. A lease store has only one size.
func (f leaseServers) start(_ context.Context, w *workspace, _ int) (backend, error) {
	s := &leaseBackend{scope: w.newScope()}
	if err := f(s); err != nil {
		return nil, errors.Join(err, s.close())
	}
	return s, nil
}

func startPostgres(s *leaseBackend) error {
	server, err := pgserver.StartIn(s.scope)
	if err != nil {
		return err
	}
	s.endpoints, s.version = []string{server.Addr()}, programVersion("PostgreSQL", server.Program(), "--version")
	_, err = server.CreateDatabase()
	return err
}

func startMaria(s *leaseBackend) error {
	server, err := mariaserver.StartIn(s.scope)
	if err != nil {
		return err
	}
	s.endpoints, s.version = []string{server.Addr()}, programVersion("MariaDB", server.Program(), "--version")
	database, err := server.CreateDatabase()
	if err != nil {
		return err
	}
	return server.CreateUser("app", database) // an administrator's writes cost another round trip
}

func startSQLite(s *leaseBackend) error {
	dir, err := s.scope.Mkdir("sqlite")
	if err != nil {
		return err
	}
	s.file = filepath.Join(dir, "locks.db")
	s.version = report.Fact{Name: "SQLite", Value: "modernc.org/sqlite " + moduleVersion("modernc.org/sqlite")}
	return nil
}

// startRedis adds a server that flushes once per second, which is the default for an append-only file.
func startRedis(s *leaseBackend) error {
	server, err := redisserver.StartIn(s.scope, "--appendonly", "yes", "--appendfsync", "everysec")
	if err != nil {
		return err
	}
	s.endpoints, s.version = append(s.endpoints, server.Addr()), programVersion("Redis", server.Program(), "--version")
	return nil
}

func startRedlock(s *leaseBackend) error {
	for range redlockNodes {
		if err := startRedis(s); err != nil {
			return err
		}
	}
	s.version = report.Fact{Name: "redsync", Value: moduleVersion("github.com/go-redsync/redsync/v4")}
	return nil
}

func startDynalite(s *leaseBackend) error {
	server, err := dynaserver.StartIn(s.scope)
	if err != nil {
		return err
	}
	s.endpoints, s.version = []string{server.Addr()}, report.Fact{Name: "dynalite", Value: "a DynamoDB emulator on Node.js and LevelDB"}
	return nil
}

func startKubernetes(s *leaseBackend) error {
	server, err := kubeserver.StartIn(s.scope)
	if err != nil {
		return err
	}
	version, err := server.Version()
	s.endpoints, s.file, s.version = []string{server.Addr}, server.CA, report.Fact{Name: "Kubernetes", Value: version}
	return err
}
