package backend

import (
	"context"
	"net"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
)

// dialForWarnings returns the warnings and the error from dialing a URL.
func dialForWarnings(ctx context.Context, t *testing.T, url string) (string, error) {
	t.Helper()
	b, err := Parse(url)
	require.NoError(t, err)
	var warnings []string
	client, err := b.Store.dial(ctx, url, Options{warn: func(problem string) { warnings = append(warnings, problem) }})
	if err == nil {
		require.NoError(t, client.Close())
	}
	return strings.Join(warnings, "\n"), err
}

func TestEveryStoreReportsMisplacedParameters(t *testing.T) {
	t.Setenv("AWS_ACCESS_KEY_ID", "test")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "test")
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { _ = listener.Close() })
	addr := listener.Addr().String()
	ctx, cancel := context.WithCancel(t.Context())
	cancel() // the checks precede the connection
	for prefix, separator := range map[string]string{
		"etcd://" + addr + "/l":                                 "&",
		"zk://" + addr + "/l":                                   "&",
		"postgres://u@" + addr + "/db":                          "&",
		"postgres://u@" + addr + "/db?application_name=a":       "?",
		"mysql://u@" + addr + "/db?reconnect=true":              "?",
		"redis://" + addr + "?prefix=a":                         "?",
		"redlock://" + addr + "?prefix=a":                       "?",
		"dynamodb://region/locks?endpoint=http://" + addr:       "?",
		"k8s://a?kubeconfig=" + filepath.Join(t.TempDir(), "x"): "?",
	} {
		_, err := dialForWarnings(ctx, t, prefix+separator+"tls=true")
		require.ErrorIs(t, err, recipes.ErrInvalid, prefix)
		require.ErrorContains(t, err, separator+`tls=" in `, prefix)
		_, err = dialForWarnings(ctx, t, prefix+separator+"ttl=5s")
		require.ErrorIs(t, err, recipes.ErrInvalid, prefix)
		require.ErrorContains(t, err, separator+`ttl=" in `, prefix)
	}
}

func TestSQLiteWarnsOfPrivateLocks(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "l.db")
	for url, want := range map[string]string{
		"sqlite::memory:":              "exclude no other process",
		"sqlite:" + file + "%26ttl=5s": "",
	} {
		warnings, err := dialForWarnings(t.Context(), t, url)
		require.NoError(t, err, url)
		require.Contains(t, warnings, want, url)
		require.Equal(t, want == "", warnings == "", url)
	}
	require.FileExists(t, file+"&ttl=5s")
	require.NoFileExists(t, file, "the locks must stay where older clients hold them")
}

func TestStrayCharactersAreNamed(t *testing.T) {
	t.Parallel()
	for url, want := range map[string]string{" sqlite:a": "white space", "'sqlite:a'": "quotation mark"} {
		_, err := Parse(url)
		require.ErrorContains(t, err, want)
	}
	_, err := dialForWarnings(t.Context(), t, "sqlite:"+filepath.Join(t.TempDir(), "l.db")+"\r")
	require.ErrorContains(t, err, "ends with a carriage return")
}
