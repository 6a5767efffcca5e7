package routines

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockctl/lockctl/internal/batch"
	"github.com/lockctl/lockctl/internal/dispatch"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes/driver"
)

// Items implements txstore.ItemOps for a database that has the routines for work items. Embed it next to the Ops.
//
// Times are in Unix microseconds. A routine that cannot rely on the index of items changes nothing, and returns "unindexed",
// or "unsorted" if the index only lacks items that were written before an upgrade.
type Items struct {
	Base *Ops
	// Missing reports whether an error means that the called routine does not exist.
	Missing func(error) bool
	// IndexRemedy explains how to create the index of items.
	IndexRemedy string
	// CanSwap means that the Caller provides "swap_items". A stored routine that commits its own transaction cannot be part of it.
	CanSwap bool
	// AckAndTake is nil unless the database may have the routine "ack_and_take".
	AckAndTake *Optional
}

var _ txstore.ItemOps = Items{}

func (o Items) call(ctx context.Context, routine string, args ...any) (result, error) {
	r, err := o.Base.call(ctx, routine, args...)
	switch {
	case err != nil && o.Missing(err):
		return nil, fmt.Errorf("%w: the schema lacks a routine for work queues: %s", dispatch.ErrUnsupported, upgradeRemedy)
	case err != nil:
		return nil, err
	case r.find("unindexed").tag != "":
		return nil, fmt.Errorf("%w: the index of work items is missing or outdated: %s", dispatch.ErrUnsupported, o.IndexRemedy)
	case r.find("unsorted").tag != "":
		return nil, fmt.Errorf("%w: items from before the schema upgrade are not indexed yet: start a worker, or call Migrate", dispatch.ErrUnsupported)
	}
	return r, nil
}

// callUntil is like call, for a request with a txstore.Write.Until.
func (o Items) callUntil(ctx context.Context, until time.Time, routine string, args ...any) (result, error) {
	r, err := o.call(withUntil(ctx, until), routine, args...)
	if err == nil && len(r) == 0 {
		return nil, txstore.ErrExpired
	}
	return r, err
}

// jsonList encodes structs of strings and integers.
func jsonList[T any](list []T) string {
	text, _ := json.Marshal(list) // those always encode
	return string(text)
}

func hexName(name string) string { return hex.EncodeToString([]byte(name)) }

// PeekItems implements txstore.ItemOps. The result has the expiries, and those of these rows that apply: "ready"; "due", whose
// number is the time; "pause", whose number is its age; an "entry" for each session that has claims; and "inaccessible",
// whose text names a table of staged items that the user cannot read.
func (o Items) PeekItems(ctx context.Context, queue string, now time.Time) (txstore.Peeked, error) {
	r, err := o.call(ctx, "peek", []byte(queue), now.UnixMicro())
	pause := r.find("pause")
	peeked := txstore.Peeked{
		Expiries: r.expiries(), Ready: r.find("ready").tag != "", Claimed: r.find("entry").tag != "",
		Pause: pause.Row, PauseAge: time.Duration(pause.number) * time.Microsecond,
	}
	if due := r.find("due"); due.tag != "" {
		peeked.Due = time.UnixMicro(due.number).UTC()
	}
	if table := r.find("inaccessible").text; table != "" {
		peeked.Warning = StagedWarning(table) + ": " + StagedRemedy
	}
	return peeked, err
}

// StagedWarning describes the effect on a worker that cannot use the given table of staged items.
func StagedWarning(table string) string {
	return "this user cannot use the table " + table + ", so its workers can miss items that were enqueued in a transaction"
}

// StagedRemedy is the remedy for a StagedWarning.
const StagedRemedy = "grant SELECT, INSERT and DELETE on the table, or call Migrate if it is missing"

// A listedClaim is an element of the JSON array that is the first argument of CompleteItems.
type listedClaim struct {
	Index    int    `json:"i"`
	Name     string `json:"name"` // in hexadecimal
	Revision uint64 `json:"revision"`
	ID       string `json:"id"`
	Version  uint64 `json:"version"` // of the item
}

func listClaims(items []txstore.Completion) string {
	list := make([]listedClaim, len(items))
	for i, c := range items {
		list[i] = listedClaim{i, hexName(c.Claim.Queue.Name), c.Claim.Revision, c.Claim.ID, c.Version}
	}
	return jsonList(list)
}

// CompleteItems implements txstore.ItemOps. The result has a row "applied" for each match, whose number is its index.
func (o Items) CompleteItems(ctx context.Context, items []txstore.Completion, quiet bool) ([]bool, error) {
	r, err := o.call(ctx, "ack", listClaims(items), quiet)
	completed := make([]bool, len(items))
	for _, rec := range r {
		completed[rec.number] = true
	}
	return completed, err
}

// A listedItem is an element of the JSON array that is the first argument of CreateItems. The second argument is the
// concatenation of the values, which the server therefore need not decode.
type listedItem struct {
	Name  string `json:"name"`  // in hexadecimal
	Start int    `json:"start"` // of the value, counting from 1
	Size  int    `json:"size"`
}

