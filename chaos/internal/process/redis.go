//go:build linux

package process

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"strconv"

	"github.com/lockctl/lockctl/internal/testing/redisserver"
)

// FindRedis returns the path of the Redis server that a cluster runs, or an error if it is not installed.
func FindRedis() (string, error) {
	program, err := exec.LookPath(cmp.Or(os.Getenv(redisserver.ProgramEnv), "redis-server"))
	if err != nil {
		return "", fmt.Errorf("cannot find Redis; run make setup, or set %s: %w", redisserver.ProgramEnv, err)
	}
	return program, nil
}

type redisStore struct {
	cluster *Cluster
	program string
}

func newRedis(c *Cluster) (store, error) {
	program, err := FindRedis()
	return &redisStore{c, program}, err
}

func (r *redisStore) command(i int) *exec.Cmd {
	s, appendOnly := r.cluster.servers[i], "yes"
	if r.cluster.options.Volatile {
		appendOnly = "no"
	}
	return exec.Command(r.program, "--port", strconv.Itoa(int(s.port)), "--bind", "127.0.0.1", "--dir", s.dir, "--save", "",
		"--appendonly", appendOnly, "--appendfsync", "always",
		"--auto-aof-rewrite-min-size", "4mb") // keeps restarts short, and lets faults interrupt rewrites
}

func (r *redisStore) expire(ctx context.Context, session string) error {
	return r.cluster.admin.Expire(ctx, session)
}

func (r *redisStore) purge(context.Context, int, int64) error { return nil } // Redis rewrites its log automatically
