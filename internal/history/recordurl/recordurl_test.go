package recordurl_test

import (
	"context"
	"crypto/sha256"
	"database/sql"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/lockctl/lockctl/internal/history/recordurl"
	"github.com/lockctl/lockctl/internal/testing/pgserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
	"github.com/lockctl/lockctl/record"
	"github.com/lockctl/lockctl/sqldb"
	"github.com/lockctl/lockctl/sqldb/sqlite"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestReadersDoNotModifySQLiteFiles(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	file := filepath.Join(dir, "a record?#%.db")
	address := "sqlite:" + filepath.ToSlash(dir) + "/a%20record%3F%23%25.db"
	readOnly := &recordurl.Options{Options: record.Options{ReadOnly: true}}
	_, err := recordurl.Open(t.Context(), address, readOnly)
	require.ErrorIs(t, err, recipes.ErrNoStore)
	require.NoFileExists(t, file)

	r, err := recordurl.Open(t.Context(), address+"?keep=90d&size=10GiB", nil)
	require.NoError(t, err)
	require.FileExists(t, file)
	read := func() {
		reader, err := recordurl.Open(t.Context(), address, readOnly)
		require.NoError(t, err)
		for _, err := range reader.Holds(t.Context(), record.Query{}) {
			require.NoError(t, err)
		}
		require.NoError(t, reader.Close())
	}
	read()
	require.NoError(t, r.Close())
	before := hashFiles(t, dir)
	read()
	require.Equal(t, before, hashFiles(t, dir))
	for _, f := range []string{file, file + "-wal", file + "-shm"} {
		require.NoError(t, os.Chmod(f, 0o400))
	}
	require.NoError(t, os.Chmod(dir, 0o500))
	read()
	require.Equal(t, before, hashFiles(t, dir))
	require.NoError(t, os.Chmod(dir, 0o700))
	require.NoError(t, os.Remove(file+"-wal"))
	require.NoError(t, os.Remove(file+"-shm"))
	read()
	require.Len(t, hashFiles(t, dir), 1)
}

func hashFiles(t *testing.T, dir string) map[string]string {
	t.Helper()
	files, err := os.ReadDir(dir)
	require.NoError(t, err)
	all := map[string]string{}
	for _, f := range files {
		all[f.Name()] = ""
		if !strings.HasSuffix(f.Name(), "-shm") { // readers update the WAL index
			content, err := os.ReadFile(filepath.Join(dir, f.Name()))
			require.NoError(t, err)
			all[f.Name()] = fmt.Sprintf("%x", sha256.Sum256(content))
		}
	}
	return all
}

func TestForeignFilesAreRejectedUnchanged(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "text"), []byte("something else\n"), 0o600))
	locks, err := sqlite.DialLeases(t.Context(), "sqlite:"+dir+"/locks.db", &sqldb.Options{})
	require.NoError(t, err)
	require.NoError(t, locks.Close())
	before := hashFiles(t, dir)
	for _, name := range []string{"text", "locks.db"} {
		for _, readOnly := range []bool{false, true} {
			_, err := recordurl.Open(t.Context(), "sqlite:"+dir+"/"+name, &recordurl.Options{Options: record.Options{ReadOnly: readOnly}})
			require.ErrorIs(t, err, recipes.ErrInvalid)
			require.ErrorContains(t, err, "use a separate file")
		}
	}
	require.Equal(t, before, hashFiles(t, dir))
}