// CreateItems implements txstore.ItemOps. The result has "written" if any item was created, and a row "exists" with the name of
// each other item.
func (o Items) CreateItems(ctx context.Context, items []txstore.Write) ([]bool, error) {
	list, values, size := make([]listedItem, len(items)), make([][]byte, len(items)), 0
	for i, w := range items {
		list[i], values[i] = listedItem{hexName(w.Register.Name), size + 1, len(w.Value)}, w.Value
		size += len(w.Value)
	}
	r, err := o.callUntil(ctx, items[0].Until, "put", jsonList(list), nonNull(slices.Concat(values...)))
	exists := map[string]bool{}
	for _, row := range r.rows("exists") {
		exists[row.Queue.Name] = true
	}
	created := make([]bool, len(items))
	for i, w := range items {
		created[i] = err == nil && !exists[w.Register.Name]
	}
	return created, err
}

// A listedSwap is like a listedItem, for SwapItems.
type listedSwap struct {
	listedItem
	Old     uint64 `json:"old"`
	InPlace bool   `json:"in_place"`
}

// SwapItems implements txstore.ItemOps. The result has a row for each swap that was handled, in order: "written" or "mismatch".
func (o Items) SwapItems(ctx context.Context, swaps []batch.Swap, quiet bool) (applied []bool, err error) {
	if !o.CanSwap {
		return nil, dispatch.ErrUnsupported
	}
	list, values := make([]listedSwap, len(swaps)), []byte{}
	for i, s := range swaps {
		w := txstore.ItemWrite(s, quiet)
		list[i] = listedSwap{listedItem{hexName(w.Register.Name), len(values) + 1, len(w.Value)}, w.Old, s.InPlace}
		values = append(values, w.Value...)
	}
	r, err := o.callUntil(ctx, swaps[0].Until, "swap_items", jsonList(list), values, quiet)
	for _, rec := range r {
		applied = append(applied, rec.tag == "written")
	}
	return applied, err
}

// itemRange returns the half-open range of the names of a queue's items.
func itemRange(queue string) (low, high string) { return queue + driver.PartSeparator, queue + "\x01" }

// TallyItems implements txstore.ItemOps. The first arguments are the half-open range of the items' names. For each queue, the
// result has a row "queue" with its name, whose value is the name of the oldest item. A row with a number follows for each
// dispatch.State.
func (o Items) TallyItems(ctx context.Context, name string, prefix bool, now time.Time) (tallies []dispatch.Tally, err error) {
	low, high := itemRange(name)
	if prefix {
		low, high = name, name+"\xff"
	}
	r, err := o.call(ctx, "tally", nonNull([]byte(low)), []byte(high), now.UnixMicro())
	for i, rec := range r {
		if rec.tag != "queue" {
			continue
		}
		count := func(state dispatch.State) int { return int(r[i:].find(string(state)).number) }
		_, oldest, _ := strings.Cut(string(rec.Value), driver.PartSeparator)
		tallies = append(tallies, dispatch.Tally{
			Queue: rec.Queue.Name, Oldest: oldest,
			Dead: count(dispatch.Dead), Claimed: count(dispatch.Claimed), Delayed: count(dispatch.Delayed), Ready: count(dispatch.Ready),
		})
	}
	return tallies, err
}

// PageItems implements txstore.ItemOps. The result has rows "item", whose text is the cursor after that item. It has fewer than
// the requested number only at the end.
func (o Items) PageItems(ctx context.Context, p txstore.Page) (rows []txstore.Row, cursor string, err error) {
	r, err := o.call(ctx, "page", []byte(p.Queue), string(p.State), p.Now.UnixMicro(), p.Cursor, int64(p.Limit+1), p.Headers)
	if len(r) > p.Limit {
		r, cursor = r[:p.Limit], r[p.Limit-1].text
	}
	rows = r.rows("item")
	for i := range rows {
		rows[i].Queue.Space = driver.SpaceItem
	}
	return rows, cursor, err
}

// A listedRange is a half-open range of names, in hexadecimal. It is empty unless Low is less than High.
type listedRange struct {
	Low  string `json:"low"`
	High string `json:"high"`
}

// ReadExcept implements txstore.ItemOps. The argument after the scope is a JSON array of the ranges to read in
// driver.SpaceItem. The result is that of Read.
func (o Items) ReadExcept(ctx context.Context, scope driver.Scope, queues []string) (txstore.Snapshot, error) {
	if len(queues) == 0 || scope.Space != "" && scope.Space != driver.SpaceItem {
		return o.Base.Read(ctx, scope)
	}
	var ranges []listedRange
	from, to := scopeRange(scope)
	for _, queue := range slices.Sorted(slices.Values(queues)) {
		low, high := itemRange(queue)
		ranges = append(ranges, listedRange{hexName(from), hexName(min(low, to))})
		from = max(from, high)
	}
	args := scopeArgs(scope, jsonList(append(ranges, listedRange{hexName(from), hexName(to)})))
	return o.Base.snapshot(func() (result, error) { return o.call(ctx, "read_except", args...) })
}
