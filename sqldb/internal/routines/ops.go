package routines

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/sqldb"
)

// Each method calls one routine. Its comment names the rows of a successful result.

// OpenSession implements txstore.Ops. From version 2, the result is "server", whose text identifies the server.
func (o *Ops) OpenSession(ctx context.Context, session string, ttl time.Duration) error {
	r, err := o.call(ctx, "open", session, ttl.Microseconds())
	o.Failovers.Observe(r.find("server").text)
	return err
}

// Renew implements txstore.Ops. The result has "renewed", whose number is 1 for Renewal.Inbox, a row "lost" for each of
// Renewal.Lost, a row "owned" for each of Renewal.Entries, and the expiries. The text of "renewed" identifies the server.
func (o *Ops) Renew(ctx context.Context, session string, ttl time.Duration) (txstore.Renewal, error) {
	r, err := o.call(ctx, "renew", session, ttl.Microseconds())
	if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		o.Store.DropIdle()
		if o.Silent != nil {
			o.Silent()
		}
	}
	renewed, err := r.require("renewed", err)
	o.Failovers.Observe(renewed.text)
	renewal := txstore.Renewal{Expiries: r.expiries(), Lost: r.rows("lost"), Inbox: renewed.number == 1}
	for _, row := range r.rows("owned") {
		renewal.Entries = append(renewal.Entries, row.Key)
	}
	return renewal, err
}

// EndSession implements txstore.Ops. The result is "done" or "more", whose number counts the removed entries.
func (o *Ops) EndSession(ctx context.Context, session string, ifExpired bool) (removed int, done bool, err error) {
	r, err := o.call(ctx, "end", session, ifExpired)
	if errors.Is(err, sqldb.ErrReadOnly) {
		err = fmt.Errorf("%w: %w", driver.ErrRefused, err)
	}
	return int(r.find("more").number + r.find("done").number), r.find("done").tag != "", err
}

// Enter implements txstore.Ops. The result is a position. The last three arguments are NULL without a claim.
func (o *Ops) Enter(ctx context.Context, e txstore.Enter) (txstore.Position, error) {
	var space, old, value any
	if e.Claim != nil {
		space, old, value = e.Claim.Register.Space, int64(e.Claim.Old), e.Claim.Value
	}
	r, err := o.call(ctx, "enter", e.Session, int64(e.Lane), int64(e.Sequence),
		e.Queue.Space, []byte(e.Queue.Name), e.ID, nonNull(e.Value), e.Quiet, space, old, value)
	return r.position(err)
}

// nonNull keeps a nil value from becoming NULL.
func nonNull(value []byte) []byte {
	if value == nil {
		return []byte{}
	}
	return value
}

// keyArgs returns first, the arguments that identify an entry, and more.
func keyArgs(first any, key txstore.Key, more ...any) []any {
	return append([]any{first, key.Queue.Space, []byte(key.Queue.Name), int64(key.Revision), key.ID}, more...)
}

// Locate implements txstore.Ops. The result is a position.
// From version 2, the result for a lock also has "server".
func (o *Ops) Locate(ctx context.Context, session string, key txstore.Key) (txstore.Position, error) {
	r, err := o.call(ctx, "locate", keyArgs(session, key)...)
	o.Failovers.ObserveRead(r.find("server").text)
	return r.position(err)
}

// Join implements txstore.Ops. The result is "own".
func (o *Ops) Join(ctx context.Context, session string, key txstore.Key) (txstore.Row, error) {
	r, err := o.call(ctx, "join", keyArgs(session, key)...)
	own, err := r.require("own", err)
	return own.Row, err
}

// Update implements txstore.Ops. The result is "own".
func (o *Ops) Update(ctx context.Context, session string, key txstore.Key, sequence uint64, value []byte) (txstore.Row, error) {
	r, err := o.call(ctx, "update", keyArgs(session, key, int64(sequence), nonNull(value))...)
	own, err := r.require("own", err)
	return own.Row, err
}

// Leave implements txstore.Ops. The result is empty.
func (o *Ops) Leave(ctx context.Context, session string, key txstore.Key) error {
	_, err := o.call(ctx, "leave", keyArgs(session, key)...)
	return err
}

// Complete implements txstore.Ops. The result is empty.
func (o *Ops) Complete(ctx context.Context, key txstore.Key, w txstore.Write) error {
	_, err := o.call(ctx, "complete", keyArgs(w.Register.Space, key, int64(w.Old), w.Quiet)...)
	return err
}

