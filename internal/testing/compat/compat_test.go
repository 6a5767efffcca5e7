// Package compat tests the working tree against the released commits. Each version must read the other's data, and
// they must share locks, elections, queues, rate limits and the history during a rolling update.
//
// A stored format may change only by adding data that older versions can ignore. They ignore unknown JSON fields,
// spaces, tables and columns, and drop the fields if they rewrite a record. Some additions rely on more than that:
//
//   - On etcd, they ignore the value of a session key, and the deduplication keys under <root>/session/. They write
//     their own tombstones under <root>/void/ or <root>/dedup/.
//   - On SQL databases and Redis, they see a joint lease as an ordinary one. A SQL database maintains the held index
//     and the first_token trigger for them.
//   - On DynamoDB, they compare recordVersionNumber only for equality, as the AWS lock client does.
//   - In the history, they see the id: and claim: rows of lockctl_backends as additional backends and aliases, and keep
//     recording under the address.
package compat_test

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/testing/dynaserver"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/mariaserver"
	"github.com/lockctl/lockctl/internal/testing/pgserver"
	"github.com/lockctl/lockctl/internal/testing/redisserver"
	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/redis"
	"github.com/lockctl/lockctl/sqldb/mysql"
	"github.com/lockctl/lockctl/sqldb/postgres"
	"github.com/lockctl/lockctl/sqldb/sqlite"
	"github.com/lockctl/lockctl/zk"
)

// A backendFactory returns the URL of an unused backend.
type backendFactory func(t *testing.T) string

// stores returns, for each store, a function that starts its server.
func stores() map[string]func(t *testing.T) backendFactory {
	all := map[string]func(t *testing.T) backendFactory{
		"etcd":       func(t *testing.T) backendFactory { return roots("etcd://" + etcdtest.Start(t).Addr()) },
		"ZooKeeper":  func(t *testing.T) backendFactory { return roots("zk://" + zkserver.Start(t, 1).Addrs()[0]) },
		"PostgreSQL": func(t *testing.T) backendFactory { return databases(pgserver.Start(t)) },
		"SQLite":     func(*testing.T) backendFactory { return sqliteFile },
		"Redis": func(*testing.T) backendFactory {
			return func(t *testing.T) string { return "redis://" + redisserver.Start(t).Addr() }
		},
	}
	if !soak.On() {
		return all
	}
	all["MariaDB"] = func(t *testing.T) backendFactory {
		s := mariaserver.Start(t)
		return func(t *testing.T) string { return "mysql://root@" + s.Addr() + "/" + s.Database(t) }
	}
	all["Redlock"] = func(*testing.T) backendFactory {
		return func(t *testing.T) string {
			var addrs []string
			for range 3 {
				addrs = append(addrs, redisserver.Start(t).Addr())
			}
			return "redlock://" + strings.Join(addrs, ",")
		}
	}
	all["DynamoDB"] = func(*testing.T) backendFactory {
		return func(t *testing.T) string {
			return "dynamodb://us-east-1/locks?endpoint=http://" + dynaserver.Start(t).Addr()
		}
	}
	return all
}

func roots(server string) backendFactory {
	var last atomic.Int64
	return func(*testing.T) string { return fmt.Sprint(server, "/root", last.Add(1)) }
}

func databases(s *pgserver.Server) backendFactory {
	return func(t *testing.T) string { return s.Database(t) }
}

func sqliteFile(t *testing.T) string { return "sqlite:" + filepath.Join(t.TempDir(), "test.db") }

// recipesPrefix marks the URL of a database for which a peer uses the full client instead of the lease client.
const recipesPrefix = "recipes+"

func withRecipes(database backendFactory) backendFactory {
	return func(t *testing.T) string { return recipesPrefix + database(t) }
}

func hasAllRecipes(url string) bool {
	return strings.HasPrefix(url, "etcd:") || strings.HasPrefix(url, "zk:") || strings.HasPrefix(url, recipesPrefix)
}

// dial returns the working tree's full client, which is closed when the test ends.
func dial(t *testing.T, url string) (c *recipes.Client) {
	t.Helper()
	var err error
	url = strings.TrimPrefix(url, recipesPrefix)
	switch scheme, _, _ := strings.Cut(url, ":"); scheme {
	case "etcd":
		c, err = etcd.Dial(t.Context(), url, nil)
	case "zk":
		c, err = zk.Dial(t.Context(), url, nil)
	case "postgres":
		c, err = postgres.DialRecipes(t.Context(), url, nil)
	case "mysql":
		c, err = mysql.DialRecipes(t.Context(), url, nil)
	case "sqlite":
		c, err = sqlite.DialRecipes(t.Context(), url, nil)
	default:
		c, err = redis.DialRecipes(t.Context(), url, nil)
	}
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return c
}

func TestSideBySide(t *testing.T) {
	peers := map[string]programs{}
	for _, commit := range releases {
		peers[commit] = programs{buildPeer(t, commit), buildPeer(t, workingTree)}
	}
	t.Parallel()
	for name, start := range stores() {
		t.Run(name, func(t *testing.T) {
			backend := start(t)
			for commit, p := range peers {
				t.Run(commit, func(t *testing.T) {
					t.Parallel()
					checkSideBySide(t, backend, commit, p)
				})
				if commit == firstRelease || commit == secondRelease || !slices.Contains(databaseStores, name) {
					continue
				}
				t.Run(commit+"-recipes", func(t *testing.T) {
					t.Parallel()
					full := withRecipes(backend)
					checkSideBySide(t, full, commit, p)
					t.Run("History", func(t *testing.T) { newHistory(full(t), sqliteFile(t), p).share(t, p.old, p.current) })
				})
			}
		})
	}
	t.Run("History", func(t *testing.T) {
		backend := roots("etcd://" + etcdtest.Start(t).Addr())
		kinds := map[string]backendFactory{"SQLite": sqliteFile, "PostgreSQL": databases(pgserver.Start(t))}
		for _, commit := range releases[1:] {
			t.Run(commit, func(t *testing.T) { testHistory(t, backend, kinds, commit, peers[commit]) })
		}
	})
}

