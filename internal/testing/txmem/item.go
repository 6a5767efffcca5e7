package txmem

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockctl/lockctl/internal/batch"
	"github.com/lockctl/lockctl/internal/dispatch"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes/driver"
)

type item struct {
	txstore.Row
	dispatch.Header
}

func claimsOf(register driver.Queue) driver.Queue {
	return driver.Queue{Space: driver.SpaceClaim, Name: register.Name}
}

func itemOf(claims driver.Queue) driver.Queue {
	return driver.Queue{Space: driver.SpaceItem, Name: claims.Name}
}

// items returns a queue's items by state, in the order of PageItems. It scans them all, so that it is obviously correct.
func (db *DB) items(queue string, now time.Time) map[dispatch.State][]item {
	all, prefix := map[dispatch.State][]item{}, queue+driver.PartSeparator
	for _, row := range inScope(db.registers, driver.Scope{Space: driver.SpaceItem, Name: prefix, Prefix: true}) {
		header, state := dispatch.ReadHeader(row.Value, row.Version), dispatch.Ready
		switch {
		case header.Dead || row.Queue.Name == prefix:
			state = dispatch.Dead
		case db.queues[claimsOf(row.Queue)] != nil:
			state = dispatch.Claimed
		case header.Due.After(now):
			state = dispatch.Delayed
		}
		all[state] = append(all[state], item{row, header})
	}
	for _, items := range all {
		slices.SortFunc(items, func(a, b item) int { return a.Compare(b.Header) })
	}
	slices.SortStableFunc(all[dispatch.Delayed], func(a, b item) int { return a.Due.Compare(b.Due) })
	return all
}

// isAwaited reports whether w creates an item that an idle worker is waiting for.
func (db *DB) isAwaited(w txstore.Write) bool {
	queue := txstore.Topic(w.Register.Name)
	return w.Register.Space == driver.SpaceItem && w.Old == 0 && db.queues[driver.Queue{Space: driver.SpaceTurn, Name: queue}] != nil &&
		db.items(queue, db.now())[dispatch.Ready] == nil
}

// TakeItems implements txstore.ItemOps.
func (db *DB) TakeItems(ctx context.Context, request txstore.Take) (_ []txstore.TakenRows, completed []bool, _ error) {
	taken, err := query(ctx, db, func() (taken []txstore.TakenRows, _ error) {
		completed = db.complete(request.Completions, request.Quiet)
		s, err := db.liveSession(request.Session)
		if err != nil {
			return nil, err
		}
		if request.Sequence > s.lanes[request.Lane] {
			s.lanes[request.Lane] = request.Sequence
			db.take(s, request)
		}
		for _, e := range s.entries {
			if strings.HasPrefix(e.ID, request.ID+".") {
				taken = append(taken, txstore.TakenRows{Claim: e.Row, Item: db.registers[itemOf(e.Queue)]})
			}
		}
		return taken, nil
	})
	return taken, completed, err
}

func (db *DB) take(s *session, request txstore.Take) {
	ready := db.items(request.Queue, request.Now)[dispatch.Ready]
	if len(ready) == 0 || request.Late(db.now()) || db.registers[txstore.PauseRegister(request.Queue)].Version != 0 {
		return
	}
	for i, it := range ready[:min(request.Limit, len(ready))] {
		enter := txstore.Enter{Session: request.Session, Queue: claimsOf(it.Queue), ID: request.ClaimID(i + 1), Value: request.Value, Quiet: true}
		if it.Fresh {
			enter.Claim = &txstore.Write{Register: it.Queue, Old: it.Version, Value: dispatch.FirstAttempt(it.Value, it.Version)}
		}
		db.enter(s, enter)
	}
	if !request.Quiet {
		db.announce(request.Queue, txstore.Progress)
	}
}

// PeekItems implements txstore.ItemOps.
func (db *DB) PeekItems(ctx context.Context, queue string, now time.Time) (txstore.Peeked, error) {
	return query(ctx, db, func() (txstore.Peeked, error) {
		items, pause := db.items(queue, now), txstore.PauseRegister(queue)
		p := txstore.Peeked{
			Expiries: db.expiries(), Ready: items[dispatch.Ready] != nil, Pause: db.registers[pause],
			Claimed: inScope(db.queues, driver.Scope{Space: driver.SpaceClaim, Name: pause.Name, Prefix: true}) != nil,
		}
		if delayed := items[dispatch.Delayed]; delayed != nil {
			p.Due = delayed[0].Due
		}
		if p.Pause.Version != 0 {
			p.PauseAge = db.now().Sub(p.Pause.Created)
		}
		return p, nil
	})
}