// Swap implements txstore.Ops. The result is "written", with a version and a time. The row "conflict" has the register.
func (o *Ops) Swap(ctx context.Context, w txstore.Write) (txstore.Row, error) {
	var value any
	if w.Value != nil {
		value = w.Value
	}
	r, err := o.call(withUntil(ctx, w.Until), "swap", w.Register.Space, []byte(w.Register.Name), int64(w.Old), value, w.Quiet)
	conflict := errors.Is(err, driver.ErrConflict)
	if !w.Until.IsZero() && (err == nil && len(r) == 0 || conflict && r[0].Version == 0) {
		return txstore.Row{}, txstore.ErrExpired
	}
	if conflict {
		return r[0].Row, err
	}
	written, err := r.require("written", err)
	return written.Row, err
}

// A listedKey is an element of the JSON array that is the argument of Delete and Probe.
type listedKey struct {
	Index    int    `json:"i"`
	Space    string `json:"space"`
	Name     string `json:"name"`     // in hexadecimal
	Revision uint64 `json:"revision"` // for Delete, the expected version
	ID       string `json:"id"`
	Quiet    bool   `json:"quiet"`
}

// callWithList calls a routine with n keys.
func (o *Ops) callWithList(ctx context.Context, routine string, n int, key func(i int) (k txstore.Key, quiet bool)) (result, error) {
	list := make([]listedKey, n)
	for i := range list {
		k, quiet := key(i)
		list[i] = listedKey{i, k.Queue.Space, hexName(k.Queue.Name), k.Revision, k.ID, quiet}
	}
	return o.call(ctx, routine, jsonList(list))
}

// Delete implements txstore.Ops. The result has a row "deleted" for each match, whose number is its index.
func (o *Ops) Delete(ctx context.Context, writes []txstore.Write) ([]bool, error) {
	r, err := o.callWithList(ctx, "delete", len(writes), func(i int) (txstore.Key, bool) {
		return txstore.Key{Queue: writes[i].Register, Revision: writes[i].Old}, writes[i].Quiet
	})
	deleted := make([]bool, len(writes))
	for _, rec := range r {
		deleted[rec.number] = true
	}
	return deleted, err
}

// Probe implements txstore.Ops. The result has the expiries, and a row "state" for each key that exists. Its revision is
// the key's index, its version is State.Version, and its number is State.Ahead.
func (o *Ops) Probe(ctx context.Context, keys []txstore.Key) ([]txstore.State, txstore.Expiries, error) {
	r, err := o.callWithList(ctx, "probe", len(keys), func(i int) (txstore.Key, bool) { return keys[i], false })
	states := make([]txstore.State, len(keys))
	for _, rec := range r {
		if rec.tag == "state" {
			states[rec.Revision] = txstore.State{Version: rec.Version, Ahead: int(rec.number)}
		}
	}
	return states, r.expiries(), err
}

// Get implements txstore.Ops. The result is "entry", or empty.
func (o *Ops) Get(ctx context.Context, register driver.Queue) (txstore.Row, error) {
	r, err := o.call(ctx, "get", register.Space, []byte(register.Name))
	return r.find("entry").Row, err
}

// scopeArgs returns the arguments that select a scope, followed by more. They are the space, which is empty for all spaces,
// and the half-open range of the names. No name contains the byte 0xff, because names are UTF-8.
func scopeArgs(scope driver.Scope, more ...any) []any {
	from, to := scopeRange(scope)
	return append([]any{scope.Space, nonNull([]byte(from)), []byte(to)}, more...)
}

func scopeRange(scope driver.Scope) (from, to string) {
	if scope.Prefix {
		return scope.Name, scope.Name + "\xff"
	}
	return scope.Name, scope.Name + "\x00"
}

// Read implements txstore.Ops. The further arguments are the maximum number of entries, and whether the scope is one lock.
// The result has the expiries, a row "entry" for each of Snapshot.Rows, and rows "cursor" and "lease" with a text.
// A row "torn" means that the snapshot lacked a change before its cursor.
// From version 2, the result for one lock also has "server".
func (o *Ops) Read(ctx context.Context, scope driver.Scope) (txstore.Snapshot, error) {
	limit := int64(math.MaxInt64)
	if scope.First && !scope.Prefix {
		limit = 1
	}
	args := scopeArgs(scope, limit, scope.Space == driver.SpaceLock && !scope.Prefix)
	return o.snapshot(func() (result, error) { return o.call(ctx, "read", args...) })
}

