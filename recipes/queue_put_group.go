package recipes

import (
	"context"
	"errors"
	"slices"

	"github.com/lockctl/lockctl/internal/batch"
	"github.com/lockctl/lockctl/internal/concurrency/parallel"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes/driver"
)

// groupReaders is the number of items that PutMany reads concurrently before it replaces them.
const groupReaders = 8

// A putGroup is items of a bulkPut that are encoded together. Each request writes a batch, which is a prefix of the group.
type putGroup struct {
	indexes []int        // into bulkPut.items
	swaps   []batch.Swap // for an item with PutOptions.Replace, Value is nil until the stored item has been read
}

// putGroup puts the items of g, until it fails or the driver turns out not to support batches.
func (p *bulkPut[T]) putGroup(ctx context.Context, g putGroup) error {
	room := reservation{}
	defer room.release(&p.queue.limit)
	for backoff := (retry.Backoff{}); len(g.swaps) > 0 && p.batches(); {
		if err := p.interrupted(ctx); err != nil {
			return err
		}
		if err := p.readReplaced(ctx, g); err != nil {
			return err
		}
		handled, err := p.putBatch(ctx, g, &room)
		if err != nil {
			return err
		}
		before := len(g.swaps)
		if g = p.unfinished(g, handled); len(g.swaps) == before {
			backoff.Wait(ctx)
		} else {
			backoff.Reset()
		}
	}
	return nil
}

// unfinished returns g without the finished items among its first n. The others had a conflict, and must be read again. It
// doesn't modify g, which a request without a reply may still use.
func (p *bulkPut[T]) unfinished(g putGroup, n int) putGroup {
	var again putGroup
	for k, i := range g.indexes[:n] {
		if !p.done(i) {
			again.indexes, again.swaps = append(again.indexes, i), append(again.swaps, batch.Swap{Old: driver.Entry{Queue: g.swaps[k].Old.Queue}})
		}
	}
	if len(again.swaps) == 0 {
		return putGroup{g.indexes[n:], g.swaps[n:]}
	}
	return putGroup{append(again.indexes, g.indexes[n:]...), append(again.swaps, g.swaps[n:]...)}
}

// readReplaced completes the swaps that have no Value. As in Queue.replace, the claims are read after the items, so a claim that
// it misses makes the swap fail.
func (p *bulkPut[T]) readReplaced(ctx context.Context, g putGroup) error {
	var unread []int
	for k := range g.swaps {
		if g.swaps[k].Value == nil {
			unread = append(unread, k)
		}
	}
	if err := p.readItems(ctx, g.swaps, unread); err != nil {
		return err
	}
	claims, err := p.readClaims(ctx, g.swaps, unread)
	if err != nil {
		return err
	}
	for _, k := range unread {
		s, rec := &g.swaps[k], p.record(g.indexes[k])
		if s.Replaces() {
			rec.supersede(describeItem(s.Old, claims[s.Old.Queue]))
		}
		s.Value, s.InPlace = rec.encode(), rec.First != 0
	}
	return nil
}

// readItems sets Old for the swaps at the given positions.
func (p *bulkPut[T]) readItems(ctx context.Context, swaps []batch.Swap, positions []int) error {
	return mapError(parallel.For(ctx, len(positions), groupReaders, func(ctx context.Context, i int) (err error) {
		s := &swaps[positions[i]]
		s.Old, err = p.queue.client.readValue(ctx, s.Old.Queue)
		return err
	}))
}

// readClaims returns the claims on the items that the swaps at the given positions replace, by the item's register.
func (p *bulkPut[T]) readClaims(ctx context.Context, swaps []batch.Swap, positions []int) (map[driver.Queue][]driver.Entry, error) {
	existing := slices.DeleteFunc(slices.Clone(positions), func(k int) bool { return !swaps[k].Replaces() })
	scope, claims := p.queue.scope(driver.SpaceClaim), map[driver.Queue][]driver.Entry{}
	switch len(existing) {
	case 0:
		return claims, nil
	case 1:
		scope.Name, scope.Prefix = swaps[existing[0]].Old.Queue.Name, false
	}
	entries, err := p.queue.client.list(ctx, scope)
	for _, e := range entries {
		item := driver.Queue{Space: driver.SpaceItem, Name: e.Queue.Name}
		claims[item] = append(claims[item], e)
	}
	return claims, err
}

