package history

import (
	"context"
	"errors"
	"iter"
	"sync"
	"time"

	"github.com/lockctl/lockctl/console"
	"github.com/lockctl/lockctl/internal/cli/backend"
	"github.com/lockctl/lockctl/internal/cli/cmdutil"
	"github.com/lockctl/lockctl/internal/recordurl"
	"github.com/lockctl/lockctl/internal/retry"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

// reopenInterval is the minimum time between attempts to open the database.
const reopenInterval = 2 * time.Second

// A Recorder is the history database that a console writes to. It opens the database on demand and retries after a
// failure, so that the rest of the console works while the database is unreachable.
type Recorder struct {
	env *cmdutil.Env
	url string

	opening sync.Mutex        // for what follows; held while the database is waited for
	record  *recordurl.Record // nil until it was opened
	err     error             // why it was not
	tried   time.Time

	mu   sync.Mutex
	said string // the latest problem, "" if there is none
}

var _ console.Recorder = (*Recorder)(nil)

// OpenRecorder returns a Recorder for the database in --record, whose value is from, or else in EnvVar. It returns nil
// if no database is configured. It fails if the URL is invalid, but not if the database is unreachable.
func OpenRecorder(ctx context.Context, env *cmdutil.Env, from string) (*Recorder, error) {
	url, err := configuredURL(env, from)
	switch {
	case err != nil || url == "":
		return nil, err
	case isConsoleURL(url) && from != "":
		return nil, cmdutil.UsageErrorf("--record must be a database URL, such as sqlite:FILE or postgres://host/db, not the URL of a console")
	case isConsoleURL(url):
		env.Logf("%s is the URL of a console, not a database, so this console will not record history", EnvVar)
		return nil, nil
	}
	k := &Recorder{env: env, url: url}
	if _, err := k.open(ctx); errors.Is(err, recipes.ErrInvalid) {
		return nil, err
	}
	return k, nil
}

// Close closes the database. It does nothing if k is nil.
func (k *Recorder) Close() {
	if k != nil && k.record != nil {
		_ = k.record.Close() // all was written that could be
	}
}

// open returns the record, or why it can't be opened.
func (k *Recorder) open(ctx context.Context) (*recordurl.Record, error) {
	k.opening.Lock()
	defer k.opening.Unlock()
	if k.record != nil || k.err != nil && time.Since(k.tried) < reopenInterval {
		return k.record, k.err
	}
	ctx, cancel := context.WithTimeout(ctx, backend.RequestTimeout)
	defer cancel()
	k.record, k.err = recordurl.Open(ctx, k.url, &recordurl.Options{Options: record.Options{Trouble: k.trouble}, Warn: warner(k.env)})
	k.tried = time.Now()
	if k.err == nil || !errors.Is(k.err, recipes.ErrInvalid) {
		k.trouble(k.err)
	}
	return k.record, k.err
}

// trouble is told when the record can't be written to, and with nil when it can again. It says each once.
func (k *Recorder) trouble(err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	switch {
	case err == nil && k.said != "":
		k.said = ""
		k.env.Logf("history recording has resumed")
	case err != nil && k.said == "":
		k.said = err.Error()
		k.env.Logf("history is not being recorded: %s", k.said)
	}
}

// Problem implements console.Recorder.
func (k *Recorder) Problem() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.said != "" {
		return errors.New(k.said)
	}
	return nil
}

// Follow implements console.Recorder.
func (k *Recorder) Follow(ctx context.Context, backend string, client record.Follower) error {
	for ctx.Err() == nil {
		if r, err := k.open(ctx); err == nil {
			return r.Follow(ctx, backend, client)
		}
		retry.Sleep(ctx, reopenInterval)
	}
	return ctx.Err()
}

// Note records an operator action for a store that has no audit log of its own.
func (k *Recorder) Note(ctx context.Context, backend string, act recipes.Act, broken ...recipes.HoldRecord) error {
	r, err := k.open(ctx)
	if err != nil {
		return err
	}
	return r.Note(ctx, backend, act, broken...)
}

// Holds implements record.Source.
func (k *Recorder) Holds(ctx context.Context, q record.Query) iter.Seq2[record.Hold, error] {
	r, err := k.open(ctx)
	if err != nil {
		return func(yield func(record.Hold, error) bool) { yield(record.Hold{}, err) }
	}
	return r.Holds(ctx, q)
}

// Acts implements record.Source.
func (k *Recorder) Acts(ctx context.Context, q record.Query) iter.Seq2[record.Act, error] {
	r, err := k.open(ctx)
	if err != nil {
		return func(yield func(record.Act, error) bool) { yield(record.Act{}, err) }
	}
	return r.Acts(ctx, q)
}

// Stats implements record.Source.
func (k *Recorder) Stats(ctx context.Context, q record.Query) (record.Stats, error) {
	r, err := k.open(ctx)
	if err != nil {
		return record.Stats{}, err
	}
	return r.Stats(ctx, q)
}

// AuditWriter returns a function for operate.Client.Keep that records the named backend's actions in the history
// database in EnvVar. It returns nil if that variable does not name a database.
func AuditWriter(env *cmdutil.Env, backendName string) func(context.Context, recipes.Act, recipes.HoldRecord) error {
	url := env.Getenv(EnvVar)
	if url == "" || isConsoleURL(url) {
		return nil
	}
	created := func(file string) {
		env.Logf("created a new history database, because the file %q in %s did not exist", file, EnvVar)
	}
	return func(ctx context.Context, act recipes.Act, broken recipes.HoldRecord) error {
		db, err := recordurl.Open(ctx, url, &recordurl.Options{Warn: warner(env), Created: created})
		if err != nil {
			return err
		}
		defer func() { _ = db.Close() }() // Note has already committed or failed
		return db.Note(ctx, backendName, act, broken)
	}
}
