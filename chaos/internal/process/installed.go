//go:build linux

package process

import (
	"fmt"

	"github.com/lockctl/lockctl/chaos/internal/cluster"
	"github.com/lockctl/lockctl/internal/testing/mariaserver"
	"github.com/lockctl/lockctl/internal/testing/pgserver"
	"github.com/lockctl/lockctl/internal/testing/redisserver"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
)

// CheckInstalled returns an error if it cannot find the server that a cluster of the engine runs.
func CheckInstalled(engine string) error {
	var name, variable string
	var err error
	switch engine {
	case cluster.ZooKeeper:
		_, err = zkserver.FindClassPath()
		return err
	case cluster.Postgres, cluster.PostgresStandby:
		name, variable = "PostgreSQL", pgserver.ProgramEnv
		_, err = pgserver.FindProgram()
	case cluster.MariaDB:
		name, variable = "MariaDB", mariaserver.ProgramEnv
		_, err = mariaserver.FindProgram()
	case cluster.Redis:
		name, variable = "Redis", redisserver.ProgramEnv
		_, err = redisserver.FindProgram()
	}
	if err != nil {
		return fmt.Errorf("cannot find %s; run make setup, or set %s: %w", name, variable, err)
	}
	return nil
}
