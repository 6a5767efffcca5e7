package memory

import (
	"context"
	"errors"
	"slices"

	"github.com/lockctl/lockctl/recipes/driver"
)

var _ driver.Surveyor = (*session)(nil)

// EnterTagged implements driver.Surveyor. Like ZooKeeper, the server reports tags but no values.
func (s *session) EnterTagged(ctx context.Context, queue driver.Queue, value []byte, tag uint32) (driver.Entry, []driver.Surveyed, error) {
	own, _, err := s.enter(ctx, queue, value, tag, "")
	if err != nil || !own.Alone {
		return own, nil, err
	}
	return own, []driver.Surveyed{{ID: own.ID, Tag: tag}}, nil
}

// Survey implements driver.Surveyor.
func (s *session) Survey(ctx context.Context, queue driver.Queue) (entries []driver.Surveyed, err error) {
	err = s.read(ctx, queue, func(all []*entry) { entries = surveyOf(all) })
	return entries, err
}

// WatchSurvey implements driver.Surveyor.
func (s *session) WatchSurvey(ctx context.Context, queue driver.Queue) (entries []driver.Surveyed, wait func() error, err error) {
	server := s.store.server
	var removed, restart chan struct{}
	err = s.read(ctx, queue, func(all []*entry) {
		server.counts.Watches++
		entries, restart = surveyOf(all), server.restart
		if q := server.queues[s.key(queue)]; q != nil {
			if q.removed == nil {
				q.removed = make(chan struct{})
			}
			removed = q.removed
		}
	})
	return entries, func() error {
		if err := server.awaitEvent(ctx, removed, restart); err != nil {
			return err
		}
		return s.store.link.wait(ctx, &s.store.link.repliesStalled)
	}, err
}

// Read implements driver.Surveyor.
func (s *session) Read(ctx context.Context, queue driver.Queue, id string) (found driver.Entry, err error) {
	err = s.read(ctx, queue, func(all []*entry) {
		found = driver.Entry{}
		if i := slices.IndexFunc(all, func(e *entry) bool { return e.ID == id }); i >= 0 {
			found = all[i].Entry
		}
	})
	if err == nil && found.ID == "" {
		err = driver.ErrGone
	}
	return found, err
}

// read calls f with the entries of a queue while the server is locked. It calls f again if the reply is lost.
func (s *session) read(ctx context.Context, queue driver.Queue, f func([]*entry)) error {
	server := s.store.server
	for {
		err := s.store.link.call(ctx, func() {
			server.mu.Lock()
			defer server.mu.Unlock()
			server.counts.Reads++
			var entries []*entry
			if q := server.queues[s.key(queue)]; q != nil {
				entries = q.entries
			}
			f(entries)
		})
		if !errors.Is(err, errCut) {
			return err
		}
	}
}

func surveyOf(queue []*entry) []driver.Surveyed {
	entries := make([]driver.Surveyed, len(queue))
	for i, e := range queue {
		entries[i] = driver.Surveyed{ID: e.ID, Tag: e.tag}
	}
	return entries
}
