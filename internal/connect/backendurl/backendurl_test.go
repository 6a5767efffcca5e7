package backendurl_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/connect/backendurl"
	"github.com/lockctl/lockctl/internal/connect/tlsconfig"
	"github.com/lockctl/lockctl/internal/input/parse"
	"github.com/lockctl/lockctl/recipes"
)

func parseEtcd(raw string) (backendurl.URL, error) { return backendurl.Parse(raw, "etcd", "2379") }

func TestParse(t *testing.T) {
	t.Parallel()
	cases := []struct {
		raw  string
		want backendurl.URL
	}{
		{"etcd://a", backendurl.URL{Servers: []string{"a:2379"}}},
		{"etcd://a/", backendurl.URL{Servers: []string{"a:2379"}}},
		{"etcd://a:1,b,10.0.0.1:3", backendurl.URL{Servers: []string{"a:1", "b:2379", "10.0.0.1:3"}}},
		{"etcd://[::1]", backendurl.URL{Servers: []string{"[::1]:2379"}}},
		{"etcd://[::1]:7/root", backendurl.URL{Servers: []string{"[::1]:7"}, Root: "/root"}},
		{"etcd://a/root/", backendurl.URL{Servers: []string{"a:2379"}, Root: "/root"}},
		{"etcd://a/team/locks", backendurl.URL{Servers: []string{"a:2379"}, Root: "/team/locks"}},
		{"etcd://a/x%23y", backendurl.URL{Servers: []string{"a:2379"}, Root: "/x#y"}},
		{"etcd://a?ttl=1500ms", backendurl.URL{Servers: []string{"a:2379"}, TTL: parse.TTL{Min: 1500 * time.Millisecond}}},
		{"etcd://a?ttl=5s..1m", backendurl.URL{Servers: []string{"a:2379"}, TTL: parse.TTL{Min: 5 * time.Second, Max: time.Minute}}},
		{"etcd://a/r?user=u&password-file=/run/p%20w", backendurl.URL{
			Servers: []string{"a:2379"}, Root: "/r", User: "u", PasswordFile: "/run/p w",
		}},
		{"etcd://a?tls=true", backendurl.URL{Servers: []string{"a:2379"}, TLS: tlsconfig.Settings{Level: tlsconfig.VerifyFull}}},
		{"etcd://a?tls=false", backendurl.URL{Servers: []string{"a:2379"}, TLS: tlsconfig.Settings{Level: tlsconfig.Off}}},
		{"etcd://a?cacert=ca", backendurl.URL{Servers: []string{"a:2379"}, TLS: tlsconfig.Settings{Level: tlsconfig.VerifyFull, CACert: "ca"}}},
		{"etcd://a?cert=c&key=k&server-name=s", backendurl.URL{
			Servers: []string{"a:2379"}, TLS: tlsconfig.Settings{Level: tlsconfig.VerifyFull, Cert: "c", Key: "k", ServerName: "s"},
		}},
	}
	for _, c := range cases {
		got, err := parseEtcd(c.raw)
		require.NoError(t, err, c.raw)
		c.want.Scheme = "etcd"
		require.Equal(t, c.want, got, c.raw)
	}
}

func TestParseRejectsInvalidURLs(t *testing.T) {
	t.Parallel()
	cases := []struct{ raw, wantErr string }{
		{"", "must begin with etcd://"},
		{"a:2379", "must begin with etcd://"},
		{"zk://a:2379", "must begin with etcd://"},
		{"ETCD://a", "must begin with etcd://"},
		{"etcd:/a", "must begin with etcd://"},
		{"etcd://", "empty server"},
		{"etcd:///root", "empty server"},
		{"etcd://a,,b", "empty server"},
		{"etcd://a,", "empty server"},
		{"etcd://a:", "invalid server"}, // the standard library treats an empty port as 0
		{"etcd://a:0", "invalid server"},
		{"etcd://:2379", "invalid server"},
		{"etcd://a:99999", "invalid server"},
		{"etcd://a:b:c", "invalid server"},
		{"etcd://::1", "invalid server"},
		{"etcd://a b", "invalid server"},
		{"etcd://a\n", "invalid server"},
		{"etcd://user:hunter2/x@a", "(%2F for /"},
		{"etcd://user:hunter2?x@a", "(%2F for /"},
		{"etcd://user:1?hunter2@a", "(%2F for /"},
		{"etcd://user:1/hunter2%@a", "invalid root"},
		{"etcd://user:hunter2@a?user=other", "the user twice"},
		{"etcd://user:hunter2@a?password-file=p", "specify only one"},
		{"etcd://a#x", "fragment"},
		{"etcd://a/root#x", "fragment"},
		{"etcd://a//", "a name"},
		{"etcd://a/x//y", "element"},
		{"etcd://a/..", "element"},
		{"etcd://a/x/./y", "element"},
		{"etcd://a/x y", "printable ASCII"},
		{"etcd://a/%C3%BC", "printable ASCII"},
		{"etcd://a/%00", "printable ASCII"},
		{"etcd://a/%zz", "invalid root"},
		{"etcd://a?ttl=15", "invalid ttl"},
		{"etcd://a?ttl=0s", "invalid ttl"},
		{"etcd://a?ttl=-1s", "invalid ttl"},
		{"etcd://a?ttl=1s&ttl=2s", "ttl only once"},
		{"etcd://a?ttl=", "ttl only once, with a value"},
		{"etcd://a?TTL=1s", `unknown parameter "TTL"`},
		{"etcd://a?password=hunter2", `unknown parameter "password"`},
		{"etcd://a?x", `unknown parameter "x"`},
		{"etcd://a?%zz=1", "malformed query string"},
		{"etcd://a?tls=maybe", "invalid tls"},
		{"etcd://a?cert=c", "cert and key together"},
		{"etcd://a?key=k", "cert and key together"},
		{"etcd://a?tls=false&cacert=ca", "both tls=false and cacert"},
	}
	for _, c := range cases {
		_, err := parseEtcd(c.raw)
		require.ErrorIs(t, err, recipes.ErrInvalid, "%q", c.raw)
		var invalid *recipes.InvalidError
		require.ErrorAs(t, err, &invalid)
		require.Equal(t, "backend URL", invalid.Field)
		require.ErrorContains(t, err, c.wantErr, "%q", c.raw)
		require.NotContains(t, err.Error(), "hunter2", "the error must not contain the password")
		require.NotContains(t, err.Error(), "\n", "the error must be a single line")
	}
}

