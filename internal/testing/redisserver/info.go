package redisserver

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
)

// info returns a field of the INFO or CLUSTER INFO reply, or "" if the server does not respond.
func (s *Server) info(field string) string {
	c := redis.NewClient(&redis.Options{Addr: s.addr, MaxRetries: -1, ContextTimeoutEnabled: true})
	defer func() { _ = c.Close() }()
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	get := func() *redis.StringCmd { return c.Info(ctx) }
	if strings.HasPrefix(field, "cluster_") {
		get = func() *redis.StringCmd { return c.ClusterInfo(ctx) }
	}
	for line := range strings.Lines(get().Val()) {
		if value, ok := strings.CutPrefix(line, field+":"); ok {
			return strings.TrimSpace(value)
		}
	}
	return ""
}

// busPort returns the server's cluster bus port.
func (s *Server) busPort(t testing.TB) string {
	t.Helper()
	c := s.Client(t)
	nodes, err := c.ClusterNodes(context.Background()).Result()
	if err != nil {
		t.Fatal(err)
	}
	_, rest, _ := strings.Cut(nodes, "@") // id host:port@bus,…
	end := strings.IndexFunc(rest, func(r rune) bool { return r < '0' || r > '9' })
	return rest[:end]
}
