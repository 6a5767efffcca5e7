// Package compose tests the Compose files and the scripts. The tests need docker-compose, but no container engine.
package compose

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v3"

	"github.com/lockctl/lockctl/cmd/embedded"
	"github.com/lockctl/lockctl/internal/server/freeport"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/testserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
)

// TestMain lets the test binary act as lockctl if it is run under that name.
func TestMain(m *testing.M) {
	if os.Args[0] == "lockctl" {
		os.Exit(embedded.Main(context.Background(), os.Args[1:]))
	}
	m.Run()
}

// A service is a service in the output of "docker-compose config".
type service struct {
	Image, User    string
	Command        []string
	Environment    map[string]string
	Networks       map[string]any
	Ports, Volumes []mapping
	Healthcheck    struct {
		Test              []string
		Interval, Timeout time.Duration
		Retries           int
		StartPeriod       time.Duration `yaml:"start_period"`
	}
}

// A mapping is a port or a volume. Compose v1 prints a string, and v2 prints an object.
type mapping struct{ host, container string }

func (m *mapping) UnmarshalYAML(node *yaml.Node) error {
	if node.Kind == yaml.ScalarNode {
		text := strings.TrimSuffix(strings.TrimSuffix(node.Value, "/tcp"), ":rw")
		i := strings.LastIndex(text, ":")
		*m = mapping{text[:max(i, 0)], text[i+1:]}
		return nil
	}
	var fields struct {
		IP                        string `yaml:"host_ip"`
		Published, Source, Target string
	}
	err := node.Decode(&fields)
	*m = mapping{fields.Source, fields.Target}
	if fields.Published != "" {
		m.host = fields.IP + ":" + fields.Published
	}
	return err
}

// render validates the files with the real docker-compose, and returns their services.
func render(t *testing.T, env ...string) map[string]service {
	t.Helper()
	h := newHost(t)
	h.link(testserver.Find(t, "docker-compose"))
	r := h.run(env, "cluster.sh", "compose", "config")
	require.Empty(t, r.stderr)
	require.Zero(t, r.code)
	var config struct{ Services map[string]service }
	require.NoError(t, yaml.Unmarshal([]byte(r.stdout), &config))
	return config.Services
}

func TestServices(t *testing.T) {
	t.Parallel()
	names := []string{"etcd1", "etcd2", "etcd3", "zk1", "zk2", "zk3", "console"}
	var env []string
	for i, name := range names {
		env = append(env, fmt.Sprintf("%s_PORT=%d", strings.ToUpper(name), 5000+i))
	}
	services := render(t, env...)
	require.Len(t, services, len(names))
	for i, name := range names {
		t.Run(name, func(t *testing.T) {
			s := services[name]
			check := s.Healthcheck
			require.NotEmpty(t, check.Test)
			require.True(t, check.Retries > 0 && check.Interval > 0 && check.Timeout > 0, "Docker's defaults take minutes")
			require.LessOrEqual(t, time.Duration(check.Retries)*(check.Interval+check.Timeout), 12*time.Second)
			require.GreaterOrEqual(t, check.StartPeriod, time.Minute, "a slow start must not count as a failure")
			require.NotEmpty(t, s.Volumes)
			port := "8700"
			switch {
			case strings.HasPrefix(name, "etcd"):
				port = "2379"
				require.Contains(t, s.Networks, "etcd")
				require.NotContains(t, s.Environment, "ETCD_HEARTBEAT_INTERVAL")
				require.NotContains(t, s.Environment, "ETCD_ELECTION_TIMEOUT")
			case strings.HasPrefix(name, "zk"):
				port = "2181"
				require.Contains(t, s.Networks, "zookeeper")
				requireStockZooKeeper(t, s)
			default:
				require.Contains(t, s.Networks, "etcd")
				require.Contains(t, s.Networks, "zookeeper")
			}
			require.Equal(t, []mapping{{fmt.Sprintf("127.0.0.1:%d", 5000+i), port}}, s.Ports)
		})
	}
}