// forEachFullStore runs test in parallel on each store, with a factory for backends that have every recipe.
func forEachFullStore(t *testing.T, test func(t *testing.T, backend backendFactory)) {
	for name, start := range stores() {
		if name != "etcd" && name != "ZooKeeper" && !slices.Contains(databaseStores, name) {
			continue
		}
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			backend := start(t)
			if slices.Contains(databaseStores, name) {
				backend = withRecipes(backend)
			}
			test(t, backend)
		})
	}
}

// eachOrder runs test twice, so that each version is the first to use a backend and creates its schema.
func (p programs) eachOrder(t *testing.T, test func(t *testing.T, first, second string)) {
	t.Run("OldFirst", func(t *testing.T) { test(t, p.old, p.current) })
	t.Run("NewFirst", func(t *testing.T) { test(t, p.current, p.old) })
}

func checkSideBySide(t *testing.T, backend backendFactory, commit string, p programs) {
	url := backend(t)
	var more func(t *testing.T, url string)
	if commit == firstRelease && hasAllRecipes(url) {
		more = storeMore
	}
	t.Run("OldStores", func(t *testing.T) { checkReads(t, url, p.old, p.current, nil) })
	t.Run("NewStores", func(t *testing.T) { checkReads(t, backend(t), p.current, p.old, more) })
	t.Run("RollingUpdate", func(t *testing.T) { checkRollingUpdate(t, url, p) })
	if !hasAllRecipes(url) {
		t.Run("TokensAfterPrune", func(t *testing.T) { checkTokensAfterPrune(t, backend(t), p.old) })
		return
	}
	if commit == firstRelease {
		return
	}
	t.Run("RateLimit", func(t *testing.T) { checkSharedRateLimit(t, backend(t), p) })
	t.Run("Permits", func(t *testing.T) { checkSharedPermits(t, backend(t), p) })
	t.Run("LaterData", func(t *testing.T) {
		for writer, reader := range map[string]string{p.old: p.current, p.current: p.old} {
			url := backend(t)
			run(t, writer, "store-later", url).waitForLine(t, "done")
			run(t, reader, "check-later", url).waitForLine(t, "done")
		}
	})
}

// checkReads stores and holds objects with the writer program, and verifies them with the reader program. If more is
// not nil, it runs in between.
func checkReads(t *testing.T, url, writer, reader string, more func(t *testing.T, url string)) {
	storing := run(t, writer, "store", url)
	storing.waitForLine(t, "stored")
	if more != nil {
		more(t, url)
	}
	run(t, reader, "check", url).waitForLine(t, "done")
	storing.stop(t)
}

// storeMore adds data that v0.0.1 does not understand to a queue that it reads: a pause, which its workers ignore,
// and a replaced item.
func storeMore(t *testing.T, url string) {
	ctx, c := t.Context(), dial(t, url)
	q, err := recipes.NewQueue[json.RawMessage](c, "v1/mails", nil)
	require.NoError(t, err)
	items, err := q.List(ctx)
	require.NoError(t, err)
	require.Len(t, items, 1)
	_, err = q.Put(ctx, items[0].Raw, &recipes.PutOptions{ID: items[0].ID, Replace: true})
	require.NoError(t, err)
	require.NoError(t, q.Pause(ctx, &recipes.PauseOptions{Reason: "maintenance"}))
}

// checkRollingUpdate starts two old processes and replaces them with new ones, one at a time.
func checkRollingUpdate(t *testing.T, url string, p programs) {
	dir := t.TempDir()
	allRecipes := hasAllRecipes(url)
	work := func(program string) *process {
		w := run(t, program, "work", url, dir)
		w.waitForLine(t, "began mutex")
		if allRecipes {
			w.waitForLine(t, "began queue")
		}
		return w
	}
	awaitShards := func(processes int, even bool) {
		if allRecipes {
			t.Helper()
			waitForShards(t, dir, processes, even)
		}
	}
	first, second := work(p.old), work(p.old)
	awaitShards(2, false)
	third := work(p.current)
	awaitShards(3, false)
	first.stop(t)
	fourth := work(p.current)
	awaitShards(3, false)
	second.stop(t)
	awaitShards(2, true)
	fifth := work(p.old) // a rollback on one machine
	awaitShards(3, false)
	fifth.stop(t)
	third.stop(t)
	awaitShards(1, true)
	fourth.stop(t)
	if !allRecipes {
		return
	}
	tokens, err := filepath.Glob(filepath.Join(dir, "token-*"))
	require.NoError(t, err)
	require.Len(t, tokens, 10, "the burst of the shared limiter")
}

// waitForShards waits until all shards are spread over the given number of processes. If even is set, the processes
// must have equal shares.
func waitForShards(t *testing.T, dir string, processes int, even bool) {
	t.Helper()
	const shards = 32
	testwait.Eventually(t, fmt.Sprintf("%d processes to share all shards", processes), func() bool {
		counts, total := map[string]int{}, 0
		for i := range shards {
			if pid, err := os.ReadFile(filepath.Join(dir, fmt.Sprint("shard-", i))); err == nil && len(pid) > 0 {
				counts[string(pid)]++
				total++
			}
		}
		for _, n := range counts {
			if even && n != shards/processes {
				return false
			}
		}
		return total == shards && len(counts) == processes
	})
}
