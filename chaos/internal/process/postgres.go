//go:build linux

package process

import (
	"context"
	"os/exec"
	"syscall"

	"github.com/lockctl/lockctl/internal/testing/pgserver"
)

type postgresStore struct {
	cluster *Cluster
	data    *pgserver.DataDir
	port    int
}

func newPostgres(c *Cluster) (*postgresStore, error) {
	data, err := pgserver.NewDataDir(&c.scope)
	if err != nil {
		return nil, err
	}
	return &postgresStore{cluster: c, data: data, port: int(c.servers[0].port)}, data.Initialize()
}

func (p *postgresStore) command(int) *exec.Cmd {
	args := []string{
		"-c", "unix_socket_directories=",
		"-c", "dynamic_shared_memory_type=mmap", // a crash leaves nothing in /dev/shm
		"-c", "checkpoint_timeout=30s", // keeps crash recovery short
		"-c", "fsync=on",
	}
	if standby := p.cluster.Standby; standby != nil {
		args = append(args, standby.settings()...)
	}
	switch {
	case !p.cluster.options.Volatile:
		args = append(args, "-c", "synchronous_commit=on")
	case p.cluster.Standby != nil:
		args = append(args, "-c", "synchronous_commit=local")
	default:
		args = append(args, "-c", "synchronous_commit=off", "-c", "wal_writer_delay=10s")
	}
	return p.data.Command(p.port, args...)
}

func (p *postgresStore) expire(ctx context.Context, session string) error {
	return p.cluster.admin.Expire(ctx, session)
}

func (p *postgresStore) purge(context.Context, int, int64) error { return nil } // checkpoints recycle the log

// shutdownSignal selects the fast shutdown mode. After SIGTERM, the server would wait for its clients to disconnect.
func (p *postgresStore) shutdownSignal() syscall.Signal { return syscall.SIGINT }

// finalSignal selects the immediate shutdown mode, because SIGKILL would leak the server's shared memory.
func (p *postgresStore) finalSignal() syscall.Signal { return syscall.SIGQUIT }
