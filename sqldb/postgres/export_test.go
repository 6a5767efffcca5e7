package postgres

import (
	"context"
	"database/sql"
	"io"

	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/sqldb"
)

// KeepsParameter reports whether a URL parameter is passed on unchanged.
func KeepsParameter(name string) bool {
	params, err := vocabulary.Translate(name + "=1")
	return err == nil && params.Get(name) == "1"
}

// PgxSupports exports pgxSupports.
var PgxSupports = pgxSupports

// ItemIndex exports itemIndex.
var ItemIndex = itemIndex

// Dialect exports dialect.
var Dialect = dialect

// Backend returns the backend of a client from Dial, without contacting the server.
func Backend(url, table string) (b txstore.Backend, err error) {
	_, err = dial(context.Background(), url, &Options{Options: sqldb.Options{Table: table}},
		func(db *sql.DB, o Options, listen connectFunc, owned bool) (bareClient, error) {
			b, err = newBackend(db, o, listen, owned)
			return bareClient{b.Leaser}, err
		},
		func(context.Context, *sql.DB, *sqldb.Options) error { return nil })
	return b, err
}

// A bareClient stands in for the client of a backend.
type bareClient struct{ io.Closer }

func (bareClient) Prepare(ctx context.Context, setup func(context.Context) error) error {
	return setup(ctx)
}

// HintChannel returns the channel of the notifications for a table.
var HintChannel = hintChannel