func TestOpenRejectsInvalidURLs(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for address, wantErr := range map[string]string{
		"":                                  "must begin with sqlite: or postgres:",
		"history.db":                        "must begin with sqlite: or postgres:",
		"mysql://a/b":                       "must begin with sqlite: or postgres:",
		"sqlite:":                           "must name a file",
		"sqlite://file.db":                  "must name a file",
		"sqlite::memory:":                   "must name a file",
		"sqlite:" + dir:                     "which is a directory",
		"sqlite:" + dir + "/none/file.db":   "directory " + dir + "/none does not exist",
		"sqlite:a.db?keep=30":               `invalid keep value "30"`,
		"sqlite:a.db?keep=0d":               "invalid keep",
		"sqlite:a.db?keep=NaNd":             "invalid keep",
		"sqlite:a.db?keep=99999999d":        "invalid keep",
		"sqlite:a.db?keep=6m":               "for 6 months write keep=180d, and for 6 minutes write keep=360s",
		"sqlite:a.db?keep=1.5m":             "ambiguous keep",
		"sqlite:a.db?keep=36m":              "ambiguous keep",
		"sqlite:a.db?keep=84m":              "ambiguous keep",
		"sqlite:a.db?keep=6ms":              "less than a second",
		"sqlite:a.db?keep=6M":               "six months are 180d",
		"sqlite:a.db?keep=6mo":              "six months are 180d",
		"sqlite:a.db?keep=1y":               "a year is 365d",
		"sqlite:a.db?size=1m":               "invalid size",
		"sqlite:a.db?size=1K":               "too small to hold any history",
		"sqlite:a.db?size=0.0001K":          "too small to hold any history",
		"sqlite:a.db?size=5":                "invalid size",
		"sqlite:a.db?size=-5GiB":            "invalid size",
		"sqlite:a.db?size=9999999TiB":       "invalid size",
		"sqlite:a.db?sise=5GiB":             "unknown parameter",
		"sqlite:a.db?table=locks":           "applies only to lock backends",
		"postgres://a/b?table=locks":        "applies only to lock backends",
		"postgres://a/b?sslmode=of":         "invalid sslmode",
		"postgres://u:hunter2@a/b?keep=all": "invalid keep",
	} {
		_, err := recordurl.Open(t.Context(), address, nil)
		require.Error(t, err, address)
		require.ErrorContains(t, err, wantErr, address)
		require.NotContains(t, err.Error(), "\n")
		require.NotContains(t, err.Error(), "hunter2")
	}
	require.Empty(t, hashFiles(t, dir))
}

// TestAmbiguousLimits covers limits that have two interpretations. A writer rejects them without creating a file.
func TestAmbiguousLimits(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	file := "sqlite:" + dir + "/history.db"
	for address, message := range map[string]string{
		file + "?size=5MiB&size=1GiB":         `both size="5MiB" and size="1GiB"`,
		file + "?keep=60s&keep=365d":          `both keep="60s" and keep="365d"`,
		file + "?keep=365d&keep=365d&keep=1d": `both keep="365d" and keep="1d"`,
		file + "?keep=&keep=365d":             `both keep="" and keep="365d"`,
		file + "?size=1GiB&size=all":          `both size="1GiB" and size="all"`,
		file + "?size=1.000MiB":               "write 1000 without the period, or 1 if",
		file + "?size=12.500GB":               "write 12500 without the period, or 12.5 if",
		file + "?size=1.125GiB":               "or 1.1250 if",
		file + "?keep=8.760h":                 "ambiguous keep=8.760h: write 8760 without",
		file + "&keep=365d":                   `write ?keep=`,
		file + ";size=5GiB":                   `write ?size=`,
		file + "&keep=365d?size=5GiB":         `"&keep=" in its address or path`,
	} {
		_, err := recordurl.Open(t.Context(), address, nil)
		require.ErrorIs(t, err, recipes.ErrInvalid, address)
		require.ErrorContains(t, err, message, address)
		require.NotContains(t, err.Error(), "\n")
	}
	require.Empty(t, hashFiles(t, dir))
}

// TestLimitInFileName opens a file that an earlier version created from a mistyped URL.
func TestLimitInFileName(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for _, name := range []string{"h.db%26keep=365d", "r&d.db"} {
		r, err := recordurl.Open(t.Context(), "sqlite:"+dir+"/"+name, nil)
		require.NoError(t, err)
		require.NoError(t, r.Close())
	}
	require.FileExists(t, dir+"/h.db&keep=365d")
	_, err := recordurl.Open(t.Context(), "sqlite:"+dir+"/h.db&keep=365d", nil)
	require.ErrorContains(t, err, "%26")
}

