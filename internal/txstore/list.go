package txstore

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

// maxReadTimeout limits a read of many queues, which can be large.
const maxReadTimeout = 2 * time.Minute

// List implements driver.Store.
func (s *Store) List(ctx context.Context, scope driver.Scope) ([]driver.Entry, error) {
	if q := (driver.Queue{Space: scope.Space, Name: scope.Name, Raw: scope.Raw}); !scope.Prefix && q.IsRegister() {
		e, err := s.get(ctx, q)
		if err != nil || e.ID == "" {
			return nil, err
		}
		return []driver.Entry{e}, nil
	}
	snapshot, _, err := s.readLive(ctx, scope)
	if err != nil {
		return nil, err
	}
	return entriesOf(snapshot.Rows), nil
}

func entriesOf(rows []Row) []driver.Entry {
	entries := make([]driver.Entry, len(rows))
	for i, row := range rows {
		entries[i] = row.entry()
	}
	return entries
}

// read returns the rows in scope, including those of expired sessions. It skips the items of the work queues in except.
func (s *Store) read(ctx context.Context, scope driver.Scope, except ...string) (snapshot Snapshot, err error) {
	if scope.Raw != "" {
		return snapshot, errRawPath
	}
	request := func(ctx context.Context) (err error) {
		if len(except) > 0 {
			snapshot, err = s.ops.ReadExcept(ctx, scope, except)
		} else {
			snapshot, err = s.ops.Read(ctx, scope)
		}
		return err
	}
	if scope.Prefix {
		err = s.resendLarge(ctx, request)
	} else {
		err = s.resend(ctx, request)
	}
	return snapshot, err
}

// resendLarge is like resend, for a read that may take long.
func (s *Store) resendLarge(ctx context.Context, request func(context.Context) error) error {
	err := s.resend(ctx, request)
	if errors.Is(err, errNoReply) && s.responds(ctx) {
		err = s.resendWithin(ctx, maxReadTimeout, request)
	}
	return err
}

// responds reports whether the backend answers a small read, which distinguishes a slow request from an outage.
func (s *Store) responds(ctx context.Context) bool {
	return s.sendWithin(ctx, s.timeout/4, func(ctx context.Context) error {
		_, err := s.ops.Get(ctx, driver.Queue{Space: driver.SpaceRegister, Name: "ping"})
		return err
	}) == nil
}

// readLive is like read, but first removes the expired sessions that have entries in scope. A client that may not write
// omits their entries instead, and returns them as dead. Other clients must not, because a renewal may be about to commit.
func (s *Store) readLive(ctx context.Context, scope driver.Scope, except ...string) (_ Snapshot, dead []Row, _ error) {
	for previous := []string(nil); ; {
		snapshot, err := s.read(ctx, scope, except...)
		if err != nil || !snapshot.hasExpiredRows(previous) {
			return snapshot, nil, err
		}
		switch err := s.reap(ctx, snapshot.Expired, snapshot.Rows...); {
		case !isPermanent(err) && err != nil:
			return Snapshot{}, nil, err
		case err != nil && scope.First: // the next entry may be alive
			scope.First = false
		case err != nil:
			dead = slices.DeleteFunc(slices.Clone(snapshot.Rows), func(row Row) bool { return !snapshot.isExpired(row) })
			snapshot.Rows = slices.DeleteFunc(snapshot.Rows, snapshot.isExpired)
			return snapshot, dead, nil
		default:
			previous = append(previous, snapshot.Expired...) // their remaining entries are guarded
		}
	}
}

func (e Expiries) isExpired(row Row) bool {
	return row.Session != "" && slices.Contains(e.Expired, row.Session)
}

// hasExpiredRows reports whether an entry belongs to an expired session other than the given ones.
func (s Snapshot) hasExpiredRows(except []string) bool {
	return len(s.Expired) > 0 && slices.ContainsFunc(s.Rows, func(row Row) bool {
		return s.isExpired(row) && !slices.Contains(except, row.Session)
	})
}

// Check makes a small read that needs all of a backend's tables. Dial functions use it to find out whether they exist.
func Check(ctx context.Context, ops Ops) error {
	_, err := ops.Read(ctx, driver.Scope{Space: driver.SpaceLock, Name: "ping", First: true})
	return err
}
