package compose

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/testserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
)

// A host is a directory that is the scripts' entire PATH, so that they never reach a real container engine.
type host struct {
	t   *testing.T
	dir string
}

func newHost(t *testing.T) host {
	h := host{t, t.TempDir()}
	for _, name := range strings.Fields("awk chmod date dirname id mkdir mktemp rm sed sleep tail") {
		h.link(testserver.Find(t, name))
	}
	// The test cache tracks only the files that the test itself opens.
	for _, name := range strings.Fields("cluster.sh images.sh etcd.yml zookeeper.yml console.yml testdata/fake.sh") {
		readFile(t, name)
	}
	return h
}

func (h host) link(program string) {
	require.NoError(h.t, os.Symlink(program, filepath.Join(h.dir, filepath.Base(program))))
}

// install installs programs from testdata/fake.sh.
func (h host) install(names ...string) {
	fake, err := filepath.Abs("testdata/fake.sh")
	require.NoError(h.t, err)
	for _, name := range names {
		require.NoError(h.t, os.Symlink(fake, filepath.Join(h.dir, name)))
	}
}

type result struct {
	stdout, stderr string
	code           int
}

func (h host) run(env []string, script string, args ...string) result {
	var stdout, stderr strings.Builder
	cmd := exec.CommandContext(testwait.Context(h.t), "./"+script, args...)
	cmd.Env = append([]string{"PATH=" + h.dir, "HOME=" + h.dir}, env...)
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	err := cmd.Run()
	require.NotNil(h.t, cmd.ProcessState, "%v", err)
	return result{stdout.String(), stderr.String(), cmd.ProcessState.ExitCode()}
}

func TestUpFailsWithOneLine(t *testing.T) {
	t.Parallel()
	const all = "docker docker-compose go"
	for _, test := range []struct{ name, programs, env, want string }{
		{"no docker", "docker-compose go", "", "docker is not installed"},
		{"no engine", all, "INFO_ERROR=Cannot connect to the Docker daemon. Is the docker daemon running?", "cannot reach a Docker engine"},
		{"no permission", all, "INFO_ERROR=Got permission denied while trying to connect", "no permission"},
		{"no Compose", "docker go", "", "Docker Compose is not installed"},
		{"no Go", "docker docker-compose", "", "go is not installed"},
		{"invalid project", all, "COMPOSE_PROJECT_NAME=My Test", "COMPOSE_PROJECT_NAME must contain only"},
		{"selected image is missing", all, "ETCD_IMAGE=mine:1", `cannot pull mine:1 \(no registry\); correct or unset ETCD_IMAGE`},
		// The fake go command would fail the etcd build with another message.
		{"cannot build the second image", all, "", `cannot pull the server images or build substitutes \(.*(requires root|debootstrap is not installed)\); fix that`},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			h := newHost(t)
			h.install(strings.Fields(test.programs)...)
			r := h.run([]string{test.env}, "cluster.sh", "up")
			require.Regexp(t, `^cluster.sh: `+test.want+`.*\n$`, r.stderr)
			require.Equal(t, 1, r.code)
		})
	}
}

// TestImageSelection also checks that later commands use the same images as "up".
func TestImageSelection(t *testing.T) {
	t.Parallel()
	const official, substitutes = `quay.io/coreos/etcd:v\S+ zookeeper:\S+`, `lockctl-etcd:v3\.\S+ lockctl-zookeeper:3\.\S+`
	for _, test := range []struct{ name, env, want string }{
		{"official present", "PRESENT=.", official + " lockctl:dev docker-compose --project-name lockctl"},
		{"official pullable", "PRESENT=^lockctl- PULLABLE=1", official},
		{"no registry", "PRESENT=^lockctl-", substitutes},
		{"one of each", "PRESENT=^lockctl-|^quay", `quay.io/\S+ lockctl-zookeeper:`},
		{"selected", "PRESENT=. ETCD_IMAGE=e:1 ZOOKEEPER_IMAGE=z:1 LOCKCTL_IMAGE=l:1", "e:1 z:1 l:1 "},
		{"second project", "PRESENT=. COMPOSE_PROJECT_NAME=two", "lockctl:dev-two docker-compose --project-name two"},
		{"Compose plugin", "PRESENT=. PLUGIN=1", "docker compose --project-name lockctl"},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			h := newHost(t)
			h.install("docker", "docker-compose", "go")
			for _, command := range []struct{ args, want string }{
				{"up", "up -d"},
				{"compose rm -sf zk1", "rm -sf zk1"},
				{"logs", "logs --no-color --timestamps"},
				{"down", "down --volumes --remove-orphans"},
			} {
				r := h.run(strings.Fields(test.env), "cluster.sh", strings.Fields(command.args)...)
				require.Zero(t, r.code, r.stderr)
				require.Regexp(t, "(?m)^fake: .*"+test.want+".* "+command.want+"$", r.stdout)
			}
		})
	}
}

func TestUpWaitsForEveryService(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"etcd1", "zk3", "console"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := newHost(t)
			require.NoError(t, os.Remove(filepath.Join(h.dir, "date")))
			h.install("docker", "docker-compose", "go", "date")
			r := h.run([]string{"PRESENT=.", "UNHEALTHY=" + name}, "cluster.sh", "up")
			require.Regexp(t, `^cluster.sh: not healthy after 2 minutes: `+name+`; run .*\n$`, r.stderr)
			require.Equal(t, 1, r.code)
		})
	}
}

func TestUsage(t *testing.T) {
	t.Parallel()
	for _, command := range []string{"cluster.sh", "cluster.sh start", "cluster.sh down zk1", "images.sh zk", "images.sh name"} {
		words := strings.Fields(command)
		r := newHost(t).run(nil, words[0], words[1:]...)
		require.Regexp(t, `^usage: .*\n$`, r.stderr, command)
		require.Equal(t, 2, r.code, command)
	}
}