func TestRootProblem(t *testing.T) {
	t.Parallel()
	for _, root := range []string{"/a", "/a/b", "/a-b_c.d", "/~"} {
		require.Empty(t, backendurl.RootProblem(root), root)
	}
	for _, root := range []string{"", "/", "a", "a/b", "/a/", "//a", "/a/../b", "/.", "/ü", "/a b", "/a\tb", "/\x7f"} {
		require.NotEmpty(t, backendurl.RootProblem(root), "%q", root)
	}
}

// TestPasswordInURL covers userinfo with characters that must be escaped and with characters that need not be.
func TestPasswordInURL(t *testing.T) {
	t.Setenv("LOCKCTL_PASSWORD", "from the environment")
	for raw, want := range map[string][2]string{
		"etcd://ann@a":                               {"ann", "from the environment"},
		"etcd://ann:secret@a:1,b/root?ttl=4s":        {"ann", "secret"},
		"etcd://ann%40corp:p%40%2F%3F%23%25%3A%20@a": {"ann@corp", "p@/?#%: "},
		"etcd://ann:p@s:s=+&;,^\"[]ü50%@a":           {"ann", "p@s:s=+&;,^\"[]ü50%"},
		"etcd://:secret@a?user=ann":                  {"ann", "secret"},
	} {
		u, err := parseEtcd(raw)
		require.NoError(t, err, raw)
		require.Equal(t, "a", u.Servers[0][:1], raw)
		user, password, err := u.Credentials("", "")
		require.NoError(t, err, raw)
		require.Equal(t, want, [2]string{user, password.Current()}, raw)
	}
	u, err := parseEtcd("etcd://:secret@a")
	require.NoError(t, err)
	_, _, err = u.Credentials("", "")
	require.ErrorContains(t, err, "no user")
	require.NotContains(t, err.Error(), "secret")
}

func TestPasswordSources(t *testing.T) {
	t.Setenv("LOCKCTL_PASSWORD", "from the environment")
	dir := t.TempDir()
	file := filepath.Join(dir, "password")
	require.NoError(t, os.WriteFile(file, []byte("from a file\r\n"), 0o600))
	cases := []struct {
		url  backendurl.URL
		want string
	}{
		{backendurl.URL{}, ""},
		{backendurl.URL{PasswordFile: file}, ""},
		{backendurl.URL{User: "u"}, "from the environment"},
		{backendurl.URL{User: "u", PasswordFile: file}, "from a file"},
	}
	for _, c := range cases {
		got, err := c.url.Password()
		require.NoError(t, err)
		require.Equal(t, c.want, got.Current())
	}
	for _, name := range []string{filepath.Join(dir, "missing"), dir} {
		_, err := backendurl.URL{User: "u", PasswordFile: name}.Password()
		require.ErrorIs(t, err, recipes.ErrInvalid)
		require.ErrorContains(t, err, "password file")
	}
}

func TestInvalidTLSFilesAreRejected(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	empty := filepath.Join(dir, "empty")
	require.NoError(t, os.WriteFile(empty, []byte("nothing\n"), 0o600))
	missing := filepath.Join(dir, "missing")
	cases := []struct {
		tls     tlsconfig.Settings
		wantErr string
	}{
		{tlsconfig.Settings{Level: tlsconfig.VerifyFull, CACert: missing}, "cacert file that cannot be read"},
		{tlsconfig.Settings{Level: tlsconfig.VerifyFull, CACert: dir}, "cacert file that cannot be read"},
		{tlsconfig.Settings{Level: tlsconfig.VerifyFull, CACert: empty}, "contains no PEM certificate"},
		{tlsconfig.Settings{Level: tlsconfig.VerifyFull, Cert: missing, Key: missing}, "cert and key that cannot be loaded"},
		{tlsconfig.Settings{Level: tlsconfig.VerifyFull, Cert: empty, Key: empty}, "cert and key that cannot be loaded"},
	}
	for _, c := range cases {
		_, err := backendurl.URL{TLS: c.tls}.LoadTLS()
		require.ErrorIs(t, err, recipes.ErrInvalid)
		require.ErrorContains(t, err, c.wantErr)
	}
	config, err := backendurl.URL{}.LoadTLS()
	require.NoError(t, err)
	require.Nil(t, config, "no TLS")
}
