//go:build linux

package process

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"

	"github.com/lockctl/lockctl/chaos/internal/cluster"
	"github.com/lockctl/lockctl/internal/testing/pgserver"
)

// FindPostgres returns the path of the PostgreSQL server that a cluster runs, or an error if it is not installed. It
// prefers the newest of Debian's installations.
func FindPostgres() (string, error) {
	debian, _ := filepath.Glob("/usr/lib/postgresql/*/bin/postgres") // the pattern is valid
	newest := slices.MaxFunc(append(debian, "postgres"), func(a, b string) int {
		return cmp.Or(cmp.Compare(len(a), len(b)), cmp.Compare(a, b))
	})
	program, err := exec.LookPath(cmp.Or(os.Getenv(pgserver.ProgramEnv), newest))
	if err != nil {
		return "", fmt.Errorf("cannot find PostgreSQL; run make setup, or set %s: %w", pgserver.ProgramEnv, err)
	}
	return program, nil
}

type postgresStore struct {
	cluster *Cluster
	program string
	port    int
	// PostgreSQL refuses to run as root, and another account cannot enter the cluster's directory.
	account *syscall.Credential // nil for the current user
	data    string              // a temporary directory
}

// newPostgres returns a store even if it fails, so that Close removes the data directory.
func newPostgres(c *Cluster) (_ *postgresStore, err error) {
	p := &postgresStore{cluster: c, port: int(c.servers[0].port)}
	if p.program, err = FindPostgres(); err != nil {
		return p, err
	}
	if err := p.createDataDir(); err != nil {
		return p, err
	}
	return p, p.runTool("initdb", "-U", cluster.PostgresUser, "-A", "trust", "-E", "UTF8", "--locale=C", "--no-sync")
}

// createDataDir sets p.data to a new, empty directory.
func (p *postgresStore) createDataDir() (err error) {
	if p.data, err = os.MkdirTemp("", "chaos-postgres"); err != nil || os.Getuid() != 0 {
		return err
	}
	if err := p.dropPrivileges(); err != nil {
		return fmt.Errorf("use an unprivileged account for PostgreSQL: %w", err)
	}
	return nil
}

// runTool runs one of PostgreSQL's utilities on the data directory, and waits for it to exit.
func (p *postgresStore) runTool(name string, args ...string) error {
	if out, err := p.run(filepath.Join(filepath.Dir(p.program), name), args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", name, err, out)
	}
	return nil
}

// dropPrivileges sets p.account, and gives it the data directory.
func (p *postgresStore) dropPrivileges() error {
	account, err := user.Lookup("nobody")
	if err != nil {
		return err
	}
	uid, uidErr := strconv.Atoi(account.Uid)
	gid, gidErr := strconv.Atoi(account.Gid)
	if err := errors.Join(uidErr, gidErr); err != nil {
		return err
	}
	p.account = &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}
	return os.Chown(p.data, uid, gid)
}

// run returns a command that runs one of PostgreSQL's programs on the data directory.
func (p *postgresStore) run(program string, args ...string) *exec.Cmd {
	cmd := exec.Command(program, append([]string{"-D", p.data}, args...)...)
	cmd.Dir, cmd.SysProcAttr = p.data, &syscall.SysProcAttr{Credential: p.account}
	return cmd
}

func (p *postgresStore) command(int) *exec.Cmd {
	args := []string{
		"-p", strconv.Itoa(p.port), "-c", "listen_addresses=127.0.0.1", "-c", "unix_socket_directories=",
		"-c", "max_connections=300", // a partition keeps abandoned connections open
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
	return p.run(p.program, args...)
}

func (p *postgresStore) expire(ctx context.Context, session string) error {
	return p.cluster.admin.Expire(ctx, session)
}

func (p *postgresStore) purge(context.Context, int, int64) error { return nil } // checkpoints recycle the log

// shutdownSignal selects the fast shutdown mode. After SIGTERM, the server would wait for its clients to disconnect.
func (p *postgresStore) shutdownSignal() syscall.Signal { return syscall.SIGINT }

// remove uses the immediate shutdown mode, because SIGKILL would leak the server's shared memory.
func (p *postgresStore) remove() error {
	return errors.Join(p.cluster.servers[0].current().Stop(syscall.SIGQUIT), os.RemoveAll(p.data))
}
