package redis

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockctl/lockctl/internal/batch"
	"github.com/lockctl/lockctl/internal/dispatch"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes/driver"
)

// This file has the operations on work queues. lua/item_index.lua describes the index that they use.

var (
	errIndexBehind = errors.New("the index of queue items is being updated")
	errIndexStale  = fmt.Errorf("%w: the index is out of date, and this client cannot write to it; "+
		"run \"lockctl ls\" on the master as a user who may write", dispatch.ErrUnsupported)
)

// dueLayout is the format of times in the item index. Its lexical order is chronological.
const dueLayout = "20060102150405.000000000"

func dueKey(t time.Time) string { return t.UTC().Format(dueLayout) }

// workQueue returns the escaped name of the work queue that an item or claim belongs to.
func workQueue(part driver.Queue) string { return escape(txstore.Topic(part.Name)) }

// createsItem reports whether a write adds an item to a work queue.
func createsItem(w txstore.Write) bool {
	return w.Register.Space == driver.SpaceItem && w.Old == 0 && w.Value != nil && strings.Contains(w.Register.Name, driver.PartSeparator)
}

func (o *ops) CreateItems(ctx context.Context, items []txstore.Write) ([]bool, error) {
	if len(items) == 0 {
		return nil, nil
	}
	rows, err := o.createItems(ctx, items, false)
	created := make([]bool, len(rows))
	for i, row := range rows {
		created[i] = row.Version != 0
	}
	return created, err
}

// createItems returns the Version and Created of each new item. The Version of an existing item is 0.
func (o *ops) createItems(ctx context.Context, items []txstore.Write, quiet bool) ([]txstore.Row, error) {
	if err := o.checkWrite(ctx, driver.SpaceItem); err != nil {
		return nil, err
	}
	first := slices.MinFunc(items, func(a, b txstore.Write) int { return a.Until.Compare(b.Until) }) // combined puts differ
	args := append(make([]string, 0, 3+2*len(items)), workQueue(items[0].Register), flag(quiet), expiryArg(first.Until))
	for _, item := range items {
		args = append(args, queueMember(item.Register), string(item.Value))
	}
	r, rows := o.write(ctx, createItemsScript, o.keys, args...), make([]txstore.Row, len(items))
	o.doubt.observe(*r.err)
	versions, now := r.list(), time.UnixMicro(r.number()).UTC()
	for i := range rows {
		rows[i].Version, rows[i].Created = uint64(versions.number()), now
	}
	return rows, *r.err
}

func (o *ops) SwapItems(ctx context.Context, swaps []batch.Swap, quiet bool) (applied []bool, _ error) {
	if err := o.checkWrite(ctx, driver.SpaceItem); err != nil {
		return nil, err
	}
	args := append(make([]string, 0, 2+4*len(swaps)), flag(quiet), expiryArg(swaps[0].Until))
	for _, s := range swaps {
		w := txstore.ItemWrite(s, quiet)
		args = append(args, queueMember(w.Register), decimal(w.Old), flag(s.InPlace), string(w.Value))
	}
	r, outcome := o.run(ctx, swapItemsScript, o.keys, args...)
	o.doubt.observe(*r.err)
	if outcome == "declined" {
		return nil, dispatch.ErrUnsupported
	}
	for list := r.list(); list.more(); {
		applied = append(applied, list.flag())
	}
	return applied, *r.err
}

func (o *ops) TakeItems(ctx context.Context, t txstore.Take) ([]txstore.TakenRows, []bool, error) {
	args := []string{
		t.Session, strconv.Itoa(t.Lane), decimal(t.Sequence), escape(t.Queue), strconv.Itoa(t.Limit), dueKey(t.Now), t.ID, string(t.Value), flag(t.Quiet),
		strconv.FormatInt(t.UntilMicros(), 10),
	}
	r := o.write(ctx, takeItemsScript, o.keys, appendCompletions(args, t.Completions)...)
	completed, _ := r.flags(len(t.Completions)) // r keeps the error
	taken := slices.Grow([]txstore.TakenRows(nil), len(r.elements)/4)
	for r.more() {
		n, member := r.number(), fields{r.text(), r.err}
		claim := txstore.Row{Key: member.key(), Created: time.UnixMicro(member.parse(r.text())).UTC()}
		claim.ID = t.ClaimID(int(n))
		item := r.row(queueMember(driver.Queue{Space: driver.SpaceItem, Name: claim.Queue.Name}))
		taken = append(taken, txstore.TakenRows{Claim: claim, Item: item.Row})
	}
	return taken, completed, *r.err
}