// A reservation is the room for a group's new items. It outlasts a batch, because short batches would each count the queue.
type reservation struct {
	items int
	full  error // why there is no more room, or nil
}

func (r *reservation) release(limit *sizeLimit) {
	if r.items > 0 {
		limit.refund(r.items)
	}
	*r = reservation{}
}

// admit returns the length of the longest prefix of swaps whose new items fit into the queue. It is 0 only if r.full is set.
func (p *bulkPut[T]) admit(ctx context.Context, swaps []batch.Swap, r *reservation) (n int, err error) {
	added := 0
	for _, s := range swaps {
		if !s.Replaces() {
			added++
		}
	}
	if added > 0 && r.items == 0 && r.full == nil {
		r.items, err = p.queue.reserveUpTo(ctx, added)
		if errors.Is(err, ErrFull) {
			r.full = err
		} else if err != nil {
			return 0, err
		}
	}
	for left := r.items; n < len(swaps) && (swaps[n].Replaces() || left > 0); n++ {
		if !swaps[n].Replaces() {
			left--
		}
	}
	return n, nil
}

// putBatch handles a prefix of g that is not empty, and returns its length. A replacement that had a conflict remains PutNotSent.
func (p *bulkPut[T]) putBatch(ctx context.Context, g putGroup, room *reservation) (handled int, err error) {
	n, err := p.admit(ctx, g.swaps, room)
	if err != nil {
		return 0, err
	} else if n == 0 {
		return 1, p.skipExisting(ctx, g.indexes[0], room.full)
	}
	applied, err := p.send(ctx, g.swaps[:n])
	declined := errors.Is(err, batch.ErrDeclined)
	n = len(applied)
	if declined {
		n = 1
	}
	switch g = (putGroup{g.indexes[:n], g.swaps[:n]}); {
	case declined && !p.items[g.indexes[0]].Options.Replace:
		room.release(&p.queue.limit)
		return 1, p.putOne(ctx, g.indexes[0])
	case declined:
		err = p.replaceAlone(ctx, g.indexes[0], g.swaps[0], false)
	case notApplied(err), n == 0:
		return 0, err
	case err != nil:
		err = p.resolve(ctx, g, err)
	default:
		err = p.confirm(ctx, g, applied)
	}
	for k, i := range g.indexes {
		if status := p.outcomes[i].Status; !g.swaps[k].Replaces() && (status == PutAdded || status == PutUnknown) {
			room.items--
		}
	}
	return len(g.indexes), err
}

// skipExisting skips an item that a full queue already has, and otherwise returns full.
func (p *bulkPut[T]) skipExisting(ctx context.Context, i int, full error) error {
	if p.items[i].Options.Replace { // it has just been found missing
		return full
	}
	existing, err := p.queue.findInFull(ctx, p.outcomes[i].ID, full)
	if err == nil {
		p.outcomes[i].Status = p.statusBeside(i, readRecord(existing).Value)
	}
	return err
}

// send is batch.Store.SwapBatch for any driver, but never returns errors.ErrUnsupported. It prefers a driver.BatchCreator, whose
// batches are larger and cheaper.
func (p *bulkPut[T]) send(ctx context.Context, swaps []batch.Swap) ([]bool, error) {
	creations := slices.IndexFunc(swaps, batch.Swap.Replaces)
	if creations < 0 {
		creations = len(swaps)
	}
	if p.swapper != nil && (p.creator == nil || creations < len(swaps)) {
		if applied, err := p.swapper.SwapBatch(ctx, swaps); !errors.Is(err, errors.ErrUnsupported) {
			return applied, err
		}
		p.swapper = nil
	}
	if p.creator == nil || creations == 0 {
		return nil, batch.ErrDeclined
	}
	entries := make([]driver.Entry, creations)
	for k, s := range swaps[:creations] {
		entries[k] = driver.Entry{Queue: s.Old.Queue, Value: s.Value}
	}
	created, err := p.creator.CreateBatch(ctx, entries)
	switch {
	case errors.Is(err, errors.ErrUnsupported):
		p.creator = nil
		return nil, batch.ErrDeclined
	case err != nil:
		return make([]bool, creations), err
	}
	return created, nil
}

