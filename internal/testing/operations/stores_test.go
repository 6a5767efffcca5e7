package operations_test

import (
	"database/sql"
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/mariaserver"
	"github.com/lockctl/lockctl/internal/testing/pgserver"
	"github.com/lockctl/lockctl/internal/testing/redisserver"
	"github.com/lockctl/lockctl/internal/testing/testserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
)

func openDB(t *testing.T, driver, source string) *sql.DB {
	db, err := sql.Open(driver, source)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	return db
}

// smallDisk mounts a file system on dir, and returns a function that fills it.
func smallDisk(t *testing.T, dir string) (fill func() (free func())) {
	owner := strings.TrimSpace(command(t, "", "stat", "-c", "%u", dir))
	if out, err := exec.Command("mount", "-t", "tmpfs", "-o", "size=32m,mode=700,uid="+owner, "tmpfs", dir).CombinedOutput(); err != nil {
		tier.Unavailable(t, "cannot mount a small file system: "+string(out))
	}
	t.Cleanup(func() { command(t, "", "umount", "--lazy", dir) })
	return func() func() {
		ballast := filepath.Join(dir, "ballast")
		require.ErrorIs(t, os.WriteFile(ballast, make([]byte, 32<<20), 0o600), syscall.ENOSPC)
		return func() { require.NoError(t, os.Remove(ballast)) }
	}
}

func splitBefore(t *testing.T, text, separator string) (before, rest string) {
	before, _, found := strings.Cut(text, separator)
	require.True(t, found, separator)
	return before, text[len(before):]
}

// needsOwnServer reports whether a scenario affects more than its database.
func needsOwnServer(t *testing.T) bool {
	return slices.Contains([]string{"Failover", "BrokenWaiter", "FullStore"}, path.Base(t.Name()))
}

func startPostgreSQL(t *testing.T) func(*testing.T) database {
	shared := pgserver.Start(t)
	return func(t *testing.T) database {
		if needsOwnServer(t) {
			return postgreSQL(t, pgserver.Start(t))
		}
		return postgreSQL(t, shared)
	}
}

func postgreSQL(t *testing.T, server *pgserver.Server) database {
	d := database{url: server.Database(t), addr: server.Addr(), connections: "SELECT count(*) FROM pg_stat_activity WHERE usename = 'busy'"}
	d.admin = openDB(t, "pgx", d.url)
	tool := func(name string) string { return filepath.Join(filepath.Dir(server.Program()), name) }
	d.shell = func(script string) { command(t, script, tool("psql"), "-Xq", "-v", "ON_ERROR_STOP=1", d.url) }
	d.dump = func() func() {
		dump := command(t, "", tool("pg_dump"), "-Fc", d.url)
		return func() {
			testwait.Eventually(t, "a restore without a deadlock", func() bool {
				cmd := exec.Command(tool("pg_restore"), "--clean", "--single-transaction", "-d", d.url)
				cmd.Stdin = strings.NewReader(dump)
				return cmd.Run() == nil
			})
		}
	}
	d.dumpScript = func() (string, string) {
		script := command(t, "", tool("pg_dump"), "--clean", d.url)
		return splitBefore(t, regexp.MustCompile(`(?m)^\\(un)?restrict .*`).ReplaceAllString(script, ""), "\nCOPY ")
	}
	d.dumpTables = func() string {
		target := postgreSQL(t, server)
		target.shell(command(t, "", tool("pg_dump"), "-t", "distributed_locks*", "-T", "*_staged", d.url))
		return target.url
	}
	d.replica = func() (string, func()) {
		replica := server.StartReplica(t)
		db := openDB(t, "pgx", strings.Replace(d.url, d.addr, replica.Addr(), 1))
		return replica.Addr(), func() {
			caughtUp := "SELECT pg_last_wal_replay_lsn() >= '" + query[string](t, d.admin, "SELECT pg_current_wal_insert_lsn()::text") + "'"
			testwait.Eventually(t, "the standby to catch up", func() bool { return query[bool](t, db, caughtUp) })
			require.True(t, query[bool](t, db, "SELECT pg_promote()"))
		}
	}
	d.limit = func() func() func() {
		dir := testserver.NewHome(t, "postgres").Dir
		fill := smallDisk(t, dir)
		d.exec(t, "CREATE TABLESPACE small LOCATION '"+dir+"'", "ALTER ROLE postgres SET default_tablespace = small")
		return fill
	}
	d.role = func(name string, everyRecipe bool) string {
		d.exec(t, "CREATE ROLE "+name+" LOGIN", "GRANT SELECT, INSERT, UPDATE ON distributed_locks TO "+name)
		if everyRecipe {
			d.exec(t, "GRANT ALL ON ALL TABLES IN SCHEMA public TO "+name, "GRANT ALL ON ALL SEQUENCES IN SCHEMA public TO "+name)
		}
		return strings.Replace(d.url, "postgres@", name+"@", 1)
	}
	d.stepBack = func(string) {
		d.exec(t, "UPDATE distributed_locks SET expires_at = expires_at + '1h'", "UPDATE distributed_locks_sessions SET expires_at = expires_at + '1h'")
	}
	d.expiresLate = func(lock string) bool {
		return query[bool](t, d.admin, "SELECT expires_at > now() + '1m' OR "+
			"EXISTS (SELECT 1 FROM distributed_locks_sessions WHERE expires_at > now() + '1m') FROM distributed_locks WHERE name = '"+lock+"'")
	}
	return d
}

