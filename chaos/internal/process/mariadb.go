//go:build linux

package process

import (
	"context"
	"os/exec"
	"path/filepath"

	"github.com/lockctl/lockctl/chaos/internal/cluster"
	"github.com/lockctl/lockctl/internal/testing/mariaserver"
	"github.com/lockctl/lockctl/internal/testing/testserver"
)

const (
	// mariaLogSize keeps crash recovery short. Newer versions of MySQL do not have the option.
	mariaLogSize = "--loose-innodb-log-file-size=16M"
	// mariaInitFile has the statements that the server runs at each start.
	mariaInitFile = "init.sql"
)

type mariaStore struct {
	cluster *Cluster
	program mariaserver.Program
	home    *testserver.Home // belongs to the current user, because another account cannot enter the cluster's directory
}

func newMariaDB(c *Cluster) (store, error) {
	program, err := mariaserver.FindProgram()
	if err != nil {
		return nil, err
	}
	dir, err := filepath.Abs(c.servers[0].dir)
	if err != nil {
		return nil, err
	}
	home := &testserver.Home{Dir: dir}
	if err := home.WriteFile(mariaInitFile, "CREATE DATABASE IF NOT EXISTS "+cluster.MariaDatabase+";\n"); err != nil {
		return nil, err
	}
	return &mariaStore{c, program, home}, program.Initialize(home, mariaLogSize)
}

func (m *mariaStore) command(i int) *exec.Cmd {
	durability := []string{"--innodb-flush-log-at-trx-commit=1"}
	if m.cluster.options.Volatile {
		durability = []string{"--innodb-flush-log-at-trx-commit=0", "--innodb-flush-log-at-timeout=10"}
	}
	return m.program.Command(m.home, int(m.cluster.servers[i].port), append(durability,
		mariaLogSize, "--init-file="+m.home.Path(mariaInitFile),
		"--socket=mysql.sock",   // in the data directory, whose absolute path may be too long
		"--max-connections=300", // a partition keeps abandoned connections open
	)...)
}

func (m *mariaStore) expire(ctx context.Context, session string) error {
	return m.cluster.admin.Expire(ctx, session)
}

func (m *mariaStore) purge(context.Context, int, int64) error { return nil } // the redo log has a fixed size
