package txstore

import (
	"context"
	"slices"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

// Backends store no tags, so a survey reports the entries' values.

func (s *session) EnterTagged(ctx context.Context, q driver.Queue, value []byte, _ uint32) (driver.Entry, []driver.Surveyed, error) {
	own, _, err := s.Enter(ctx, q, value)
	if err != nil || !own.Alone {
		return own, nil, err
	}
	return own, []driver.Surveyed{{ID: own.ID, Entry: new(own)}}, nil
}

func (s *session) Survey(ctx context.Context, q driver.Queue) ([]driver.Surveyed, error) {
	entries, _, err := s.WatchSurvey(ctx, q)
	return entries, err
}

func (s *session) WatchSurvey(ctx context.Context, q driver.Queue) ([]driver.Surveyed, func() error, error) {
	scope := driver.Scope{Space: q.Space, Name: q.Name, Raw: q.Raw}
	snapshot, err := s.store.read(ctx, scope)
	if err == nil && snapshot.hasExpiredRows(nil) { // unlike readLive, never omit an entry
		if err = s.store.reap(ctx, snapshot.Expired); err == nil {
			snapshot, err = s.store.read(ctx, scope)
		}
	}
	if err != nil {
		return nil, nil, err
	}
	entries := make([]driver.Surveyed, len(snapshot.Rows))
	for i, row := range snapshot.Rows {
		if row.Session == s.id {
			s.members.observe(row.ID, snapshot.Lease)
		}
		entries[i] = driver.Surveyed{ID: row.ID, Entry: new(row.entry())}
	}
	cursor := snapshot.Cursor
	return entries, func() error { return s.store.awaitRemoval(ctx, scope, cursor) }, nil
}

// awaitRemoval blocks until an entry in scope is removed after the cursor. It may return early.
func (s *Store) awaitRemoval(ctx context.Context, scope driver.Scope, cursor string) error {
	t := s.newTail(scope, cursor)
	defer t.close()
	for due := nextReconcile(time.Now()); time.Now().Before(due); { // the caller reads again, in case the log lacks a change
		batch, err := t.next(ctx)
		if err != nil {
			return ignoreCursorExpired(err)
		}
		if slices.ContainsFunc(batch.Changes, func(c Change) bool { return c.Kind != Put }) {
			break
		}
	}
	return nil
}

func (s *session) Read(ctx context.Context, q driver.Queue, id string) (driver.Entry, error) {
	entries, err := s.store.List(ctx, driver.Scope{Space: q.Space, Name: q.Name, Raw: q.Raw})
	if err != nil {
		return driver.Entry{}, err
	}
	if i := slices.IndexFunc(entries, func(e driver.Entry) bool { return e.ID == id }); i >= 0 {
		return entries[i], nil
	}
	return driver.Entry{}, driver.ErrGone
}
