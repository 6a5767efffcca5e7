package mysql_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/mariaserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb/mysql"
)

// TestURLParameters checks that every documented driver parameter, and some server variables, either work or are
// rejected with an error that names them. The server defaults to GBK, in which a quote can be part of a multibyte
// character.
func TestURLParameters(t *testing.T) {
	t.Parallel()
	server := mariaserver.Start(t, "--character-set-server=gbk", "--collation-server=gbk_chinese_ci", "--loose-skip-character-set-client-handshake", "--autocommit=0")
	database := "mysql://root@" + server.Addr() + "/" + server.Database(t)
	isolation := "transaction_isolation"
	if mariaserver.IsMariaDB(t) {
		isolation = "tx_isolation"
	}
	dialAndLock := func(t *testing.T, dbURL string) error {
		c, err := mysql.DialLeases(testwait.Context(t), dbURL, nil)
		if err != nil {
			return err
		}
		defer func() { require.NoError(t, c.Close()) }()
		name := "¿' OR ''='" + t.Name()
		h := locktest.Lock(t, newMutex(t, c, name).TryLock)
		_, err = newMutex(t, dial(t, database), name).TryLock(testwait.Context(t))
		require.ErrorIs(t, err, recipes.ErrHeld)
		return h.Unlock(testwait.Context(t))
	}
	for _, p := range []string{
		"", "allowAllFiles=true", "allowCleartextPasswords=true", "allowFallbackToPlaintext=true", "allowNativePasswords=true", "allowOldPasswords=true",
		"checkConnLiveness=false", "clientFoundRows=true", "charset=utf8mb4", "charset=none,utf8mb4,utf8", "charset=ujis", "charset=latin1", "collation=utf8mb4_bin",
		"collation=utf8mb4_bin&charset=utf8mb4", "columnsWithAlias=true", "compress=true", "interpolateParams=false", "loc=Asia/Tokyo", "multiStatements=true", "parseTime=true",
		"timeTruncate=1s", "readTimeout=30s", "rejectReadOnly=true", "timeout=30s", "tls=false", "tls=preferred", "writeTimeout=30s", "maxAllowedPacket=1000000",
		"connectionAttributes=program_name:a b,c:d", "sql_mode='ANSI,TRADITIONAL'", "sql_mode=ANSI", "time_zone='%2B05:00'", "autocommit=0", isolation + "='SERIALIZABLE'",
		"sql_safe_updates=1", "user=root", "ttl=20s", "poll=2s", "serverVersion=8.0",
		"time_zone=%2B05:00", "time_zone=+05:00", "time_zone=-8:00", "time_zone=SYSTEM", "sql_mode=TRADITIONAL,NO_ZERO_DATE",
	} {
		t.Run(p, func(t *testing.T) {
			t.Parallel()
			require.NoError(t, dialAndLock(t, database+"?"+strings.ReplaceAll(p, " ", "%20")))
		})
	}
	for _, p := range []string{
		"strict=true", "charset=gbk", "charset=utf8mb4,sjis", "collation=gbk_chinese_ci", "character_set_client=gbk", "serverPubKey=x",
		"tls=x", "loc=x", "parseTime=x", "timeout=x", "unknown=1", "sql_mode=UNKNOWN", "hostname='x'", "ttl=x", "poll=-1s", "table=a-b",
		"sql_select_limit=0", "tls=true&tls=false",
	} {
		t.Run(p, func(t *testing.T) {
			t.Parallel()
			err := dialAndLock(t, database+"?"+p)
			require.ErrorIs(t, err, recipes.ErrInvalid)
			name, _, _ := strings.Cut(p, "=")
			require.Contains(t, strings.ToLower(err.Error()), strings.ToLower(name))
		})
	}
}
