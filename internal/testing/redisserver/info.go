package redisserver

import (
	"context"
	"strings"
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

// version returns the product's name and version. Valkey also reports a Redis version, for compatibility.
func (s *Server) version() (string, error) {
	if version := s.info("valkey_version"); version != "" {
		return "Valkey " + version, nil
	}
	if version := s.info("redis_version"); version != "" {
		return "Redis " + version, nil
	}
	return "", nil // the server requires a password
}
