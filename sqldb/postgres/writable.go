package postgres

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5/pgconn"
)

// errReadOnlyServer is the error of requireWritable.
var errReadOnlyServer = errors.New("the server is read-only")

// requireWritable is like target_session_attrs=read-write, whose error has no identity in older versions of pgx.
func requireWritable(ctx context.Context, conn *pgconn.PgConn) error {
	results, err := conn.Exec(ctx, "SHOW transaction_read_only").ReadAll()
	switch {
	case err != nil:
		return err
	case len(results) != 1 || len(results[0].Rows) != 1 || len(results[0].Rows[0]) != 1:
		return errors.New("the server did not report whether it is read-only")
	case string(results[0].Rows[0][0]) == "on":
		return errReadOnlyServer
	}
	return nil
}
