//go:build linux

package process

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
)

// FindMariaDB returns the path of the MariaDB server that a cluster runs, or an error if it is not installed.
func FindMariaDB() (string, error) {
	program, err := exec.LookPath("mariadbd")
	if err != nil {
		program, err = exec.LookPath("/usr/sbin/mariadbd")
	}
	if err != nil {
		return "", fmt.Errorf("cannot find MariaDB; run make setup, or add mariadbd to PATH: %w", err)
	}
	return program, nil
}

type mariaStore struct {
	cluster *Cluster
	program string
	args    []string // the leading arguments of every command
}

func newMariaDB(c *Cluster) (store, error) {
	program, err := FindMariaDB()
	if err != nil {
		return nil, err
	}
	dir, err := filepath.Abs(c.servers[0].dir)
	if err != nil {
		return nil, err
	}
	args := []string{
		"--no-defaults", "--datadir=" + filepath.Join(dir, "data"), "--tmpdir=" + dir, "--skip-name-resolve",
		"--innodb-log-file-size=16M", // keeps crash recovery short
	}
	out, err := exec.Command("mariadb-install-db", append(args, "--auth-root-authentication-method=normal")...).CombinedOutput()
	if err != nil {
		return nil, fmt.Errorf("mariadb-install-db: %w: %s", err, out)
	}
	if os.Getuid() == 0 {
		args = append(args, "--user=root") // another account cannot enter the cluster's directory
	}
	return &mariaStore{c, program, args}, nil
}

func (m *mariaStore) command(i int) *exec.Cmd {
	durability := []string{"--innodb-flush-log-at-trx-commit=1"}
	if m.cluster.options.Volatile {
		durability = []string{"--innodb-flush-log-at-trx-commit=0", "--innodb-flush-log-at-timeout=10"}
	}
	return exec.Command(m.program, slices.Concat(m.args, durability, []string{
		"--bind-address=127.0.0.1", "--port=" + strconv.Itoa(int(m.cluster.servers[i].port)),
		"--socket=mysql.sock",   // in the data directory, whose absolute path may be too long
		"--max-connections=300", // a partition keeps abandoned connections open
	})...)
}

func (m *mariaStore) expire(ctx context.Context, session string) error {
	return m.cluster.admin.Expire(ctx, session)
}

func (m *mariaStore) purge(context.Context, int, int64) error { return nil } // the redo log has a fixed size
