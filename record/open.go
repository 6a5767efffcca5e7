package record

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/internal/database/publication"
	"github.com/lockctl/lockctl/internal/text/oneline"
	"github.com/lockctl/lockctl/recipes"
)

// Options configure a [Record]. A nil *Options selects all defaults.
type Options struct {
	// Keep is the retention period for audit entries, and for holds and deadlocks after they end. An acknowledgement
	// is kept at least until it expires. Defaults to 30 days.
	Keep time.Duration
	// Size limits the live data, in bytes. To stay within it, Follow deletes the holds that ended earliest.
	// However, ended holds can always use at least half of Size, and the newest 100 are never deleted to make
	// room. Size must be at least MinSize. Defaults to 1 GiB.
	Size int64
	// ReadOnly prevents Open from creating tables. If they are missing, Open returns recipes.ErrNoStore.
	ReadOnly bool
	// Trouble, if not nil, is called with the error when Follow cannot write to the database or delete old
	// history. It is called with nil when Follow has recovered.
	Trouble func(error)
	// Log, if not nil, receives one-line messages for an operator: what was deleted because of Keep and Size, why
	// a limit is not being enforced, why the rollups or an optional table cannot be maintained, and whether
	// another PostgreSQL schema contains a separate history. Open and Follow call it, never concurrently.
	Log func(message string)
}

// The defaults for [Options.Keep] and [Options.Size].
const (
	DefaultKeep = 30 * 24 * time.Hour
	DefaultSize = 1 << 30
)

// MinSize is the smallest valid [Options.Size]. The empty tables alone take at least that much space.
const MinSize = 64 << 10

// A Record is a history database. It is safe for concurrent use.
type Record struct {
	db              *sql.DB
	dialect         Dialect
	options         Options
	objects, owners idCache
	links           bool // lockctl_owners has the column link
	trimmer         trimmer
	roller          roller
	coverageErr     atomic.Pointer[error] // of the latest write to lockctl_coverage
	deadlocksErr    atomic.Pointer[error] // likewise, for lockctl_deadlocks
	laneLimit       int                   // tests override it
	sortLimit       int                   // from sortLimits; tests override it
	sizes           rollupSizes           // tests override them
}

// Open returns the history in db, creating its tables if they do not exist. The caller remains responsible for
// closing db.
//
// Open returns [recipes.ErrInvalid] if an option is invalid, the history has the format of a newer release, or new
// tables would stop a PostgreSQL subscriber. It returns [recipes.ErrNoStore] if [Options.ReadOnly] is set and the
// tables do not exist. Other errors come from the database.
func Open(ctx context.Context, db *sql.DB, d Dialect, opts *Options) (*Record, error) {
	var o Options
	if opts != nil {
		o = *opts
	}
	switch {
	case db == nil:
		return nil, &recipes.InvalidError{Field: "db", Problem: "is nil"}
	case macros[d] == nil:
		return nil, &recipes.InvalidError{Field: "Dialect", Problem: "is not SQLite or PostgreSQL"}
	case o.Keep < 0 || o.Size < 0:
		return nil, &recipes.InvalidError{Field: "Options", Problem: "has a negative limit"}
	case o.Size > 0 && o.Size < MinSize && !o.ReadOnly:
		return nil, &recipes.InvalidError{Field: "Size", Problem: fmt.Sprintf("is %d bytes, too small to hold any history: use at least %d", o.Size, MinSize)}
	}
	if o.Keep == 0 {
		o.Keep = DefaultKeep
	}
	if o.Size == 0 {
		o.Size = DefaultSize
	}
	if err := prepare(ctx, db, d, &o); err != nil {
		return nil, oneline.Error(err)
	}
	r := &Record{db: db, dialect: d, options: o, laneLimit: defaultLaneLimit, sortLimit: sortLimits[d], sizes: defaultRollupSizes}
	r.links = prepareLinks(ctx, db, d, &o)
	r.trimmer.opened, r.trimmer.log = time.Now(), newTrimLog(&o)
	return r, nil
}

// prepare checks the tables, and creates them if they are missing and o allows it.
func prepare(ctx context.Context, db *sql.DB, d Dialect, o *Options) error {
	err := checkSchema(ctx, db, d)
	missing := errors.Is(err, errNoTables)
	if err != nil && !missing {
		return err
	}
	if missing && !o.ReadOnly {
		if err = migrate(ctx, db, d, o.Log); err != nil {
			err = fmt.Errorf("create the tables: %w", err)
		} else {
			_ = installRollups(ctx, db, d, publication.Never) // they are optional; Follow tries again and logs the error
		}
	}
	// Check after migrate, so that if two logins start concurrently, the second sees the first one's tables.
	others, othersErr := describeOthers(ctx, db, d)
	switch {
	case others != "" && err != nil:
		return fmt.Errorf("%w; %s", err, others)
	case others != "" && o.Log != nil:
		o.Log(others)
	}
	return cmp.Or(err, othersErr)
}

var _ Source = (*Record)(nil)