// CompleteItems implements txstore.ItemOps.
func (db *DB) CompleteItems(ctx context.Context, items []txstore.Completion, quiet bool) ([]bool, error) {
	return query(ctx, db, func() ([]bool, error) { return db.complete(items, quiet), nil })
}

func (db *DB) complete(items []txstore.Completion, quiet bool) (completed []bool) {
	for _, c := range items {
		matches := db.deleteIfMatches(txstore.Write{Register: itemOf(c.Claim.Queue), Old: c.Version, Quiet: true})
		if e, _ := db.find(c.Claim); e != nil && matches {
			db.remove(e, txstore.Delete, true)
		}
		completed = append(completed, matches)
	}
	if !quiet && len(items) > 0 {
		db.announce(items[0].Claim.Queue.Name, txstore.Progress)
	}
	return completed
}

// CreateItems implements txstore.ItemOps.
func (db *DB) CreateItems(ctx context.Context, items []txstore.Write) ([]bool, error) {
	return query(ctx, db, func() ([]bool, error) {
		if db.expired(items[0].Until) {
			return nil, txstore.ErrExpired
		}
		created := make([]bool, len(items))
		for i, w := range items {
			created[i], w.Quiet = db.matches(w), true
			if created[i] {
				db.store(w, db.nextRevision())
			}
		}
		db.announce(items[0].Register.Name, txstore.Added)
		return created, nil
	})
}

// SwapItems implements txstore.ItemOps.
func (db *DB) SwapItems(ctx context.Context, swaps []batch.Swap, quiet bool) ([]bool, error) {
	return query(ctx, db, func() ([]bool, error) {
		if db.expired(swaps[0].Until) {
			return nil, txstore.ErrExpired
		}
		return batch.InOrder(swaps, func(i int) bool {
			w := txstore.ItemWrite(swaps[i], quiet)
			matches := db.matches(w)
			if matches {
				db.store(w, db.nextRevision())
			}
			return matches
		}), nil
	})
}

// TallyItems implements txstore.ItemOps.
func (db *DB) TallyItems(ctx context.Context, name string, prefix bool, now time.Time) ([]dispatch.Tally, error) {
	if !prefix {
		name += driver.PartSeparator
	}
	return query(ctx, db, func() (tallies []dispatch.Tally, _ error) {
		queues := map[string]bool{}
		for _, row := range inScope(db.registers, driver.Scope{Space: driver.SpaceItem, Name: name, Prefix: true}) {
			queues[txstore.Topic(row.Queue.Name)] = true
		}
		for queue := range queues {
			items := db.items(queue, now)
			t := dispatch.Tally{
				Queue: queue, Dead: len(items[dispatch.Dead]), Claimed: len(items[dispatch.Claimed]),
				Delayed: len(items[dispatch.Delayed]), Ready: len(items[dispatch.Ready]),
			}
			if t.Ready > 0 {
				oldest := slices.MinFunc(items[dispatch.Ready], func(a, b item) int { return cmp.Compare(a.Position, b.Position) })
				_, t.Oldest, _ = strings.Cut(oldest.Queue.Name, driver.PartSeparator)
			}
			tallies = append(tallies, t)
		}
		return tallies, nil
	})
}

// PageItems implements txstore.ItemOps. Its cursor is an offset.
func (db *DB) PageItems(ctx context.Context, request txstore.Page) (rows []txstore.Row, cursor string, err error) {
	offset, err := strconv.Atoi(cmp.Or(request.Cursor, "0"))
	if err != nil {
		return nil, "", err
	}
	err = db.exec(ctx, func() error {
		items := db.items(request.Queue, request.Now)[request.State]
		if items = items[min(offset, len(items)):]; len(items) > request.Limit {
			items, cursor = items[:request.Limit], strconv.Itoa(offset+request.Limit)
		}
		for _, it := range items {
			if request.Headers {
				it.Value = dispatch.WithoutValue(it.Value)
			}
			rows = append(rows, it.Row)
		}
		return nil
	})
	return rows, cursor, err
}

// ReadExcept implements txstore.ItemOps.
func (db *DB) ReadExcept(ctx context.Context, scope driver.Scope, queues []string) (txstore.Snapshot, error) {
	snapshot, err := db.Read(ctx, scope)
	snapshot.Rows = slices.DeleteFunc(snapshot.Rows, func(row txstore.Row) bool {
		return row.Queue.Space == driver.SpaceItem && slices.Contains(queues, txstore.Topic(row.Queue.Name))
	})
	return snapshot, err
}
