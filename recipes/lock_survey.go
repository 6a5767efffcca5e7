package recipes

import (
	"bytes"
	"context"
	"errors"
	"math"
	"slices"
	"strconv"

	"github.com/lockctl/lockctl/recipes/driver"
)

// A mutex depends only on its predecessor, but a semaphore or a reader depends on every entry ahead. Such a recipe tags
// its entry with what others need to know, and surveys the queue, which reports tags instead of values. Older
// versions neither write nor read tags, so an entry without one must be read.

// A tag from 1 to math.MaxInt32 is the number of permits that a semaphore's entry requests. readerTag marks an entry that
// was created as shared. Any other tag stands for an exclusive entry.
const (
	readerTag    uint32 = math.MaxInt32 + 1
	exclusiveTag uint32 = math.MaxUint32 // never stored
)

// maxSingleReads is the number of untagged entries above which it is faster to list the queue with its values.
const maxSingleReads = 16

// tagOf returns the tag that matches an entry's value. It recognizes the start of the most common values, because
// decoding each entry of a long queue would take longer than reading the queue.
func tagOf(e driver.Entry) uint32 {
	if rest, ok := bytes.CutPrefix(e.Value, []byte(`{"kind":"semaphore","permits":`)); ok {
		digits, _, _ := bytes.Cut(rest, []byte(","))
		if n, err := strconv.ParseUint(string(digits), 10, 31); err == nil && n > 0 {
			return uint32(n)
		}
	}
	if bytes.HasPrefix(e.Value, []byte(`{"kind":"rwmutex","mode":"shared",`)) {
		return readerTag
	}
	switch meta, _ := decodeMeta(e.Value); {
	case meta.Permits > 0 && meta.Permits <= math.MaxInt32:
		return uint32(meta.Permits)
	case meta.Mode == modeShared:
		return readerTag
	}
	return exclusiveTag
}

// A listSurveyor implements driver.Surveyor with the methods that every driver has.
type listSurveyor struct {
	store  storeReader
	queues driver.Line
}

func (s listSurveyor) EnterTagged(ctx context.Context, q driver.Queue, value []byte, _ uint32) (driver.Entry, []driver.Surveyed, error) {
	own, _, err := s.queues.Enter(ctx, q, value)
	if err != nil || !own.Alone {
		return own, nil, err
	}
	return own, []driver.Surveyed{{ID: own.ID, Entry: &own}}, nil
}

func (s listSurveyor) Survey(ctx context.Context, q driver.Queue) ([]driver.Surveyed, error) {
	listed, err := s.store.List(ctx, driver.Scope{Space: q.Space, Name: q.Name, Raw: q.Raw})
	entries := make([]driver.Surveyed, len(listed))
	for i, e := range listed {
		entries[i] = driver.Surveyed{ID: e.ID, Entry: &e} // a copy, which does not keep the whole listing alive
	}
	return entries, err
}

// WatchSurvey returns no wait function, so the caller must await each entry.
func (s listSurveyor) WatchSurvey(ctx context.Context, q driver.Queue) ([]driver.Surveyed, func() error, error) {
	entries, err := s.Survey(ctx, q)
	return entries, nil, err
}

func (s listSurveyor) Read(ctx context.Context, q driver.Queue, id string) (driver.Entry, error) {
	entries, err := s.Survey(ctx, q)
	if err != nil {
		return driver.Entry{}, err
	}
	if i := indexOfID(entries, id); i >= 0 {
		return *entries[i].Entry, nil
	}
	return driver.Entry{}, driver.ErrGone
}

func indexOfID(entries []driver.Surveyed, id string) int {
	return slices.IndexFunc(entries, func(e driver.Surveyed) bool { return e.ID == id })
}

// readSurveyed returns the entry that e describes, and reads it if necessary. It returns nil if the entry is gone.
func (s *session) readSurveyed(ctx context.Context, q driver.Queue, e driver.Surveyed) (*driver.Entry, error) {
	if e.Entry != nil {
		return e.Entry, nil
	}
	entry, err := s.queues.surveyor.Read(ctx, q, e.ID)
	if err != nil {
		if errors.Is(err, driver.ErrGone) {
			err = nil
		}
		return nil, err
	}
	return &entry, nil
}

// completeTags returns a survey in which every entry has a tag. It reads the entries that have none, such as those of
// mutexes and of older versions, and omits any that are gone. The result has the same guarantee as driver.Store.List,
// for the entries that were read. shrunk reports whether it may omit entries that outlasted others in it.
func (s *session) completeTags(ctx context.Context, q driver.Queue, entries []driver.Surveyed) (_ []driver.Surveyed, shrunk bool, err error) {
	unread := 0
	for _, e := range entries {
		if e.Tag == 0 && e.Entry == nil {
			unread++
		}
	}
	if shrunk = unread > maxSingleReads; shrunk {
		if entries, err = (listSurveyor{store: s.client.reader}).Survey(ctx, q); err != nil {
			return nil, false, err
		}
	}
	for i := len(entries) - 1; i >= 0; i-- {
		e := &entries[i]
		if e.Tag != 0 {
			continue
		}
		e.Entry, err = s.readSurveyed(ctx, q, *e)
		if err != nil {
			return nil, false, err
		}
		if e.Entry == nil {
			shrunk = true
		} else {
			e.Tag = tagOf(*e.Entry)
		}
	}
	return slices.DeleteFunc(entries, func(e driver.Surveyed) bool { return e.Tag == 0 }), shrunk, nil
}
