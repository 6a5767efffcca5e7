package main

import (
	"context"
	"errors"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/lockctl/lockctl/bench/internal/report"
	"github.com/lockctl/lockctl/internal/testing/testserver"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
)

// A zkBackend is a ZooKeeper ensemble.
type zkBackend struct {
	scope  *testserver.Scope
	server *zkserver.Server
}

func startZK(_ context.Context, w *workspace, nodes int) (backend, error) {
	scope := w.newScope()
	server, err := zkserver.StartIn(scope, nodes)
	if err != nil {
		return nil, errors.Join(err, scope.Close())
	}
	return &zkBackend{scope, server}, nil
}

func (s *zkBackend) addrs() []string { return s.server.Addrs() }

func (s *zkBackend) close() error { return s.scope.Close() }

// readCounter matches the metrics that count reads under one top-level node, with or without a watch.
var readCounter = regexp.MustCompile(`^zk_cnt_.+_read_per_namespace$`)

func (s *zkBackend) counts(context.Context) ([]report.Count, error) {
	zxid, err := s.server.LastZxid()
	if err != nil {
		return nil, err
	}
	reads, err := s.sumMatching(readCounter.MatchString)
	return []report.Count{{Name: "commits", Value: float64(zxid & 0xffffffff)}, {Name: "reads", Value: reads}}, err
}

func (s *zkBackend) sum(_ context.Context, metrics ...string) (float64, error) {
	return s.sumMatching(func(key string) bool {
		return slices.ContainsFunc(metrics, func(m string) bool { return strings.HasPrefix(key, m) })
	})
}

// sumMatching returns the total, across all servers, of the metrics whose names match.
func (s *zkBackend) sumMatching(match func(name string) bool) (total float64, err error) {
	for i := range s.server.Addrs() {
		metrics, err := s.server.Metrics(i)
		if err != nil {
			return 0, err
		}
		for name, value := range metrics {
			if !match(name) {
				continue
			}
			n, err := strconv.ParseFloat(value, 64)
			if err != nil {
				return 0, err
			}
			total += n
		}
	}
	return total, nil
}

func (s *zkBackend) versions(ctx context.Context) ([]report.Fact, error) {
	version, err := s.server.Version()
	facts := []report.Fact{
		{Name: "ZooKeeper", Value: version},
		{Name: "go-zookeeper/zk", Value: moduleVersion("github.com/go-zookeeper/zk")},
	}
	return append(facts, peerVersions(ctx)...), err
}