// snapshot calls read until its result is consistent.
func (o *Ops) snapshot(read func() (result, error)) (txstore.Snapshot, error) {
	r, err := read()
	for r.find("torn").tag != "" {
		r, err = read()
	}
	o.Failovers.ObserveRead(r.find("server").text)
	cursor, err := r.require("cursor", err)
	return txstore.Snapshot{Expiries: r.expiries(), Rows: r.rows("entry"), Cursor: cursor.text, Lease: r.find("lease").text}, err
}

// Count implements txstore.Ops. The further argument is where to stop. The result is "count", with a number.
func (o *Ops) Count(ctx context.Context, scope driver.Scope, limit int) (int, error) {
	r, err := o.call(ctx, "count", scopeArgs(scope, 2*int64(min(limit, math.MaxInt32)))...)
	count, err := r.require("count", err)
	return int(count.number), err
}

// Changes implements txstore.Ops. The further arguments are the cursor and the maximum number of changes. The result has
// the expiries, a row "cursor", and the changes in order. A change's tag is its kind, and its number is its age in
// microseconds. For a register, its revision is Change.Replaces.
func (o *Ops) Changes(ctx context.Context, scope driver.Scope, cursor string) (txstore.Batch, error) {
	r, err := o.call(ctx, "changes", scopeArgs(scope, cursor, txstore.MaxChanges+1)...)
	next, err := r.require("cursor", err)
	batch := txstore.Batch{Expiries: r.expiries(), Cursor: next.text}
	for _, rec := range r {
		switch kind := txstore.ChangeKind(rec.tag); kind {
		case txstore.Put, txstore.Delete, txstore.Expire:
			change := txstore.Change{Kind: kind, Row: rec.Row, Age: time.Duration(rec.number) * time.Microsecond}
			if change.Queue.IsRegister() {
				change.Replaces, change.Revision = rec.Revision, 0
			}
			batch.Changes = append(batch.Changes, change)
		}
	}
	if len(batch.Changes) > txstore.MaxChanges {
		return txstore.Batch{}, txstore.ErrCursorExpired
	}
	return batch, err
}

// Evicted implements txstore.Ops with a plain query, so that it works with every version of the routines.
func (o *Ops) Evicted(ctx context.Context) (keys []txstore.Key, err error) {
	query := fmt.Sprintf("SELECT space, name, revision, id FROM (%s LIMIT %d) recent WHERE kind = 'expire' AND space = 'lock'", o.Log, txstore.MaxChanges)
	var r result
	err = o.Store.Do(ctx, func(conn *sql.Conn) error {
		rows, err := conn.QueryContext(ctx, query)
		if err != nil {
			return err
		}
		defer rows.Close()
		r, err = readResult(rows)
		return err
	})
	for _, rec := range r {
		keys = append(keys, rec.Key)
	}
	return keys, err
}

// LacksTable returns a txstore.Backend.LacksTable for the lock table, and the tables that add the given suffixes to its name.
func (o *Ops) LacksTable(suffixes ...string) func(context.Context) bool {
	return func(ctx context.Context) bool {
		tables := []string{o.Store.Table()}
		for _, suffix := range suffixes {
			tables = append(tables, o.Store.Table()+suffix)
		}
		err := o.Store.Do(ctx, func(conn *sql.Conn) error {
			_, err := conn.ExecContext(ctx, "SELECT 1 FROM "+strings.Join(tables, ", ")+" LIMIT 0")
			return err
		})
		return errors.Is(err, recipes.ErrNoStore)
	}
}

// Clock returns a txstore.Backend.Clock for an expression whose value is the server's time in Unix microseconds.
func (o *Ops) Clock(expression string) func(context.Context) (time.Time, error) {
	return func(ctx context.Context) (time.Time, error) {
		var micros int64
		err := o.Store.Do(ctx, func(conn *sql.Conn) error { return conn.QueryRowContext(ctx, "SELECT "+expression).Scan(&micros) })
		return time.UnixMicro(micros), err
	}
}

// pruneBudget is how long Prune keeps starting batches. One batch per call would not keep up with a busy work queue.
const pruneBudget = 500 * time.Millisecond

// Prune implements txstore.Ops. The result is empty, or "more" if another call would delete more.
func (o *Ops) Prune(ctx context.Context) error {
	for start := time.Now(); ; {
		if r, err := o.call(ctx, "prune"); r.find("more").tag == "" || time.Since(start) > pruneBudget {
			return err
		}
	}
}
