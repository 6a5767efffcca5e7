package redis

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes/driver"
)

// read runs a script that changes nothing. Like a listing of leases, it uses a replica only if the address leads to one.
func (o *ops) read(ctx context.Context, s readScript, keys []string, args ...string) *reply {
	n := o.node
	if found := n.foundReplica.Load(); found == nil || time.Since(*found) >= redialInterval {
		r, outcome := o.run(ctx, s.onMaster, keys, args...)
		if outcome != "" {
			n.recordRole(false)
		}
		if refusalCode(*r.err) != "READONLY" {
			return r
		}
		n.foundReplica.Store(new(time.Now()))
		n.recordRole(true)
	}
	r, _ := o.run(ctx, s.anywhere, keys, args...)
	return r
}

// Locate never uses a replica, because its result can grant a lock.
func (o *ops) Locate(ctx context.Context, session string, key txstore.Key) (txstore.Position, error) {
	r, _ := o.run(ctx, locateScript.onMaster, o.keysFor(key.Queue), session, memberOf(key), key.ID)
	o.servers.ObserveRead(r.text())
	position := r.position()
	return position, *r.err
}

func (o *ops) Get(ctx context.Context, register driver.Queue) (txstore.Row, error) {
	member := queueMember(register)
	r := o.readConfirmed(ctx, getScript, register.Space, o.keys, member)
	row := r.row(member)
	return row.Row, *r.err
}

func (o *ops) Count(ctx context.Context, scope driver.Scope, _ int) (int, error) {
	if scope.Space == driver.SpaceRate || !(driver.Queue{Space: scope.Space}).IsRegister() { // the index has other members too
		snapshot, err := o.Read(ctx, scope)
		return len(slices.DeleteFunc(snapshot.Rows, func(r txstore.Row) bool { return r.ID != "" })), err
	}
	r := o.read(ctx, countScript, o.keys, scope.Space+" "+namePrefix(scope))
	n := r.number()
	return int(n), *r.err
}

func (o *ops) Probe(ctx context.Context, keys []txstore.Key) ([]txstore.State, txstore.Expiries, error) {
	args := make([]string, 0, 2*len(keys))
	for _, key := range keys {
		args = append(args, memberOf(key), key.ID)
	}
	r := o.read(ctx, probeScript, o.keys, args...)
	expiries, results, states := r.expiries(), r.list(), make([]txstore.State, len(keys))
	for i := range states {
		states[i] = txstore.State{Version: uint64(results.number()), Ahead: int(min(results.number(), txstore.MaxAhead))}
	}
	return states, expiries, *r.err
}

// keysInScope returns the keys for a read.
func (o *ops) keysInScope(scope driver.Scope) []string {
	if scope.Prefix {
		return o.keys
	}
	return o.keysFor(driver.Queue{Space: scope.Space, Name: scope.Name})
}

// errOvertaken is the error of a Read that could not be made consistent. It is safe to retry.
var errOvertaken = errors.New("the data changed faster than it could be listed")

func (o *ops) Read(ctx context.Context, scope driver.Scope) (txstore.Snapshot, error) {
	return o.ReadExcept(ctx, scope, nil)
}

// queueList returns the argument of the Lua function skipped_queue.
func queueList(queues []string) string {
	var list strings.Builder
	for _, queue := range queues {
		list.WriteString(" " + escape(queue+driver.PartSeparator))
	}
	return list.String()
}

// ReadExcept reads one page per request, so that it never blocks the server for long. If there are several pages, it then
// rereads the rows that have changed since the first.
func (o *ops) ReadExcept(ctx context.Context, scope driver.Scope, queues []string) (snapshot txstore.Snapshot, err error) {
	rows, pages, skipped := map[string]storedRow{}, 0, queueList(queues)
	for part, after := int64(1), ""; part != 0; pages++ {
		r := o.readConfirmed(ctx, pageScript, scope.Space, o.keysInScope(scope), scope.Space, namePrefix(scope), flag(scope.First && !scope.Prefix),
			strconv.FormatInt(part, 10), after, skipped)
		expiries, lease, cursor := r.expiries(), r.text(), r.text()
		for page := r.list(); page.more(); {
			member := page.text()
			rows[member] = page.row(member)
		}
		part, after = r.number(), r.text()
		o.servers.ObserveRead(r.text())
		if *r.err != nil {
			return snapshot, *r.err
		}
		snapshot.Next, snapshot.Expired = expiries.Next, append(snapshot.Expired, expiries.Expired...)
		snapshot.Lease, snapshot.Cursor = lease, cmp.Or(snapshot.Cursor, cursor)
	}
	if pages > 1 {
		if err := o.refresh(ctx, scope, skipped, &snapshot, rows); err != nil {
			return snapshot, err
		}
	}
	slices.Sort(snapshot.Expired)
	snapshot.Expired = slices.Compact(snapshot.Expired)
	_, text, _ := strings.Cut(snapshot.Cursor, ";@")
	now := (&fields{err: &err}).parse(text)
	for _, member := range slices.Sorted(maps.Keys(rows)) {
		if row := rows[member]; row.Version != 0 && !wrongKind(row.Row) && (row.deadline == 0 || row.deadline >= now) {
			snapshot.Rows = append(snapshot.Rows, row.Row)
		}
	}
	return snapshot, err
}

