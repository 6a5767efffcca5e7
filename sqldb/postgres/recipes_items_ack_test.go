package postgres_test

import (
	"database/sql"
	"fmt"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/sqldb/postgres"
)

// drain takes one item per request, and acknowledges it in the next. It returns the concatenated IDs.
func (q *itemQueue) drain(t *testing.T) (ids string) {
	t.Helper()
	for done := []txstore.Completion(nil); ; {
		q.sequence++
		taken, completed, err := q.TakeItems(t.Context(), txstore.Take{
			Session: "s", Sequence: q.sequence, Queue: "q", Limit: 1, Now: time.Now(), ID: fmt.Sprint(q.sequence), Completions: done,
		})
		require.NoError(t, err)
		require.Len(t, completed, len(done))
		require.NotContains(t, completed, false)
		if len(taken) == 0 {
			return ids
		}
		ids, done = ids+taken[0].Claim.Queue.Name[2:], []txstore.Completion{{Claim: taken[0].Claim.Key, Version: taken[0].Item.Version}}
	}
}

func testItemCommits(t *testing.T, q *itemQueue) {
	q.put(t, "", "a", "b", "c")
	exec(t, q.db, "DELETE FROM distributed_locks_changes")
	require.Equal(t, "abc", q.drain(t))
	require.Equal(t, 4, count(t, q.db, "(SELECT DISTINCT xid FROM distributed_locks_changes) commits"))
}

// testLastAckIsDurable checks a request that acknowledges an item and finds no other. One that does neither skips the flush.
func testLastAckIsDurable(t *testing.T, q *itemQueue) {
	q.put(t, "", "a")
	require.Equal(t, "a", q.take(t, 1))
	var claims string
	require.NoError(t, q.db.QueryRow(`SELECT json_build_array(json_build_object('i', 0, 'name', encode(name, 'hex'), 'revision', revision, 'id', id,
		'version', version)) FROM distributed_locks_entries WHERE space = 'claim'`).Scan(&claims))
	for i, want := range []string{"on", "off"} {
		tx := begin(t, q.db, "SET LOCAL synchronous_commit = on")
		_, err := tx.Exec(`SELECT distributed_locks_v1_ack_and_take('s', 0, $1, 'q', 1, 0, 'x', '', true, $2, 0)`, 10+i, claims)
		require.NoError(t, err)
		var got string
		require.NoError(t, tx.QueryRow("SHOW synchronous_commit").Scan(&got))
		require.Equal(t, want, got)
		require.NoError(t, tx.Commit())
	}
}

func begin(t *testing.T, db *sql.DB, statement string) *sql.Tx {
	t.Helper()
	tx, err := db.BeginTx(t.Context(), nil)
	require.NoError(t, err)
	_, err = tx.Exec(statement)
	require.NoError(t, err)
	return tx
}

// testConcurrentItemHints checks that only one of the transactions that overlap announces each kind of change.
func testConcurrentItemHints(t *testing.T, q *itemQueue) {
	ctx := testwait.Context(t)
	listener, err := pgx.Connect(ctx, q.url)
	require.NoError(t, err)
	defer func() { require.NoError(t, listener.Close(ctx)) }()
	channel := pgx.Identifier{postgres.HintChannel("distributed_locks")}.Sanitize()
	_, err = listener.Exec(ctx, "LISTEN "+channel)
	require.NoError(t, err)
	hintsOfOneItem := func() (hints string) {
		q.put(t, "", "a")
		require.Equal(t, "a", q.drain(t))
		exec(t, q.db, "NOTIFY "+channel)
		for {
			n, err := listener.WaitForNotification(ctx)
			require.NoError(t, err)
			if n.Payload == "" {
				return hints
			}
			hints += n.Payload[:1]
		}
	}
	require.Equal(t, "+==", hintsOfOneItem())
	for _, test := range []struct{ kind, queue, want string }{{"=", "q", "+"}, {"+", "q", "=="}, {"=", "other", "+=="}} {
		tx := begin(t, q.db, fmt.Sprintf("SELECT distributed_locks_v1_may_hint('%s', '%s')", test.kind, test.queue))
		require.Equal(t, test.want, hintsOfOneItem(), test)
		require.NoError(t, tx.Commit())
	}
}
