package contexts

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
)

func TestPasswordsAreRefused(t *testing.T) {
	t.Parallel()
	for _, url := range []string{
		"postgres://ann:s3cret@db/app", "redis://:s3cret@db", "redis://s3cret@db", "valkeys://s3cret@db", "etcd://ann:s3cret@a:1,b:2/root",
		"postgres://ann:s3/cret@db/app", "postgres://ann:1?s3cret@db/app", "postgres://ann:s3#cret@db/app", "postgres://ann%3As3cret@db/app",
		"postgres://db/app?password=s3cret", "postgres://db/app?PassWord=s3cret", "postgres://db/app?%70assword=s3cret",
		"postgres://db/app?sslpassword=s3cret", "postgres://db/app?x=%zz&password=s3cret", "postgres://db/app&password=s3cret",
		"postgres://db/app?a=1;password=s3cret", "postgres://db/app?a=1?password=s3cret", "postgres://db/app#password=s3cret",
		"postgres://db/app?options=-c%20password%3Ds3cret", "jdbc:mysql://db/app?user=ann&passwd=s3cret", "mysql://db/app?pwd=s3cret",
		"mysql://db/app?pass_word=s3cret", "mysql://db/app?password1=s3cret", "mysql://ann:s3cret@tcp(db:3306)/app", "ann:s3cret@tcp(db)/app",
		`mysql://db/app?ssl={"passphrase":"s3cret"}`, "redis://db?sentinelPassword=s3cret", "redis://db?auth[]=s3cret",
		"unix://:s3cret@/run/redis.sock", "host=db password = s3cret", "sqlite:x.db?_auth_pass=s3cret",
		"dynamodb://r/t?endpoint=http://ann:s3cret@h", "dynamodb://r/t?endpoint=http%3A%2F%2Fann%3As3cret%40h", "dynamodb://r/t?secret_key=s3cret",
	} {
		err := (&Context{Backend: url}).Check()
		if assert.ErrorContains(t, err, "never stores", url) {
			assert.NotContains(t, err.Error(), "cret")
		}
	}
	for _, url := range []string{"https://ann:s3cret@h/", "https://s3cret@h/", "https://h/?token=s3cret"} {
		assert.ErrorContains(t, (&Context{Backend: "etcd://h", Console: url}).Check(), "never stores", url)
	}
	for _, url := range []string{
		"postgres://ann@db:5432/app?password-file=/run/secrets/password&passfile=/p", "postgres://ann%40corp@passport:5432/secrets",
		"mysql://db:3306/app?user=ann%40corp&allowNativePasswords=true", "redis://db?user=ann", "redis://ann@db?password-file=/p",
		"redis://a:1,b:2?master=m&sentinel-password-file=/p", "sqlite:/home/ann@corp/locks.db", "etcd://ann@[::1]:2379/tokens",
		"postgres://db/app?require_auth=password", "dynamodb://r/t?endpoint=http://127.0.0.1:8000",
	} {
		assert.NoError(t, (&Context{Backend: url}).Check(), url)
	}
}

func TestResolvePaths(t *testing.T) {
	t.Parallel()
	for url, want := range map[string]string{
		"sqlite:locks.db?ttl=5s": "sqlite:/a%20b/locks.db?ttl=5s",
		"sqlite:~/locks.db":      "sqlite:/home/ann/locks.db",
		"sqlite:///x/locks.db":   "sqlite:///x/locks.db",
		"sqlite::memory:":        "sqlite::memory:",
		"postgres://db/app?sslrootcert=system&ssl-key=k%26.pem&table=t": "postgres://db/app?sslrootcert=system&ssl-key=/a%20b/k%26.pem&table=t",
	} {
		c := Context{Backend: url}
		c.ResolvePaths("/a b", "/home/ann")
		assert.Equal(t, want, c.URL())
	}
	c := Context{Backend: "etcd://ann@h?ttl=5s", PasswordFile: "~/p", CACert: "../ca.pem"}
	c.ResolvePaths("/etc/lockctl", "/home/ann")
	assert.Equal(t, "etcd://ann@h?ttl=5s&password-file=/home/ann/p&cacert=/etc/ca.pem", c.URL())
}

const sample = `# Ask before you change this file.
current: prod # since May
contexts:
  # Payments
  prod:
    backend: etcd://prod # three members
`

func write(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "contexts.yaml")
	require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

func content(t *testing.T, path string) string {
	t.Helper()
	data, err := os.ReadFile(path)
	require.NoError(t, err)
	return string(data)
}

func put(t *testing.T, path, name string) error {
	return Edit(t.Context(), &cmdutil.Env{}, path, false, func(e *Editor) error {
		e.SetCurrent(name)
		e.Put(Context{Name: name, Backend: "etcd://new"})
		return nil
	})
}