// TestAcceptedLimits covers unambiguous limits. Readers also accept ambiguous limits, because they delete nothing.
func TestAcceptedLimits(t *testing.T) {
	t.Parallel()
	address := "sqlite:" + t.TempDir() + "/history.db?"
	open := func(readOnly bool, limits ...string) {
		for _, limit := range limits {
			r, err := recordurl.Open(t.Context(), address+limit, &recordurl.Options{Options: record.Options{ReadOnly: readOnly}})
			require.NoError(t, err, limit)
			require.NoError(t, r.Close())
		}
	}
	open(false, "keep=180d", "keep=2w", "keep=12h", "keep=1h30m", "keep=60m", "keep=90m", "keep=120m", "keep=1440m", "keep=6m0s", "keep=360s",
		"size=64KiB", "size=500KB", "size=1M", "size=0.5G", "size=0.125GiB", "size=1.25GiB", "size=1.1250GiB", "size=1000.000MiB", "keep=1.5h",
		"keep=90d&keep=90d", "keep=1d&keep=24h", "size=1GiB&size=1024MiB", "keep=&keep=")
	open(true, "keep=6m", "keep=6ms", "size=1K", "size=5MiB&size=1GiB", "keep=60s&keep=365d", "size=1.000MiB", "keep=8.760h")
}

// TestDeletionIsLogged checks that a deletion by a running recorder reaches Warn, which the console prints.
func TestDeletionIsLogged(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	logged := make(chan string, 10)
	r, err := recordurl.Open(t.Context(), "sqlite:"+t.TempDir()+"/history.db?keep=1s", &recordurl.Options{Warn: func(m string) { logged <- m }})
	require.NoError(t, err)
	defer func() { require.NoError(t, r.Close()) }()
	require.NoError(t, r.Note(t.Context(), "prod", recipes.Act{Do: recipes.ActBreak, At: time.Now()}))
	client, err := memory.Open(memory.NewServer(), nil)
	require.NoError(t, err)
	defer client.Close()

	ctx, cancel := context.WithCancel(testwait.Context(t))
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	wg.Go(func() { _ = r.Follow(ctx, "prod", client) }) // it returns the context's error
	for _, want := range []string{"deleting audit entries older than keep=1s", "deleted 1 audit entry older than keep=1s"} {
		select {
		case message := <-logged:
			require.Contains(t, message, want)
		case <-ctx.Done():
			t.Fatal("not logged:", want)
		}
	}
}

// TestOpenPostgreSQL creates a history database, reopens it, and checks that a role without privileges is denied.
func TestOpenPostgreSQL(t *testing.T) {
	t.Parallel()
	address := pgserver.Start(t).Database(t)
	readOnly := &recordurl.Options{Options: record.Options{ReadOnly: true}}
	_, err := recordurl.Open(t.Context(), address, readOnly)
	require.ErrorIs(t, err, recipes.ErrNoStore)
	_, err = recordurl.Open(t.Context(), address+"&search_path=public?keep=365d", nil)
	require.ErrorContains(t, err, `"?keep=" in the value of "search_path", where it sets no parameter: write &keep=`)
	r, err := recordurl.Open(t.Context(), address+"&keep=1d&size=5MB", nil)
	require.NoError(t, err)
	require.NoError(t, r.Close())
	r, err = recordurl.Open(t.Context(), address, readOnly)
	require.NoError(t, err)
	db, err := sql.Open("pgx", address)
	require.NoError(t, err)
	_, err = db.Exec("CREATE ROLE stranger LOGIN")
	require.NoError(t, err)
	require.NoError(t, db.Close())
	require.NoError(t, r.Close())
	_, err = recordurl.Open(t.Context(), strings.Replace(address, "://postgres@", "://stranger@", 1), readOnly)
	require.ErrorIs(t, err, recipes.ErrDenied)
	require.EqualError(t, err, "history database: permission denied for table lockctl_record")
}