// refresh replays the log from the snapshot's cursor to its end, and replaces each changed row with the current one.
func (o *ops) refresh(ctx context.Context, scope driver.Scope, skipped string, snapshot *txstore.Snapshot, rows map[string]storedRow) error {
	for more := true; more; {
		r := o.read(ctx, changesScript, o.keysInScope(scope), scope.Space, namePrefix(scope), snapshot.Cursor, flag(true), skipped)
		expiries := r.expiries()
		snapshot.Next, snapshot.Expired = expiries.Next, append(snapshot.Expired, expiries.Expired...)
		snapshot.Lease, snapshot.Cursor = r.text(), r.text()
		for changes := r.list(); changes.more(); {
			change := changes.list()
			change.text() // the ID
			member := change.text()
			rows[member] = change.row(member)
		}
		r.list() // the expired registers
		more = r.flag()
		if errors.Is(*r.err, txstore.ErrCursorExpired) {
			return errOvertaken
		} else if *r.err != nil {
			return *r.err
		}
	}
	return nil
}

// A loggedChange is a change with its place in the order of all changes.
type loggedChange struct {
	txstore.Change
	revision, step int64 // the ID in the log
	at             int64 // in Unix microseconds
}

// Changes reads one page per request, until it has reached the ends of all logs in scope.
func (o *ops) Changes(ctx context.Context, scope driver.Scope, cursor string) (txstore.Batch, error) {
	batch := txstore.Batch{Cursor: cursor}
	var all []loggedChange
	var now int64
	for more := true; more; {
		r := o.read(ctx, changesScript, o.keys, scope.Space, namePrefix(scope), batch.Cursor, flag(false), "")
		batch.Expiries = r.expiries()
		r.text() // the lease
		batch.Cursor = r.text()
		for changes := r.list(); changes.more(); {
			all = append(all, changes.list().change())
		}
		for timers := r.list(); timers.more(); {
			all = append(all, timers.expiry())
		}
		more, now = r.flag(), r.number()
		if *r.err != nil {
			return txstore.Batch{}, *r.err
		}
		if len(all) > txstore.MaxChanges {
			return txstore.Batch{}, txstore.ErrCursorExpired
		}
	}
	slices.SortFunc(all, func(a, b loggedChange) int {
		return cmp.Or(cmp.Compare(a.revision, b.revision), cmp.Compare(a.step, b.step))
	})
	for _, c := range all {
		c.Age = time.Duration(now-c.at) * time.Microsecond
		if !wrongKind(c.Row) {
			batch.Changes = append(batch.Changes, c.Change)
		}
	}
	return batch, nil
}

func (o *ops) Evicted(ctx context.Context) (keys []txstore.Key, _ error) {
	for from := "-"; from != ""; {
		r := o.read(ctx, evictedScript, o.keys, from)
		for changes := r.list(); changes.more(); {
			keys = append(keys, changes.list().change().Key)
		}
		from = r.text()
		if *r.err != nil {
			return nil, *r.err
		}
	}
	return keys, nil
}

var _ txstore.RollbackDetector = (*ops)(nil)

func (o *ops) Undone(ctx context.Context, entries []txstore.Key) (undone []txstore.Key, _ error) {
	const pageSize = 256
	for page := range slices.Chunk(entries, pageSize) {
		revisions := make([]string, len(page))
		for i, key := range page {
			revisions[i] = decimal(key.Revision)
		}
		results := o.read(ctx, undoneScript, o.keys, revisions...).list()
		for _, key := range page {
			if results.flag() {
				undone = append(undone, key)
			}
		}
		if *results.err != nil {
			return nil, *results.err
		}
	}
	return undone, nil
}

// change reads a record of a log.
func (r *reply) change() (c loggedChange) {
	revision, step, _ := strings.Cut(r.text(), "-")
	member := r.text()
	f := fields{r.text(), r.err}
	c.revision, c.step = f.parse(revision), f.parse(step)
	c.Kind, c.at = txstore.ChangeKind(f.text()), f.number()
	c.Replaces, c.Row = uint64(f.number()), f.row(member).Row
	if c.Kind == "large" {
		c.Kind, c.Value = txstore.Put, nil
	}
	return c
}

// revisionsPerMillisecond is the rate at which revisions follow the server's clock.
const revisionsPerMillisecond = 100

// expiry reads a member of the expiring index whose deadline has passed. No script runs when a key expires, so the log
// lacks that change. It gets the last revision at which the key existed.
func (r *reply) expiry() (c loggedChange) {
	f := fields{strings.TrimPrefix(r.text(), "@"), r.err}
	deadline, version := f.number(), f.number()
	c.revision, c.step, c.at = max((deadline+1)*revisionsPerMillisecond-1, version+1), -1, deadline*1000
	c.Kind, c.Key, c.Version, c.Replaces = txstore.Delete, f.key(), uint64(c.revision), uint64(version)
	return c
}
