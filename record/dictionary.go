package record

import (
	"cmp"
	"context"
	"database/sql"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lockctl/lockctl/recipes"
)

const (
	// An idCache is cleared when it exceeds maxCachedIDs entries or is older than idCacheTTL.
	maxCachedIDs = 100_000
	idCacheTTL   = time.Hour
)

// An idCache caches the IDs of the rows that holds refer to. Each row records the hour of its last write and is kept
// for longer than idCacheTTL after that, so a cached ID always refers to an existing row.
type idCache struct {
	mu    sync.Mutex
	since time.Time       // when ids was created
	ids   map[int64]int64 // by hash
}

func (c *idCache) get(hash int64) (int64, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if wallClock().Sub(c.since).Abs() > idCacheTTL {
		c.ids = nil
	}
	id, ok := c.ids[hash]
	return id, ok
}

// put caches IDs. Call it only after their rows are committed.
func (c *idCache) put(ids map[int64]int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ids == nil || len(c.ids) > maxCachedIDs {
		c.since, c.ids = wallClock(), map[int64]int64{}
	}
	maps.Copy(c.ids, ids)
}

func (c *idCache) reset() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ids = nil
}

// wallClock returns the time without its monotonic reading, because only the wall clock advances during system sleep.
func wallClock() time.Time { return time.Now().Round(0) }

// A dictionary resolves the rows of one table that a transaction refers to. Its maps are keyed by the row's hash.
type dictionary struct {
	cache  *idCache
	upsert string          // the upsert statement
	rows   map[int64][]any // rows whose IDs are not cached
	ids    map[int64]int64 // the IDs of all added rows; complete after store
	stored map[int64]int64 // the IDs that store returned, to be cached after the commit
	links  bool            // the table has the column link
}

func newDictionary(cache *idCache, table string, columns ...string) *dictionary {
	return &dictionary{
		cache: cache, rows: map[int64][]any{}, ids: map[int64]int64{}, stored: map[int64]int64{},
		upsert: "INSERT INTO " + table + " AS t (hash, " + strings.Join(columns, ", ") + ") VALUES {rows} " +
			"ON CONFLICT (hash) DO UPDATE SET used = {greatest}(t.used, excluded.used) RETURNING hash, id",
	}
}

// add returns hash, and queues the row for store unless its ID is cached.
func (dict *dictionary) add(hash int64, columns ...any) int64 {
	if _, ok := dict.ids[hash]; ok || dict.rows[hash] != nil {
		return hash
	}
	if id, ok := dict.cache.get(hash); ok {
		dict.ids[hash] = id
		return hash
	}
	dict.rows[hash] = append([]any{hash}, columns...)
	return hash
}

// store upserts the queued rows and records their IDs.
func (dict *dictionary) store(ctx context.Context, tx *sql.Tx, d Dialect) error {
	rows := make([][]any, 0, len(dict.rows))
	for _, row := range dict.rows {
		rows = append(rows, row)
	}
	// Locking rows in a consistent order prevents deadlocks between writers.
	slices.SortFunc(rows, func(a, b []any) int { return cmp.Compare(a[0].(int64), b[0].(int64)) })
	return d.insert(ctx, tx, dict.upsert, rows, func(found *sql.Rows) error {
		var hash, id int64
		err := found.Scan(&hash, &id)
		dict.ids[hash], dict.stored[hash] = id, id
		return err
	})
}

func (dict *dictionary) committed() { dict.cache.put(dict.stored) }

func (dict *dictionary) owner(session string, o recipes.Owner) int64 {
	identity := []string{session, o.Program, o.Host, intBytes(o.PID), o.User, o.Label}
	columns := []any{blob(session), blob(o.Program), blob(o.Host), int64(o.PID), blob(o.User), blob(o.Label)}
	if dict.links {
		columns = append(columns, blobOrNull(o.Link))
		if o.Link != "" { // other owners keep the hash of earlier releases
			identity = append(identity, o.Link)
		}
	}
	return dict.add(hash(identity...), columns...)
}

func (dict *dictionary) object(backend int64, kind recipes.Kind, name string) int64 {
	return dict.add(hash(intBytes(int(backend)), string(kind), name), backend, blob(string(kind)), blob(name))
}
