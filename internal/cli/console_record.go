package cli

import (
	"context"
	"errors"
	"iter"
	"sync"
	"time"

	"github.com/lockctl/lockctl/console"
	"github.com/lockctl/lockctl/internal/recordurl"
	"github.com/lockctl/lockctl/internal/retry"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

// A keptRecord is the record that a console keeps. Its database is opened as soon as it answers: the console does not need
// it for all else.
type keptRecord struct {
	app *app
	url string

	opening sync.Mutex        // for what follows; held while the database is waited for
	record  *recordurl.Record // nil until it was opened
	err     error             // why it was not
	tried   time.Time

	mu   sync.Mutex
	said string // the latest problem, "" if there is none
}

var _ console.Recorder = (*keptRecord)(nil)

// keepRecord opens the record that the user has named, nil for none. It returns an error if the URL can't be right.
func (a *app) keepRecord(ctx context.Context, from recordFlag) (*keptRecord, error) {
	url, err := from.url(a)
	switch {
	case err != nil || url == "":
		return nil, err
	case ofConsole(url) && from != "":
		return nil, usageError("--record must be a database URL, such as sqlite:FILE or postgres://host/db, not the URL of a console")
	case ofConsole(url):
		a.say("%s is the URL of a console, not a database, so this console will not record history", recordVariable)
		return nil, nil
	}
	k := &keptRecord{app: a, url: url}
	if _, err := k.open(ctx); errors.Is(err, recipes.ErrInvalid) {
		return nil, err
	}
	return k, nil
}

func (k *keptRecord) close() {
	if k != nil && k.record != nil {
		_ = k.record.Close() // all was written that could be
	}
}

// open returns the record, or why it can't be opened.
func (k *keptRecord) open(ctx context.Context) (*recordurl.Record, error) {
	k.opening.Lock()
	defer k.opening.Unlock()
	if k.record != nil || k.err != nil && time.Since(k.tried) < redialPause {
		return k.record, k.err
	}
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	k.record, k.err = recordurl.Open(ctx, k.url, &recordurl.Options{Options: record.Options{Trouble: k.trouble}, Warn: k.app.warnOfRecord})
	k.tried = time.Now()
	if k.err == nil || !errors.Is(k.err, recipes.ErrInvalid) {
		k.trouble(k.err)
	}
	return k.record, k.err
}

// trouble is told when the record can't be written to, and with nil when it can again. It says each once.
func (k *keptRecord) trouble(err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	switch {
	case err == nil && k.said != "":
		k.said = ""
		k.app.say("history recording has resumed")
	case err != nil && k.said == "":
		k.said = err.Error()
		k.app.say("history is not being recorded: %s", k.said)
	}
}

// Problem implements console.Recorder.
func (k *keptRecord) Problem() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.said != "" {
		return errors.New(k.said)
	}
	return nil
}

// Follow implements console.Recorder.
func (k *keptRecord) Follow(ctx context.Context, backend string, client record.Follower) error {
	for ctx.Err() == nil {
		if r, err := k.open(ctx); err == nil {
			return r.Follow(ctx, backend, client)
		}
		retry.Sleep(ctx, redialPause)
	}
	return ctx.Err()
}

// Note keeps what somebody has done where the service itself can't.
func (k *keptRecord) Note(ctx context.Context, backend string, act recipes.Act, broken ...recipes.HoldRecord) error {
	r, err := k.open(ctx)
	if err != nil {
		return err
	}
	return r.Note(ctx, backend, act, broken...)
}

// Holds implements record.Source.
func (k *keptRecord) Holds(ctx context.Context, q record.Query) iter.Seq2[record.Hold, error] {
	r, err := k.open(ctx)
	if err != nil {
		return func(yield func(record.Hold, error) bool) { yield(record.Hold{}, err) }
	}
	return r.Holds(ctx, q)
}

// Acts implements record.Source.
func (k *keptRecord) Acts(ctx context.Context, q record.Query) iter.Seq2[record.Act, error] {
	r, err := k.open(ctx)
	if err != nil {
		return func(yield func(record.Act, error) bool) { yield(record.Act{}, err) }
	}
	return r.Acts(ctx, q)
}

// Stats implements record.Source.
func (k *keptRecord) Stats(ctx context.Context, q record.Query) (record.Stats, error) {
	r, err := k.open(ctx)
	if err != nil {
		return record.Stats{}, err
	}
	return r.Stats(ctx, q)
}
