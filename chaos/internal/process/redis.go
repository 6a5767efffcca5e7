//go:build linux

package process

import (
	"context"
	"os/exec"

	"github.com/lockctl/lockctl/internal/testing/redisserver"
)

type redisStore struct {
	cluster *Cluster
	program redisserver.Program
}

func newRedis(c *Cluster) (store, error) {
	program, err := redisserver.FindProgram()
	return &redisStore{c, program}, err
}

func (r *redisStore) command(i int) *exec.Cmd {
	s, appendOnly := r.cluster.servers[i], "yes"
	if r.cluster.options.Volatile {
		appendOnly = "no"
	}
	return r.program.Command(s.dir, int(s.port), "--appendonly", appendOnly, "--appendfsync", "always",
		"--auto-aof-rewrite-min-size", "4mb") // keeps restarts short, and lets faults interrupt rewrites
}

func (r *redisStore) expire(ctx context.Context, session string) error {
	return r.cluster.admin.Expire(ctx, session)
}

func (r *redisStore) purge(context.Context, int, int64) error { return nil } // Redis rewrites its log automatically