// confirm records the reply to a batch, and compares the new items that were not written with the existing ones.
func (p *bulkPut[T]) confirm(ctx context.Context, g putGroup, applied []bool) error {
	var unequal []int // the positions of the items whose values may differ
	for k, i := range g.indexes {
		switch {
		case applied[k], p.generated(i): // only a duplicate of the request can have used a generated ID
			p.outcomes[i].Status = PutAdded
		case p.items[i].Options.KeepExisting:
			p.outcomes[i].Status = PutSkipped
		case !p.items[i].Options.Replace:
			unequal = append(unequal, k)
		}
	}
	swaps := slices.Clone(g.swaps)
	if err := p.readItems(ctx, swaps, unequal); err != nil {
		return err
	}
	for _, k := range unequal {
		i := g.indexes[k]
		if existing := swaps[k].Old; existing.ID != "" {
			p.outcomes[i].Status = p.statusBeside(i, readRecord(existing).Value)
		} else if err := p.putOne(ctx, i); err != nil { // a worker has just finished the item, whose value is unknown
			return err
		}
	}
	return nil
}

// resolve determines the outcomes of a batch that got no reply, and returns an error if one remains unknown. It does not resend
// the batch, which would repeat the items that workers have finished since.
func (p *bulkPut[T]) resolve(ctx context.Context, g putGroup, noReply error) error {
	for _, i := range g.indexes {
		p.outcomes[i].Status = PutUnknown
	}
	last, err := p.lookUp(ctx, g)
	if err != nil {
		return noReply
	}
	// A batch is atomic, so it has reached every item up to the last one that was found. It has also reached the later ones,
	// unless it may have stopped after a replacement; see batch.InOrder.
	reachedAll := last >= 0
	for k, i := range g.indexes {
		if outcome := &p.outcomes[i]; outcome.Status != PutUnknown {
			continue
		} else if g.swaps[k].Replaces() {
			reachedAll = false
		} else if !p.items[i].Options.Replace && (k < last || reachedAll) {
			outcome.Status = PutAdded // if it is missing, a worker has finished it
		}
	}
	// A missing replacement may have had a conflict instead. Repeating it alone is safe if it expects a version, which never recurs.
	for k, i := range g.indexes {
		if p.outcomes[i].Status != PutUnknown {
			continue
		}
		if !g.swaps[k].Replaces() || p.replaceAlone(ctx, i, g.swaps[k], true) != nil {
			return noReply
		}
	}
	return nil
}

// replaceAlone sends the swap of an item with PutOptions.Replace. retried indicates that a batch may have applied it.
func (p *bulkPut[T]) replaceAlone(ctx context.Context, i int, s batch.Swap, retried bool) error {
	rec := p.record(i)
	added, err := p.queue.overwrite(ctx, s.Old, s.Value, &rec, retried)
	switch outcome := &p.outcomes[i]; {
	case added:
		outcome.Status = PutAdded
	case err == nil:
		outcome.Status = PutNotSent
	case errors.Is(err, errOutcomeUnknown):
		outcome.Status = PutUnknown
	}
	return err
}

// lookUp records the outcomes that the stored items prove. It returns the position of the last item that the batch has written, or -1.
func (p *bulkPut[T]) lookUp(ctx context.Context, g putGroup) (last int, _ error) {
	last = -1
	for k, i := range slices.Backward(g.indexes) { // workers remove the last item last
		if last >= 0 && p.generated(i) {
			continue
		}
		present, err := p.queue.client.readValue(ctx, g.swaps[k].Old.Queue)
		switch rec := p.record(i); {
		case err != nil:
			return last, err
		case rec.samePut(present):
			p.outcomes[i].Status, last = PutAdded, max(last, k)
		case present.ID != "" && !p.items[i].Options.Replace:
			p.outcomes[i].Status = p.statusBeside(i, readRecord(present).Value)
		}
	}
	return last, nil
}