func startMySQL(t *testing.T) func(*testing.T) database {
	shared := mariaserver.Start(t)
	return func(t *testing.T) database {
		if needsOwnServer(t) {
			return mySQL(t, mariaserver.Start(t, "--log-bin=binlog", "--server-id=1", "--sync-binlog=0",
				"--innodb-data-file-path=ibdata1:12M:autoextend:max:64M", "--innodb-autoextend-increment=1"))
		}
		return mySQL(t, shared)
	}
}

func mySQL(t *testing.T, server *mariaserver.Server) database {
	name := server.Database(t)
	d := database{url: "mysql://root@" + server.Addr() + "/" + name, addr: server.Addr()}
	d.admin, d.connections = openDB(t, "mysql", "root@tcp("+d.addr+")/"+name), "SELECT COUNT(*) FROM information_schema.processlist WHERE user = 'busy'"
	d.shell = func(script string) { server.Shell(t, name, script) }
	dump := func(args ...string) string {
		return command(t, "", testserver.Find(t, "mariadb-dump", "mysqldump"),
			slices.Concat([]string{"--no-defaults", "-uroot", "-S", server.Socket(), "--single-transaction"}, args, []string{name})...)
	}
	d.dump = func() func() {
		script := dump("--no-create-info", "--insert-ignore") // only rows, so that no cursor becomes invalid
		return func() { d.shell(script) }
	}
	d.dumpScript = func() (string, string) {
		script := dump("--routines")
		header, _ := splitBefore(t, script, "DROP TABLE") // it saves the settings that the end restores
		start, finish := splitBefore(t, script, "LOCK TABLES `distributed_locks_entries`")
		return start, header + finish
	}
	d.dumpTables = func() string {
		target := mySQL(t, server)
		target.shell(dump())
		return target.url
	}
	d.replica = func() (string, func()) {
		replica := mariaserver.Start(t, "--server-id=2")
		_, port, _ := strings.Cut(d.addr, ":")
		follow := "CHANGE MASTER TO MASTER_HOST = '127.0.0.1', MASTER_USER = 'root', MASTER_SSL = 0, MASTER_PORT = " + port
		if !mariaserver.IsMariaDB(t) {
			follow = strings.NewReplacer("MASTER_", "SOURCE_", "MASTER", "REPLICATION SOURCE").Replace(follow)
		}
		replica.Exec(t, follow, "START REPLICA")
		db := openDB(t, "mysql", "root@tcp("+replica.Addr()+")/")
		return replica.Addr(), func() {
			d.exec(t, "CREATE DATABASE caught_up")
			testwait.Eventually(t, "the replica to catch up", func() bool {
				return query[bool](t, db, "SELECT COUNT(*) FROM information_schema.schemata WHERE schema_name = 'caught_up'")
			})
			replica.Exec(t, "STOP REPLICA")
		}
	}
	d.limit = func() func() func() { // MariaDB aborts if the disk is full, so startMySQL limits the tablespace instead
		d.exec(t, "SET GLOBAL innodb_file_per_table = OFF")
		return func() func() {
			// Draining the queue needs several times its size, for the undo logs and the rewritten items.
			d.exec(t, "CREATE TABLE ballast AS SELECT REPEAT('x', 12000000) AS filler FROM (SELECT 1 UNION SELECT 2 UNION SELECT 3 UNION SELECT 4) AS n")
			return func() {
				d.exec(t, "DROP TABLE ballast")
				testwait.Eventually(t, "InnoDB to purge the ballast's pages", func() bool {
					return query[bool](t, d.admin, "SELECT data_free > 40000000 FROM information_schema.tables WHERE table_name = 'distributed_locks'")
				})
			}
		}
	}
	d.role = func(user string, everyRecipe bool) string {
		d.exec(t, "CREATE USER "+user, "GRANT SELECT, INSERT, UPDATE ON distributed_locks TO "+user)
		if everyRecipe {
			d.exec(t, "GRANT SELECT, INSERT, UPDATE, DELETE, EXECUTE ON "+name+".* TO "+user)
		}
		return strings.Replace(d.url, "root@", user+"@", 1)
	}
	d.stepBack = func(string) {
		d.exec(t, "UPDATE distributed_locks SET expires_at = expires_at + INTERVAL 1 HOUR", "UPDATE distributed_locks_sessions SET expires = expires + 3600000000")
	}
	d.expiresLate = func(lock string) bool {
		return query[bool](t, d.admin, "SELECT expires_at > UTC_TIMESTAMP() + INTERVAL 1 MINUTE OR "+
			"EXISTS (SELECT 1 FROM distributed_locks_sessions WHERE expires / 1e6 > UNIX_TIMESTAMP() + 60) FROM distributed_locks WHERE name = '"+lock+"'")
	}
	return d
}

