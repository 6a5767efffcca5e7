package history

import (
	"context"
	"errors"
	"iter"
	"sync"
	"time"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/console"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/history/recordurl"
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

	openMu      sync.Mutex        // guards the next three fields; held while connecting
	db          *recordurl.Record // nil until the database is open
	err         error             // result of the last attempt to open it
	lastAttempt time.Time

	backends []backend.Backend // set by Claim, before any concurrent use
	claimMu  sync.Mutex
	claimed  []string // the recorded names of the first backends; guarded by claimMu

	mu      sync.Mutex // separate from openMu, so that Problem never waits for the database
	problem string     // why history is not being recorded, or ""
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
	r := &Recorder{env: env, url: url}
	if _, err := r.open(ctx); errors.Is(err, recipes.ErrInvalid) {
		return nil, err
	}
	return r, nil
}

// Close closes the database. It does nothing if r is nil.
func (r *Recorder) Close() {
	if r != nil && r.db != nil {
		_ = r.db.Close() // write errors have already been reported
	}
}

// open returns the database, opening it if necessary. It returns the previous error until reopenInterval has passed.
func (r *Recorder) open(ctx context.Context) (*recordurl.Record, error) {
	r.openMu.Lock()
	defer r.openMu.Unlock()
	if r.db != nil || r.err != nil && time.Since(r.lastAttempt) < reopenInterval {
		return r.db, r.err
	}
	ctx, cancel := context.WithTimeout(ctx, backend.RequestTimeout)
	defer cancel()
	r.db, r.err = recordurl.Open(ctx, r.url, &recordurl.Options{Options: record.Options{Trouble: r.setProblem}, Warn: warner(r.env)})
	r.lastAttempt = time.Now()
	if r.err == nil || !errors.Is(r.err, recipes.ErrInvalid) {
		r.setProblem(r.err)
	}
	return r.db, r.err
}

// setProblem records that the database cannot be written to, or has recovered if err is nil. It logs each transition.
func (r *Recorder) setProblem(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case err == nil && r.problem != "":
		r.problem = ""
		r.env.Logf("history recording has resumed")
	case err != nil && r.problem == "":
		r.problem = err.Error()
		r.env.Logf("history is not being recorded: %s", r.problem)
	}
}

// Problem implements console.Recorder.
func (r *Recorder) Problem() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.problem != "" {
		return errors.New(r.problem)
	}
	return nil
}

// Follow implements console.Recorder.
func (r *Recorder) Follow(ctx context.Context, backend string, client record.Follower) error {
	for ctx.Err() == nil {
		if db, _, err := r.claim(ctx); err == nil {
			return db.Follow(ctx, backend, client)
		}
		retry.Sleep(ctx, reopenInterval)
	}
	return ctx.Err()
}

// Note records an operator action for a store that has no audit log of its own.
func (r *Recorder) Note(ctx context.Context, backend string, act recipes.Act, broken ...recipes.HoldRecord) error {
	db, err := r.open(ctx)
	if err != nil {
		return err
	}
	return db.Note(ctx, backend, act, broken...)
}

// Holds implements record.Source.
func (r *Recorder) Holds(ctx context.Context, q record.Query) iter.Seq2[record.Hold, error] {
	db, err := r.open(ctx)
	if err != nil {
		return errorSeq[record.Hold](err)
	}
	return db.Holds(ctx, q)
}

// Acts implements record.Source.
func (r *Recorder) Acts(ctx context.Context, q record.Query) iter.Seq2[record.Act, error] {
	db, err := r.open(ctx)
	if err != nil {
		return errorSeq[record.Act](err)
	}
	return db.Acts(ctx, q)
}

// Stats implements record.Source.
func (r *Recorder) Stats(ctx context.Context, q record.Query) (record.Stats, error) {
	db, err := r.open(ctx)
	if err != nil {
		return record.Stats{}, err
	}
	return db.Stats(ctx, q)
}

// Contention implements the optional method of console.Recorder that the contention page requires.
func (r *Recorder) Contention(ctx context.Context, q record.ContentionQuery) (record.Contention, error) {
	db, err := r.open(ctx)
	if err != nil {
		return record.Contention{}, err
	}
	return db.Contention(ctx, q)
}

// Timeline implements the optional method of console.Recorder that the timeline page requires.
func (r *Recorder) Timeline(ctx context.Context, q record.TimelineQuery) (record.Timeline, error) {
	db, err := r.open(ctx)
	if err != nil {
		return record.Timeline{}, err
	}
	return db.Timeline(ctx, q)
}

// Coverage implements the optional method of console.Recorder that reports what earlier processes recorded.
func (r *Recorder) Coverage(ctx context.Context, backend string, p record.Period) (record.Coverage, error) {
	db, err := r.open(ctx)
	if err != nil {
		return record.Coverage{}, err
	}
	return db.Coverage(ctx, backend, p)
}

// Deadlocks implements the optional method of console.Recorder that timelines require to show deadlocks.
func (r *Recorder) Deadlocks(ctx context.Context, backend string, p record.Period) ([]record.Deadlock, error) {
	db, err := r.open(ctx)
	if err != nil {
		return nil, err
	}
	return db.Deadlocks(ctx, backend, p)
}

// SearchNames implements the optional method of console.Recorder that the search requires.
func (r *Recorder) SearchNames(ctx context.Context, q record.Query, words ...string) iter.Seq2[record.Name, error] {
	db, err := r.open(ctx)
	if err != nil {
		return errorSeq[record.Name](err)
	}
	return db.SearchNames(ctx, q, words...)
}

// AuditWriter returns a function for operate.Client.Keep that records the actions on b in the history
// database in EnvVar. It returns nil if that variable does not name a database.
func AuditWriter(env *cmdutil.Env, b backend.Backend) func(context.Context, recipes.Act, recipes.HoldRecord) error {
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
		name, err := nameForWriting(ctx, db, b)
		if err != nil {
			return err
		}
		return db.Note(ctx, name, act, broken)
	}
}
