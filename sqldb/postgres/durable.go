package postgres

import (
	"database/sql"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/stdlib"
)

// If a commit's wait for a synchronous standby is canceled, as by pg_cancel_backend, the server reports success with a
// warning. Only the connections that this package opens can see that warning.

const unreplicatedKey = "lockctl.unreplicated"

var errUnreplicated = errors.New("the wait for a synchronous standby was canceled, so a failover may undo the write")

// recordUnreplicated is a pgconn.NoticeHandler. Unlike the message, the name of the server's routine is not translated.
func recordUnreplicated(conn *pgconn.PgConn, notice *pgconn.Notice) {
	if notice.Routine == "SyncRepWaitForLSN" {
		conn.CustomData()[unreplicatedKey] = true
	}
}

// verifyReplicated implements Dialect.Verify.
func verifyReplicated(conn *sql.Conn) (err error) {
	_ = conn.Raw(func(raw any) error { // if the connection is closed, the request has failed already
		if c, ok := raw.(*stdlib.Conn); ok {
			if data := c.Conn().PgConn().CustomData(); data[unreplicatedKey] != nil {
				delete(data, unreplicatedKey)
				err = errUnreplicated
			}
		}
		return nil
	})
	return err
}

// emptyCommit returns the statement for routines.Ops.Commit. A transaction waits for standbys only if it has written.
func emptyCommit(table string) string {
	return doBlock(fmt.Sprintf(`IF current_setting('synchronous_commit') = 'off' THEN SET LOCAL synchronous_commit = on; END IF;
	INSERT INTO %[1]s_lanes VALUES ('', pg_backend_pid(), 0);
	DELETE FROM %[1]s_lanes WHERE session = '' AND lane = pg_backend_pid();`, table))
}

// synchronous is a condition that is always true, and makes the transaction wait for the disk even if the database's default is
// not to. The server evaluates it once, before the rest of its query, which may then choose otherwise.
const synchronous = `(SELECT CASE WHEN current_setting('synchronous_commit') = 'off' THEN set_config('synchronous_commit', 'on', true) = 'on' ELSE true END)`

// setConfigDenied reports whether a statement has failed because the user may not call set_config.
func setConfigDenied(err error) bool {
	return sqlState(err) == "42501" && strings.Contains(err.Error(), "set_config")
}
