package lockctl

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/lockctl/lockctl/internal/connect/registry"
)

func TestMissingDriverNamesTheImport(t *testing.T) {
	t.Parallel()
	for url, pkg := range map[string]string{
		"etcd://h": "etcd", "zk://h": "zk", "sqlite:locks.db": "sqldb/sqlite",
		"postgres://h": "sqldb/postgres", "jdbc:postgresql://h": "sqldb/postgres", "postgresql+psycopg://h": "sqldb/postgres",
		"mysql://h": "sqldb/mysql", "jdbc:mariadb://h": "sqldb/mysql",
		"redis://h": "redis", "valkeys://h": "redis", "unix:///redis.sock": "redis",
	} {
		_, problem := findDriver(url, func(string) registry.DialFunc { return nil })
		assert.Contains(t, problem, `import _ "github.com/lockctl/lockctl/`+pkg+`"`, url)
		assert.NotNil(t, registry.Lookup(pkg), pkg) // dial_test.go imports every driver
	}
}
