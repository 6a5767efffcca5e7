package main

import (
	"crypto/x509"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// TestRelease builds a release of the working tree for this platform, and installs and runs its artifacts.
func TestRelease(t *testing.T) {
	trackWorkingTree(t)
	t.Chdir("../..")
	r, err := loadRelease("v1.2.3")
	require.NoError(t, err)
	dist, here := t.TempDir(), []platform{{runtime.GOOS, runtime.GOARCH}}
	require.NoError(t, r.build(dist, here))

	t.Run("Reproducible", func(t *testing.T) {
		if os.Getenv("SOAK") == "" {
			t.Skip("part of make soak")
		}
		defer syscall.Umask(syscall.Umask(0o077))
		again := t.TempDir()
		require.NoError(t, r.build(again, here))
		require.Equal(t, shell(t, dist, "cat SHA256SUMS"), shell(t, again, "cat SHA256SUMS"))
	})
	t.Run("Files", func(t *testing.T) {
		shell(t, dist, `sha256sum --check SHA256SUMS; grep -q pkg:golang/go.etcd.io/etcd/client/v3@ *sbom*`)
		shell(t, t.TempDir(), `tar xf `+dist+`/*.tar.gz; ./lockctl version | grep v1.2.3; grep -q '^==== github.com/spf13/cobra' NOTICES`)
	})
	t.Run("CurrentDependencies", func(t *testing.T) {
		shell(t, ".", `for module in k8s.io/client-go github.com/jackc/pgx/v5; do
			version=$(go list -modfile=current.mod -m -f '{{.Version}}' $module)
			grep -qF "pkg:golang/$module@$version" `+dist+`/*sbom*
			tar xOf `+dist+`/*.tar.gz NOTICES | grep -F "==== $module $version"
		done`)
	})
	t.Run("Image", func(t *testing.T) { testImage(t, dist) })
	for format, steps := range map[string]string{
		"deb": `install() { apt-get install --reinstall -y /tmp/*.deb; }; remove() { apt-get remove -y lockctl; }`,
		"rpm": `install() { rpm -U --replacepkgs --nodeps /tmp/*.rpm; }; remove() { rpm -e lockctl; }`, // rpm cannot see Debian's packages
	} {
		t.Run(format, func(t *testing.T) {
			root := debianRoot(t)
			shell(t, ".", "cp "+dist+"/*."+format+" tools/release/testdata/installed.sh "+root+"/tmp")
			shell(t, root, `env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin timeout -s KILL 300 \
				unshare --pid --fork --kill-child --mount-proc --root . bash -exc '`+steps+`; . /tmp/installed.sh'`)
		})
	}
}

func testImage(t *testing.T, dist string) {
	requireRoot(t)
	dir, root := t.TempDir(), t.TempDir()
	shell(t, dir, "tar xf "+dist+"/*image.tar")
	archive, err := layout.ImageIndexFromPath(dir)
	require.NoError(t, err)
	list, err := archive.IndexManifest()
	require.NoError(t, err)
	index, err := archive.ImageIndex(list.Manifests[0].Digest)
	require.NoError(t, err)
	list, err = index.IndexManifest()
	require.NoError(t, err)
	image, err := index.Image(list.Manifests[0].Digest)
	require.NoError(t, err)
	config, err := image.ConfigFile()
	require.NoError(t, err)
	files := mutate.Extract(image)
	defer files.Close()
	unpack := exec.Command("tar", "-xC", root)
	unpack.Stdin = files
	require.NoError(t, unpack.Run())

	require.Equal(t, "./var/lib/lockctl", strings.TrimSpace(shell(t, root, "chmod 755 .; find . ! -user root -o -perm /022")), "only root may write elsewhere")
	require.Contains(t, config.Config.Env, "TMPDIR=/var/lib/lockctl")
	require.True(t, x509.NewCertPool().AppendCertsFromPEM([]byte(shell(t, root, "cat etc/ssl/certs/ca-certificates.crt"))))
	require.Contains(t, shell(t, root, "env -i LOCKCTL_BACKEND=sqlite:/var/lib/lockctl/locks.db "+strings.Join(config.Config.Env, " ")+
		" $(command -v chroot) --userspec "+config.Config.User+" . "+config.Config.Entrypoint[0]+" hold x -- lockctl show x -o json"), `"user":"nobody"`)

	dockerfile, err := os.ReadFile("compose/Dockerfile")
	require.NoError(t, err)
	for _, line := range []string{"COPY lockctl " + config.Config.Entrypoint[0], "ENV " + strings.Join(config.Config.Env, " "), "USER " + config.Config.User} {
		require.Contains(t, string(dockerfile), line+"\n", "the Compose image must have the same layout")
	}
}

func TestReleaseRequiresVersionAndCleanTree(t *testing.T) {
	t.Chdir(t.TempDir())
	commit := func(changelog string) {
		require.NoError(t, os.WriteFile("CHANGELOG.md", []byte("# Changelog\n\n"+changelog), 0o600))
		shell(t, ".", "git init -q; git add .; git -c user.name=a -c user.email=a@example.com -c commit.gpgsign=false commit -m x")
	}
	commit("## Unreleased\n")
	require.ErrorContains(t, buildCommit(""), `"Unreleased" is not a valid version`)
	require.ErrorContains(t, buildCommit("0.2"), `"0.2" is not a valid version`)

	commit("## v0.2.0\n\nSee [a](docs/a.md).\n\n## v0.1.0\n\nOld.\n")
	r, err := loadRelease("")
	require.NoError(t, err)
	require.Equal(t, "See [a](https://github.com/lockctl/lockctl/blob/v0.2.0/docs/a.md).\n", r.notes)
	require.NoError(t, r.checkTree())
	shell(t, ".", "git update-ref refs/tags/v0.2.0 HEAD~")
	require.ErrorContains(t, buildCommit(""), "tag v0.2.0 points to another commit")
	shell(t, ".", "touch new")
	require.ErrorContains(t, buildCommit(""), "the working tree has uncommitted changes")
}

// debianRoot unpacks a fresh Debian system. The tarball is built once and kept in the user's cache directory.
func debianRoot(t *testing.T) (root string) {
	t.Helper()
	requireRoot(t)
	if _, err := exec.LookPath("mmdebstrap"); err != nil && os.Getenv("CI") == "" {
		t.Skip(err)
	}
	cache, err := os.UserCacheDir()
	require.NoError(t, err)
	cache, root = filepath.Join(cache, "lockctl"), t.TempDir()
	require.NoError(t, os.MkdirAll(cache, 0o755))
	shell(t, cache, `[ -e bookworm.tar ] || { mmdebstrap --variant=apt --include=passwd,rpm,systemd bookworm $$.tar; mv $$.tar bookworm.tar; }
		tar -xf bookworm.tar -C `+root)
	return root
}

func requireRoot(t *testing.T) {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("chroot needs root")
	}
}

func shell(t *testing.T, dir, script string) string {
	t.Helper()
	cmd := exec.Command("sh", "-ec", script)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s\n%s", script, out)
	return string(out)
}
