// Package compat runs the released commits beside the working tree. Each side reads what the other has stored, and they
// share locks, elections, queues, limits and the history during a rolling update.
package compat_test

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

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
	"github.com/lockctl/lockctl/zk"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// A backends function returns the URL of an unused backend.
type backends func(t *testing.T) string

// stores returns a function for each store that starts its server.
func stores() map[string]func(t *testing.T) backends {
	all := map[string]func(t *testing.T) backends{
		"etcd":       func(t *testing.T) backends { return roots("etcd://" + etcdtest.Start(t).Addr()) },
		"ZooKeeper":  func(t *testing.T) backends { return roots("zk://" + zkserver.Start(t, 1).Addrs()[0]) },
		"PostgreSQL": func(t *testing.T) backends { return databases(pgserver.Start(t)) },
		"SQLite":     func(*testing.T) backends { return sqliteFile },
		"Redis": func(*testing.T) backends {
			return func(t *testing.T) string { return "redis://" + redisserver.Start(t).Addr() }
		},
	}
	if !soak.On() {
		return all
	}
	all["MariaDB"] = func(t *testing.T) backends {
		s := mariaserver.Start(t)
		return func(t *testing.T) string { return "mysql://root@" + s.Addr() + "/" + s.Database(t) }
	}
	all["Redlock"] = func(*testing.T) backends {
		return func(t *testing.T) string {
			var addrs []string
			for range 3 {
				addrs = append(addrs, redisserver.Start(t).Addr())
			}
			return "redlock://" + strings.Join(addrs, ",")
		}
	}
	all["DynamoDB"] = func(*testing.T) backends {
		return func(t *testing.T) string {
			return "dynamodb://us-east-1/locks?endpoint=http://" + dynaserver.Start(t).Addr()
		}
	}
	return all
}

func roots(server string) backends {
	var last atomic.Int64
	return func(*testing.T) string { return fmt.Sprint(server, "/root", last.Add(1)) }
}

func databases(s *pgserver.Server) backends {
	return func(t *testing.T) string { return s.Database(t) }
}

func sqliteFile(t *testing.T) string { return "sqlite:" + filepath.Join(t.TempDir(), "test.db") }

func hasAllRecipes(url string) bool {
	return strings.HasPrefix(url, "etcd:") || strings.HasPrefix(url, "zk:")
}

func TestSideBySide(t *testing.T) {
	t.Parallel()
	now := buildPeer(t, checkout, "now")
	peers := map[string]programs{
		firstRelease:  {buildPeer(t, source(t, firstRelease), firstRelease, "firstrelease"), now},
		secondRelease: {buildPeer(t, source(t, secondRelease), secondRelease), now},
	}
	for name, start := range stores() {
		t.Run(name, func(t *testing.T) {
			backend := start(t)
			for commit, p := range peers {
				t.Run(commit, func(t *testing.T) {
					t.Parallel()
					sideBySide(t, backend, commit, p)
					if url := backend(t); hasAllRecipes(url) && commit == secondRelease {
						sharesRateLimit(t, url, p)
					}
				})
			}
		})
	}
	t.Run("History", func(t *testing.T) { testHistory(t, peers[secondRelease]) })
}

func sideBySide(t *testing.T, backend backends, commit string, p programs) {
	url := backend(t)
	var more func(t *testing.T, url string)
	if commit == firstRelease {
		more = storeMore
	}
	t.Run("OldStores", func(t *testing.T) { finds(t, url, p.old, p.now, nil) })
	t.Run("NewStores", func(t *testing.T) { finds(t, backend(t), p.now, p.old, more) })
	t.Run("RollingUpdate", func(t *testing.T) { replaces(t, url, p) })
	if commit == firstRelease || !hasAllRecipes(url) {
		return
	}
	t.Run("LaterData", func(t *testing.T) {
		for writer, reader := range map[string]string{p.old: p.now, p.now: p.old} {
			url := backend(t)
			run(t, writer, "store-later", url).says(t, "done")
			run(t, reader, "check-later", url).says(t, "done")
		}
	})
}

// finds has one program look for what the other has stored and holds, and for what more stores beside that.
func finds(t *testing.T, url, stores, looks string, more func(t *testing.T, url string)) {
	storing := run(t, stores, "store", url)
	storing.says(t, "stored")
	if more != nil {
		more(t, url)
	}
	run(t, looks, "check", url).says(t, "done")
	storing.end(t)
}

// storeMore adds data that 33a9585 does not know to a queue that it reads: a pause, which its workers ignore, and an item
// that has replaced another.
func storeMore(t *testing.T, url string) {
	ctx := context.Background()
	var c *recipes.Client
	var err error
	switch scheme, _, _ := strings.Cut(url, ":"); scheme {
	case "etcd":
		c, err = etcd.Dial(ctx, url, nil)
	case "zk":
		c, err = zk.Dial(ctx, url, nil)
	default:
		return
	}
	require.NoError(t, err)
	q, err := recipes.NewQueue[json.RawMessage](c, "v1/mails", nil)
	require.NoError(t, err)
	items, err := q.List(ctx)
	require.NoError(t, err)
	require.Len(t, items, 1)
	_, err = q.Put(ctx, items[0].Raw, &recipes.PutOptions{ID: items[0].ID, Replace: true})
	require.NoError(t, err)
	require.NoError(t, q.Pause(ctx, &recipes.PauseOptions{Reason: "maintenance"}))
	require.NoError(t, c.Close())
}

// replaces has two old processes work, and be replaced by new ones, one after the other.
func replaces(t *testing.T, url string, p programs) {
	dir := t.TempDir()
	everything := hasAllRecipes(url)
	work := func(program string) *process {
		w := run(t, program, "work", url, dir)
		w.says(t, "began mutex")
		if everything {
			w.says(t, "began queue")
		}
		return w
	}
	shared := func(among int, even bool) {
		if everything {
			t.Helper()
			sharesShards(t, dir, among, even)
		}
	}
	first, second := work(p.old), work(p.old)
	shared(2, false)
	third := work(p.now)
	shared(3, false)
	first.end(t)
	fourth := work(p.now)
	shared(3, false)
	second.end(t)
	shared(2, true)
	fifth := work(p.old) // a machine that goes back
	shared(3, false)
	fifth.end(t)
	third.end(t)
	shared(1, true)
	fourth.end(t)
	if !everything {
		return
	}
	tokens, err := filepath.Glob(filepath.Join(dir, "token-*"))
	require.NoError(t, err)
	require.Len(t, tokens, 10, "the burst of the limiter that they share")
}

// sharesShards waits until each shard is worked on, by so many processes, and evenly if they
// all can do that.
func sharesShards(t *testing.T, dir string, among int, even bool) {
	t.Helper()
	const shards = 32
	testwait.Eventually(t, fmt.Sprintf("%d processes to share all shards", among), func() bool {
		counts, total := map[string]int{}, 0
		for i := range shards {
			if pid, err := os.ReadFile(filepath.Join(dir, fmt.Sprint("shard-", i))); err == nil && len(pid) > 0 {
				counts[string(pid)]++
				total++
			}
		}
		for _, n := range counts {
			if even && n != shards/among {
				return false
			}
		}
		return total == shards && len(counts) == among
	})
}
