package main

import (
	"context"
	"errors"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/lockctl/lockctl/bench/internal/report"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
)

// A zkBackend is a ZooKeeper ensemble.
type zkBackend struct {
	host   *testHost
	server *zkserver.Server
}

func startZK(_ context.Context, w *workspace, nodes int) (backend, error) {
	s := &zkBackend{host: &testHost{workspace: w, name: "zookeeper"}}
	if err := s.host.try(func() { s.server = zkserver.StartForBenchmark(s.host, nodes) }); err != nil {
		return nil, errors.Join(err, s.close())
	}
	return s, nil
}

func (s *zkBackend) addrs() []string { return s.server.Addrs() }

func (s *zkBackend) close() error { return s.host.close() }

// readCounter matches the metrics that count reads under one top-level node, with or without a watch.
var readCounter = regexp.MustCompile(`^zk_cnt_.+_read_per_namespace$`)

func (s *zkBackend) counts(context.Context) ([]report.Count, error) {
	commits, reads := report.Count{Name: "commits"}, report.Count{Name: "reads"}
	err := s.host.try(func() {
		commits.Value = float64(s.server.Zxid(s.host) & 0xffffffff)
		for i := range s.server.Addrs() {
			for key, value := range s.server.Mntr(s.host, i) {
				if !readCounter.MatchString(key) {
					continue
				}
				n, err := strconv.ParseFloat(value, 64)
				if err != nil {
					s.host.Fatal(err)
				}
				reads.Value += n
			}
		}
	})
	return []report.Count{commits, reads}, err
}

func (s *zkBackend) sum(_ context.Context, metrics ...string) (total float64, err error) {
	err = s.host.try(func() {
		for i := range s.server.Addrs() {
			for key, value := range s.server.Mntr(s.host, i) {
				if !slices.ContainsFunc(metrics, func(m string) bool { return strings.HasPrefix(key, m) }) {
					continue
				}
				n, err := strconv.ParseFloat(value, 64)
				if err != nil {
					s.host.Fatal(err)
				}
				total += n
			}
		}
	})
	return total, err
}

func (s *zkBackend) versions(ctx context.Context) ([]report.Fact, error) {
	var version string
	err := s.host.try(func() { version, _, _ = strings.Cut(s.server.Mntr(s.host, 0)["zk_version"], "-") })
	facts := []report.Fact{
		{Name: "ZooKeeper", Value: version},
		{Name: "go-zookeeper/zk", Value: moduleVersion("github.com/go-zookeeper/zk")},
	}
	return append(facts, peerVersions(ctx)...), err
}
