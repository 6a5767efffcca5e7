package sqlite

import (
	"context"
	"time"

	"github.com/lockctl/lockctl/internal/batch"
	"github.com/lockctl/lockctl/internal/dispatch"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes/driver"
)

// ofClaims selects the claims of the queue whose prefix is ?1, given the end of its range as ?2.
const ofClaims = "space = 'claim' AND name > ?1 AND name < ?2"

// prefixOf returns the start of the names of a queue's items and claims.
func prefixOf(queue string) []byte { return []byte(queue + driver.PartSeparator) }

// endOf returns the first name after those of a queue's items and claims.
func endOf(queue string) []byte { return []byte(queue + "\x01") }

func itemOf(claim txstore.Key) driver.Queue {
	return driver.Queue{Space: driver.SpaceItem, Name: claim.Queue.Name}
}

// TakeItems implements txstore.ItemOps.
func (o *ops) TakeItems(ctx context.Context, request txstore.Take) (_ []txstore.TakenRows, completed []bool, _ error) {
	taken, err := inSession(ctx, o, access{write: true}, func(op *operation) (taken []txstore.TakenRows, _ error) {
		completed = op.completeItems(request.Completions)
		if _, err := op.session(request.Session); err != nil && len(completed) > 0 {
			return nil, nil // an error would roll back the completions
		} else if err != nil {
			return nil, err
		}
		if op.advanceLane(request.Session, request.Lane, request.Sequence) {
			return op.takeItems(request), nil
		}
		for _, claim := range op.rows(selectRows+"WHERE session = ?1 AND id > ?2 || '.' AND id < ?2 || '/' ORDER BY revision", request.Session, request.ID) {
			item, _ := op.entry(txstore.Key{Queue: itemOf(claim.Key)})
			taken = append(taken, txstore.TakenRows{Claim: claim, Item: item})
		}
		return taken, nil
	})
	return taken, completed, explainIndex(err)
}

func (op *operation) takeItems(request txstore.Take) (taken []txstore.TakenRows) {
	if request.Limit == 0 || request.Late(op.now) || op.version(txstore.PauseRegister(request.Queue)) != 0 {
		return nil
	}
	prefix := prefixOf(request.Queue)
	op.exec("UPDATE {table}_entries SET updates = version WHERE rowid IN (SELECT rowid FROM {items} AND {wait} > '' AND {wait} <= ?2 LIMIT 1000)",
		prefix, dueText(request.Now))
	var s rowScanner
	op.each("SELECT "+rowColumns+" FROM {items} AND {wait} = '' AND {unclaimed} ORDER BY {rank}, {position}", []any{prefix}, s.dest(), func() bool {
		taken = append(taken, txstore.TakenRows{Item: s.row()})
		return len(taken) < request.Limit
	})
	for i := range taken {
		item, revision := &taken[i].Item, op.nextRevision()
		taken[i].Claim = txstore.Row{
			Key:     txstore.Key{Queue: driver.Queue{Space: driver.SpaceClaim, Name: item.Queue.Name}, Revision: revision, ID: request.ClaimID(i + 1)},
			Version: revision, Session: request.Session, Value: request.Value, Created: op.now,
		}
		op.insert(taken[i].Claim)
		op.log(txstore.Put, taken[i].Claim)
		if dispatch.ReadHeader(item.Value, item.Version).Fresh {
			item.Value = dispatch.FirstAttempt(item.Value, item.Version)
			item.Version = op.store(txstore.Write{Register: item.Queue, Old: item.Version, Value: item.Value}, revision).Version
		}
	}
	return taken
}

// PeekItems implements txstore.ItemOps.
func (o *ops) PeekItems(ctx context.Context, queue string, now time.Time) (txstore.Peeked, error) {
	return readItems(ctx, o, access{poll: true}, func(op *operation) txstore.Peeked {
		p := txstore.Peeked{Expiries: op.expiries()}
		var missing, wait string
		op.each("SELECT DISTINCT "+missingSession+" FROM {table}_entries e WHERE "+ofClaims+" AND session IS NOT NULL",
			[]any{prefixOf(queue), endOf(queue)}, []any{&missing}, func() bool {
				p.Claimed = true
				addMissing(&p.Expiries, missing)
				return true
			})
		if pause, paused := op.entry(txstore.Key{Queue: txstore.PauseRegister(queue)}); paused {
			p.Pause, p.PauseAge = pause, op.now.Sub(pause.Created)
		}
		if op.get("SELECT {wait} FROM {items} AND {wait} < ?2 AND {unclaimed} ORDER BY {wait} LIMIT 1", []any{prefixOf(queue), waitDead}, &wait) {
			p.Ready = wait <= dueText(now)
			p.Due, _ = time.Parse(dueLayout, wait) // polling finds the items behind a malformed time
		}
		return p
	})
}

// CompleteItems implements txstore.ItemOps.
func (o *ops) CompleteItems(ctx context.Context, items []txstore.Completion, _ bool) ([]bool, error) {
	return transact(ctx, o, access{write: true, create: true}, func(op *operation) ([]bool, error) { return op.completeItems(items), nil })
}

func (op *operation) completeItems(items []txstore.Completion) []bool {
	completed := make([]bool, len(items))
	for i, c := range items {
		completed[i] = op.deleteIfMatches(txstore.Write{Register: itemOf(c.Claim), Old: c.Version})
		if completed[i] {
			op.remove(c.Claim, txstore.Delete)
		}
	}
	return completed
}

// CreateItems implements txstore.ItemOps.
func (o *ops) CreateItems(ctx context.Context, items []txstore.Write) ([]bool, error) {
	return transact(ctx, o, access{write: true, create: true}, func(op *operation) ([]bool, error) { return op.createItems(items), nil })
}

func (op *operation) createItems(items []txstore.Write) []bool {
	created := make([]bool, len(items))
	for i, w := range items {
		created[i] = op.version(w.Register) == 0
		if created[i] {
			op.store(w, op.nextRevision())
		}
	}
	return created
}

// SwapItems implements txstore.ItemOps.
func (o *ops) SwapItems(ctx context.Context, swaps []batch.Swap, quiet bool) ([]bool, error) {
	return transact(ctx, o, access{write: true, create: true}, func(op *operation) ([]bool, error) {
		return batch.InOrder(swaps, func(i int) bool {
			w := txstore.ItemWrite(swaps[i], quiet)
			matches := op.version(w.Register) == w.Old
			if matches {
				op.store(w, op.nextRevision())
			}
			return matches
		}), nil
	})
}
