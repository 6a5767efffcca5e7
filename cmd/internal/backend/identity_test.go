package backend

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
)

func mustParse(t *testing.T, url string) Backend {
	t.Helper()
	b, err := Parse(url)
	require.NoError(t, err, url)
	require.NoError(t, b.Validate(), url)
	return b
}

// History databases store these identities, so they must never change.
func TestID(t *testing.T) {
	t.Parallel()
	for want, urls := range map[string][]string{
		"etcd://a:2379,b:2379/lockctl":            {"etcd://u:secret@B,a?ttl=5s"},
		"etcd:///app?socket=/run/etcd":            {"etcd://localhost/app?socket=/run/etcd"},
		"zk://a:2181/app":                         {"zk://a/app/"},
		"k8s://team?context=eu":                   {"k8s://team?context=eu&kubeconfig=/missing"},
		"k8s://team?kubeconfig=/eu":               nil,
		"redis://h:6379/0":                        {"rediss://u@h?password-file=/missing&cacert=/missing"},
		"redis://h:6379/2?prefix=a%26b:":          {"valkey://h?db=2&keyPrefix=a%26b%3A"},
		"redis://a:26379,b:26379/0?master=m":      {"redis://b,a?master_name=m"},
		"redis://h:6379/0?cluster=true":           nil,
		"redlock://a:1,b:6379,c:6379/1?prefix=p":  {"redlocks://c,a:1,b?prefix=p&db=1"},
		"mysql://h:3306/app":                      {"mysql://u@h/app?table=distributed_locks&password-file=/missing&schema=ignored"},
		"mysql://h:3306/ops?table=Locks":          {"jdbc:mariadb://h/app?table=ops.Locks"},
		"mysql:///app?socket=/run/my":             {"mysql://u@unix(/run/my)/app"},
		"sqlite:///missing/a.db?table=locks":      {"sqlite:/missing/./a.db?table=main.Locks"},
		"dynamodb://eu/distributed_locks":         {"dynamodb://eu?ttl=5s"},
		"dynamodb://eu/locks?endpoint=http://h:1": {"dynamodb://eu/locks?endpoint=http://u:secret@h:1/"},
		"postgres://h:5432/app": {
			"postgresql://app:secret@h", "postgres://u@h/other?dbname=app", "postgres:///app?host=h",
			"postgres://u@h/app?password-file=/missing&sslmode=verify-full&sslrootcert=/missing",
		},
		"postgres://h:5432/app?schema=web": {
			"postgres://h/app?search_path=Web", "postgres://h/app?currentSchema=web", "postgres://h/app?schema=web&pgbouncer=true",
			"postgres://h/app?options=-c%20search_path%3Dweb", "postgres://h/app?schema=other&table=web.distributed_locks",
		},
		"postgres://h:5432/app?schema=Web&table=locks": {"postgres://h/app?search_path=%22Web%22&table=Locks"},
		"postgres://h:5432/app?search_path=a,b":        {"postgres://h/app?search_path=a,%20b"},
		"postgres://a:1,b:2/app":                       {"postgres://b:2,a:1/app"},
		"postgres:///app?host=/run/pg&port=5433":       {"postgres:///app?socket=/run/pg/.s.PGSQL.5433"},
	} {
		for _, url := range append(urls, want) {
			b := mustParse(t, url)
			assert.Equal(t, want, b.ID(), url)
			assert.Equal(t, want, mustParse(t, b.Name()).ID(), "the name of %s selects other data", url)
			assert.NotContains(t, b.Name(), "secret")
		}
	}
}

func TestIDIncludesEnvironment(t *testing.T) {
	t.Setenv("PGDATABASE", "app")
	t.Setenv("PGOPTIONS", "--search_path=web")
	require.Equal(t, "postgres://h:1/app?schema=web", mustParse(t, "postgres://u@h:1").ID())

	dir := t.TempDir()
	t.Chdir(dir)
	require.NoError(t, os.Symlink(dir, "link"))
	require.Equal(t, mustParse(t, "sqlite:"+dir+"/a.db").ID(), mustParse(t, "sqlite:link/a.db").ID())
}

func TestLabelsChangeOnlyIfAmbiguous(t *testing.T) {
	t.Parallel()
	want := map[string]string{
		"redis://alone?prefix=a:":   "redis://alone",
		"redis://h":                 "redis://h",
		"redis://h?prefix=a:":       "redis://h:6379/0?prefix=a:",
		"named=redis://h?prefix=b:": "named",
		"postgres://ann@h:1/app":    "postgres://h:1/app?user=ann",
		"postgres://bob@h:1/app":    "postgres://h:1/app?user=bob",
	}
	var env cmdutil.Env
	for url := range want {
		env.Backends = append(env.Backends, url)
	}
	all, err := All(&env)
	require.NoError(t, err)
	for i, b := range all {
		assert.Equal(t, want[env.Backends[i]], b.Label())
	}
}

func TestCheckSameDataComparesKubernetesClusters(t *testing.T) {
	t.Parallel()
	cluster := func(server string) Backend {
		const config = `{clusters: [{name: c, cluster: {server: %q}}], contexts: [{name: default, context: {cluster: c}}]}`
		file := filepath.Join(t.TempDir(), "config")
		require.NoError(t, os.WriteFile(file, fmt.Appendf([]byte("---\n"), config, server), 0o600))
		return mustParse(t, "k8s://team?context=default&kubeconfig="+file)
	}
	eu := cluster("https://eu.invalid")
	require.NoError(t, eu.CheckSameData(t.Context(), cluster("https://eu.invalid:443/")))
	require.ErrorContains(t, eu.CheckSameData(t.Context(), cluster("https://us.invalid")), "us.invalid instead of")
}