func startSQLite(*testing.T) func(*testing.T) database { return sqliteFile }

func sqliteFile(t *testing.T) database {
	file := filepath.Join(t.TempDir(), "locks.db")
	d := database{url: "sqlite:" + file, admin: openDB(t, "sqlite", "file:"+file+"?_pragma=busy_timeout(30000)")}
	d.dump = func() func() {
		d.exec(t, "CREATE TABLE backup AS SELECT * FROM distributed_locks_entries")
		return func() { d.exec(t, "INSERT OR IGNORE INTO distributed_locks_entries SELECT * FROM backup") }
	}
	d.dumpTables = func() string {
		target := sqliteFile(t)
		d.exec(t, "VACUUM INTO '"+strings.TrimPrefix(target.url, "sqlite:")+"'")
		target.exec(t, "DROP TABLE distributed_locks_changes")
		return target.url
	}
	d.limit = func() func() func() { return smallDisk(t, filepath.Dir(file)) }
	d.stepBack = func(string) {
		d.exec(t, "UPDATE distributed_locks SET expires_at = datetime(expires_at, '+1 hour')", "UPDATE distributed_locks_sessions SET expires_at = expires_at + 3600000000")
	}
	d.expiresLate = func(lock string) bool {
		return query[bool](t, d.admin, "SELECT expires_at > datetime('now', '+1 minute') OR "+
			"EXISTS (SELECT 1 FROM distributed_locks_sessions WHERE expires_at / 1e6 > unixepoch() + 60) FROM distributed_locks WHERE name = '"+lock+"'")
	}
	return d
}

// redisStepBack shifts every expiry of the lock ARGV[1] and of the sessions.
const redisStepBack = `local base, hour = '{0}lockctl:recipes:#', 3600000
redis.call('PEXPIRE', ARGV[1], hour)
for _, set in ipairs({base .. 'sessions', base .. redis.call('GET', ARGV[1])}) do
	for _, member in ipairs(redis.call('ZRANGE', set, 0, -1)) do redis.call('ZINCRBY', set, hour, member) end
end
for _, id in ipairs(redis.call('ZRANGE', base .. 'sessions', 0, -1)) do
	local ttl, expires, horizon = string.match(redis.call('HGET', base .. 'data', '~' .. id), '(%d+) (%d+) (%d+)')
	redis.call('HSET', base .. 'data', '~' .. id, string.format('%s %.0f %.0f', ttl, expires + hour, horizon + hour))
end
return 1`

func startRedis(*testing.T) func(*testing.T) database { return redisServer }

func redisServer(t *testing.T) database {
	server := redisserver.Start(t, "--repl-diskless-sync-delay", "0")
	ctx, admin, d := t.Context(), server.Client(t), database{url: "redis://" + server.Addr(), addr: server.Addr()}
	d.dump = func() func() {
		restore := admin.TxPipeline()
		restore.FlushAll(ctx)
		for _, key := range admin.Keys(ctx, "*").Val() {
			restore.Restore(ctx, key, 0, admin.Dump(ctx, key).Val())
		}
		return func() {
			_, err := restore.Exec(ctx)
			require.NoError(t, err)
		}
	}
	d.replica = func() (string, func()) {
		host, port, _ := strings.Cut(d.addr, ":")
		replica := redisserver.Start(t, "--replicaof", host, port)
		c := replica.Client(t)
		return replica.Addr(), func() {
			require.NoError(t, admin.Set(ctx, "caught-up", 1, 0).Err())
			testwait.Eventually(t, "the replica to catch up", func() bool { return c.Get(ctx, "caught-up").Err() == nil })
			require.NoError(t, c.Do(ctx, "replicaof", "no", "one").Err())
		}
	}
	d.limit = func() func() func() {
		return func() func() {
			require.NoError(t, admin.ConfigSet(ctx, "maxmemory", "1").Err())
			return func() {} // workers need no help
		}
	}
	d.role = func(name string, _ bool) string {
		require.NoError(t, admin.Do(ctx, "acl", "setuser", name, "on", "nopass", "+@all", "&*", "~deploy", "~{*}lockctl:note:*", "~{*}lockctl:token").Err())
		file := filepath.Join(t.TempDir(), "password")
		require.NoError(t, os.WriteFile(file, []byte("any"), 0o600))
		return d.url + "?user=" + name + "&password-file=" + file
	}
	d.stepBack = func(lock string) { require.NoError(t, admin.Eval(ctx, redisStepBack, nil, lock).Err()) }
	d.expiresLate = func(lock string) bool {
		late := fmt.Sprint(time.Now().Add(time.Minute).UnixMilli())
		return admin.PTTL(ctx, lock).Val() > time.Minute || admin.ZCount(ctx, "{0}lockctl:recipes:#sessions", late, "+inf").Val() > 0
	}
	return d
}