func requireStockZooKeeper(t *testing.T, s service) {
	t.Helper()
	for name, value := range map[string]string{"ZOO_TICK_TIME": "2000", "ZOO_INIT_LIMIT": "10", "ZOO_SYNC_LIMIT": "5"} {
		require.Equal(t, value, s.Environment[name], name)
	}
	require.Subset(t, strings.Split(s.Environment["ZOO_4LW_COMMANDS_WHITELIST"], ","), []string{"srvr", "conf"}, "for the health check and lockctl doctor")
	require.NotContains(t, s.Environment["ZOO_4LW_COMMANDS_WHITELIST"], "cons", "it reveals session IDs")
	version := make([]int, 3)
	_, err := fmt.Sscanf(s.Image, "zookeeper:%d.%d.%d", &version[0], &version[1], &version[2])
	require.NoError(t, err, s.Image)
	require.GreaterOrEqual(t, slices.Compare(version, []int{3, 9, 4}), 0, "%s is older than the docs recommend", s.Image)
	entrypoint := readFile(t, "zookeeper-entrypoint.sh")
	for name := range s.Environment {
		if name != "JAVA_TOOL_OPTIONS" { // the JVM reads it
			require.Contains(t, entrypoint, "${"+name+":-", "the image from images.sh would ignore this setting")
		}
	}
}

// TestConsole runs the console's command and health check against real servers.
func TestConsole(t *testing.T) {
	t.Parallel()
	console := render(t)["console"]
	require.Regexp(t, `^[1-9]\d*:[1-9]\d*$`, console.User)
	require.Len(t, console.Volumes, 1)
	volume := console.Volumes[0].container
	dockerfile := readFile(t, "Dockerfile")
	top := strings.Split(volume, "/")[1]
	require.Contains(t, dockerfile, fmt.Sprintf("COPY --chown=%s %s /%[2]s\n", console.User, top), "the user must own the volume")
	require.Contains(t, readFile(t, "cluster.sh"), `mkdir -p "$work/image`+volume+`"`)
	require.Equal(t, "CMD", console.Healthcheck.Test[0], "the image has no shell")
	require.Contains(t, dockerfile, "COPY lockctl "+console.Healthcheck.Test[1]+"\n")

	addr, err := freeport.Addr()
	require.NoError(t, err)
	dir, etcd := t.TempDir(), etcdtest.Start(t)
	local := strings.NewReplacer("0.0.0.0:8700", addr, "127.0.0.1:8700", addr, volume, dir,
		"etcd1:2379,etcd2:2379,etcd3:2379", etcd.Addr(), "zk1:2181,zk2:2181,zk3:2181", zkserver.Start(t, 1).Addrs()[0])
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	require.NoError(t, err)
	defer log.Close()
	self, err := os.Executable()
	require.NoError(t, err)
	lockctl := func(ctx context.Context, args ...string) int {
		cmd := exec.CommandContext(ctx, self)
		cmd.Args, cmd.Env, cmd.Stdout, cmd.Stderr = []string{"lockctl"}, []string{"PATH=" + os.Getenv("PATH")}, log, log
		for _, arg := range args {
			cmd.Args = append(cmd.Args, local.Replace(arg))
		}
		_ = cmd.Run() // the exit code is -1 if it did not start
		return cmd.ProcessState.ExitCode()
	}
	healthy := func() bool { return lockctl(t.Context(), console.Healthcheck.Test[2:]...) == 0 }
	require.False(t, healthy(), "the console is not running yet")

	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() { lockctl(ctx, console.Command...) })
	defer func() {
		cancel()
		wg.Wait()
		if t.Failed() {
			t.Logf("%s", testserver.Tail([]byte(readFile(t, log.Name()))))
		}
	}()
	testwait.Eventually(t, "a healthy console", healthy)
	require.FileExists(t, filepath.Join(dir, "history.db"))

	backend := "--backend=etcd://" + etcd.Addr()
	require.Zero(t, lockctl(ctx, backend, "queue", "put", "emails", "hello"))
	require.NotZero(t, lockctl(ctx, backend, "queue", "take", "emails", "--max-attempts=1", "--", "false"))
	testwait.Eventually(t, "the dead letter", func() bool {
		return slices.Contains([]int{1, 2}, lockctl(ctx, "problems", "--console=http://"+addr))
	})
	require.True(t, healthy(), "a dead letter is not a fault of the console")
}

func readFile(t *testing.T, name string) string {
	t.Helper()
	data, err := os.ReadFile(name)
	require.NoError(t, err)
	return string(data)
}
