package sqlite

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/sqldb"
)

// errReplaced means that the path no longer refers to the file that the connections have open. In WAL mode, SQLite
// keeps using such a file, while other processes create a new one and acquire the same locks there.
var errReplaced = errors.New("the SQLite file, or its -wal or -shm file, was deleted or replaced")

// An identity distinguishes the files that a path refers to over time. A file system reuses an inode only after the
// last connection has closed it.
type identity struct {
	database string // a hash of the database file's inode; "" if there is no file
	wal      string // a hash of the inodes of its -wal and -shm files; "" if there is no -wal file
}

// identify returns the identity of the files at path. It never opens them: closing one would release
// the POSIX locks that SQLite holds on it in this process.
func identify(path string) (identity, error) {
	path, err := filepath.EvalSymlinks(path) // the WAL is next to the link's target
	if errors.Is(err, fs.ErrNotExist) {
		return identity{}, nil
	}
	if err != nil {
		return identity{}, err
	}
	var inodes [3]string
	for i, suffix := range []string{"", "-wal", "-shm"} {
		switch info, err := os.Stat(path + suffix); {
		case err == nil:
			inodes[i] = inode(info)
		case !errors.Is(err, fs.ErrNotExist):
			return identity{}, err
		}
	}
	return identity{hash(inodes[0], ""), hash(inodes[1], inodes[2])}, nil
}

func hash(first, second string) string {
	if first == "" {
		return ""
	}
	return fmt.Sprintf("%08x", crc32.ChecksumIEEE([]byte(first+" "+second)))
}

// matches reports whether current refers to the same files as id. It compares the WAL only if id has one.
func (id identity) matches(current identity) bool {
	return id.database == current.database && (id.wal == "" || id.wal == current.wal)
}

// suffix returns the suffix for lease IDs, which sessions also store. It lets Renew, and Guard, which has no access to the
// client, determine in which files a lock was acquired. The generation differs even if the file system reuses the inodes.
func (id identity) suffix(generation int) string {
	return fmt.Sprintf(":%s.%s.%d", id.database, id.wal, generation)
}

// identityOf returns the identity in a lease's ID, if it has one.
func identityOf(leaseID string) (identity, bool) {
	_, suffix, _ := strings.Cut(leaseID, ":")
	parts := strings.Split(suffix, ".")
	if len(parts) != 3 {
		return identity{}, false
	}
	return identity{parts[0], parts[1]}, true
}

// acquiredIn reports whether a lease was acquired in the files with the given suffix. For a detached lease, only the
// database file counts, because SQLite deletes the WAL when the last process closes it.
func acquiredIn(l driver.Lease, suffix string) bool {
	if !l.Detached || suffix == "" {
		return strings.HasSuffix(l.ID, suffix)
	}
	then, _ := identityOf(l.ID)
	now, _ := identityOf(suffix)
	return then.database == now.database
}

// schemaOf returns the name of the attached database that contains the table.
func schemaOf(o *sqldb.Options) string {
	table, _ := o.TableName() // an invalid name is reported where it is used
	if schema, _, qualified := strings.Cut(table, "."); qualified {
		return schema
	}
	return "main"
}

// scanRow is QueryRow for a sqldb.Tx. It leaves the destination unchanged if there is no row.
func scanRow(ctx context.Context, conn sqldb.Tx, query string, into any, args ...any) error {
	rows, err := conn.QueryContext(ctx, query, args...)
	if err != nil {
		return err
	}
	defer rows.Close()
	if rows.Next() {
		return rows.Scan(into)
	}
	return rows.Err()
}

// pathOf returns the path from which a connection opened a schema, or "" if the schema is in memory.
func pathOf(ctx context.Context, conn sqldb.Tx, schema string) (path string, err error) {
	err = scanRow(ctx, conn, "SELECT file FROM pragma_database_list WHERE name = '"+schema+"' COLLATE NOCASE", &path)
	return path, err
}

// usesWAL reports whether a connection is in WAL mode. If so, the call leaves the -wal and -shm files open.
func usesWAL(ctx context.Context, conn sqldb.Tx, schema string) (bool, error) {
	var version int64
	if err := scanRow(ctx, conn, "PRAGMA "+schema+".schema_version", &version); err != nil { // a read opens the WAL
		return false, err
	}
	var mode string
	err := scanRow(ctx, conn, "PRAGMA "+schema+".journal_mode", &mode)
	return mode == "wal", err
}