func (o *ops) CompleteItems(ctx context.Context, items []txstore.Completion, quiet bool) ([]bool, error) {
	if len(items) == 0 {
		return nil, nil
	}
	args := appendCompletions([]string{workQueue(items[0].Claim.Queue), flag(quiet)}, items)
	return o.write(ctx, completeItemsScript, o.keys, args...).flags(len(items))
}

func appendCompletions(args []string, items []txstore.Completion) []string {
	args = slices.Grow(args, 3*len(items))
	for _, item := range items {
		args = append(args, memberOf(item.Claim), item.Claim.ID, decimal(item.Version))
	}
	return args
}

// PeekItems never uses a replica, because a worker may exit if it finds the queue empty.
func (o *ops) PeekItems(ctx context.Context, queue string, now time.Time) (p txstore.Peeked, err error) {
	r, _ := o.run(ctx, peekItemsScript.onMaster, o.keys, escape(queue))
	p.Expiries, p.Ready = r.expiries(), r.flag()
	if due := r.text(); due != "" {
		p.Due, err = time.Parse(dueLayout, due)
		if err != nil {
			return p, errMalformed
		}
		p.Ready = p.Ready || !p.Due.After(now)
	}
	p.Claimed, p.Pause = r.flag(), r.row(queueMember(txstore.PauseRegister(queue))).Row
	if clock := time.UnixMicro(r.number()); p.Pause.Version != 0 {
		p.PauseAge = clock.Sub(p.Pause.Created)
	}
	return p, *r.err
}

// readIndex repeats a read until the item index is current. Each attempt does a step of maintenance.
func (o *ops) readIndex(ctx context.Context, s readScript, args ...string) *reply {
	for {
		if r := o.read(ctx, s, o.keys, args...); !errors.Is(*r.err, errIndexBehind) {
			return r
		}
	}
}

func (o *ops) TallyItems(ctx context.Context, name string, prefix bool, now time.Time) (tallies []dispatch.Tally, _ error) {
	if !prefix {
		name += driver.PartSeparator
	}
	for after := driver.SpaceItem + " " + escape(name); after != ""; {
		r := o.readIndex(ctx, tallyItemsScript, escape(name), dueKey(now), after)
		for page := r.list(); page.more(); {
			if t := page.list().itemTally(); t.Dead+t.Pending() > 0 {
				tallies = append(tallies, t)
			}
		}
		after = r.text()
		if *r.err != nil {
			return nil, *r.err
		}
	}
	slices.SortFunc(tallies, func(a, b dispatch.Tally) int { return strings.Compare(a.Queue, b.Queue) })
	return tallies, nil
}

func (r *reply) itemTally() (t dispatch.Tally) {
	t.Queue, t.Oldest, _ = strings.Cut((&fields{r.text(), r.err}).key().Queue.Name, driver.PartSeparator)
	t.Dead, t.Claimed, t.Delayed, t.Ready = int(r.number()), int(r.number()), int(r.number()), int(r.number())
	return t
}

func (o *ops) PageItems(ctx context.Context, p txstore.Page) (rows []txstore.Row, cursor string, _ error) {
	dueEnd := "w" + dueKey(p.Now) + "\xff"
	slots := map[dispatch.State]struct{ after, before string }{
		dispatch.Claimed: {"c", "d"}, dispatch.Dead: {"d", "e"}, dispatch.Ready: {"r", dueEnd}, dispatch.Delayed: {dueEnd, "x"},
	}[p.State]
	r := o.readIndex(ctx, pageItemsScript, escape(p.Queue), max(slots.after, p.Cursor), slots.before, strconv.Itoa(p.Limit), flag(p.Headers))
	for page := r.list(); page.more(); {
		rows = append(rows, page.row(page.text()).Row)
	}
	cursor = r.text()
	return rows, cursor, *r.err
}