func TestEditKeepsWhatPeopleWrote(t *testing.T) {
	t.Parallel()
	const added = "  dev:\n    backend: etcd://new\n"
	edited, crlf := strings.Replace(sample, "current: prod", "current: dev", 1)+added, strings.NewReplacer("\n", "\r\n").Replace
	utf16 := "\xff\xfe" + strings.Join(strings.Split(sample, ""), "\x00") + "\x00"
	for before, after := range map[string]string{
		sample: edited, "\uFEFF" + sample: edited, crlf(sample): crlf(edited), utf16: edited,
		"":                         "current: dev\ncontexts:\n" + added,
		"# only a comment":         "# only a comment\ncurrent: dev\ncontexts:\n" + added,
		"---\n":                    "current: dev\ncontexts:\n" + added,
		"current:\ncontexts:\n":    "current: dev\ncontexts:\n" + added,
		"current:\ncontexts: {}\n": "current: dev\ncontexts:\n" + added,
	} {
		path := write(t, before)
		require.NoError(t, put(t, path, "dev"), "%q", before)
		assert.Equal(t, after, content(t, path), "%q", before)
	}
}

func TestNamesThatLookLikeOtherTypes(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"null", "true", "1.0", "010"} {
		path := write(t, "")
		require.NoError(t, put(t, path, name))
		f, err := Read(&cmdutil.Env{}, path)
		require.NoError(t, err)
		require.Equal(t, name, f.Current)
		require.NotNil(t, f.Lookup(name))
	}
}

func TestMistakesAreReportedAndKept(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"```yaml\n" + sample + "```\n":                           ":1: the line is a Markdown code fence",
		"context: prod\n":                                        `:1: unknown field "context"; valid fields: contexts, current`,
		sample + "    pasword-file: x\n":                         `:7: unknown field "pasword-file"`,
		sample + "    password: s3cret\n":                        ":7: contexts: prod: a context never stores a password",
		sample + "  b:\n    backend: etcd://a:s3cret@h\n":        ":7: contexts: b: the backend URL contains a password",
		sample + "  b: etcd://a:s3cret@h\n":                      `:7: contexts: b: expected the context's settings`,
		sample + "  b:\n    console: http://h\n":                 ":7: contexts: b: the backend URL is missing",
		sample + "  prod:\n    backend: etcd://other\n":          `:7: contexts: duplicate key "prod"`,
		sample + "\tconsole: http://h\n":                         ":7: the line is indented with a tab",
		sample + "    cacert: “ca.pem”\n":                        "typographic quotes",
		sample + "  b:\n    backend: sqlite:x\n    key: k.pem\n": "key does not apply to a sqlite backend",
		"contexts:\n  prod: &a {backend: 'etcd://h'}\n  b: *a\n": "YAML anchors",
	} {
		path := write(t, text)
		err := put(t, path, "prod")
		require.ErrorContains(t, err, want)
		assert.NotContains(t, err.Error(), "s3cret")
		assert.Equal(t, cmdutil.ExitUsage, cmdutil.ExitCode(err))
		assert.Equal(t, text, content(t, path))
	}
}

func TestEditKeepsLinkAndMode(t *testing.T) {
	t.Parallel()
	target, link := write(t, sample), filepath.Join(t.TempDir(), "link.yaml")
	require.NoError(t, os.Chmod(target, 0o640))
	require.NoError(t, os.Symlink(target, link))
	require.NoError(t, put(t, link, "dev"))
	require.Contains(t, content(t, target), "current: dev")
	info, err := os.Stat(target)
	require.NoError(t, err)
	require.Equal(t, os.FileMode(0o640), info.Mode())
	require.ErrorContains(t, put(t, t.TempDir(), "dev"), "not a regular file")
}

func TestConcurrentEditsAreAtomicAndComplete(t *testing.T) {
	t.Parallel()
	const writers = 8
	path := write(t, sample)
	var running sync.WaitGroup
	for i := range writers {
		running.Go(func() {
			assert.NoError(t, put(t, path, fmt.Sprint("c", i)))
		})
		running.Go(func() {
			for range 20 {
				if f, err := Read(&cmdutil.Env{}, path); assert.NoError(t, err) {
					assert.NotNil(t, f.Lookup(f.Current))
				}
			}
		})
	}
	running.Wait()
	f, err := Read(&cmdutil.Env{}, path)
	require.NoError(t, err)
	require.Len(t, f.Contexts, writers+1)
	files, err := os.ReadDir(filepath.Dir(path))
	require.NoError(t, err)
	require.Len(t, files, 1, "no temporary file remains")
}

func TestManualExampleIsValid(t *testing.T) {
	t.Parallel()
	_, example, _ := strings.Cut(content(t, "../../../docs/reference/cli/contexts.md"), "```yaml\n")
	example, _, _ = strings.Cut(example, "```")
	f, err := parse(&cmdutil.Env{Environ: []string{"HOME=/home/ann"}}, SystemFile, []byte(example))
	require.NoError(t, err)
	require.Equal(t, "postgres://app@db.example/app?ttl=30s&password-file=/home/ann/.secrets/db&cacert=/etc/lockctl/prod-ca.pem", f.Lookup("prod").URL())
}
