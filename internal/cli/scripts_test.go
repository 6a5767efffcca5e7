package cli

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/lockctl/lockctl/internal/cli/backend"
	"github.com/lockctl/lockctl/internal/freeport"
	"github.com/lockctl/lockctl/internal/testing/faultlink"
)

// A scriptService is what the scripts run against.
type scriptService struct {
	scheme string
	addr   string
	expire func(t testing.TB, sessionID string)
	// plant puts an entry into a lock's queue behind lockctl's back. It may be nil.
	plant func(t testing.TB, root, name, value string)
	// litter stores rubbish beside all that an object of that name has. It may be nil.
	litter func(t testing.TB, root, name string)
	// fixed is the URL of each script's backend, in its directory, where that is not made
	// of the scheme, the address and a root. It may be nil.
	fixed func(dir string, addr string) string
	// env is what the service needs in the environment of the commands.
	env map[string]string
}

// url is the URL of a script's backend at an address: the service's own, or that of a link.
func (s scriptService) url(env *testscript.Env, addr string, root int64, ttl string) string {
	if s.fixed != nil {
		return s.fixed(env.WorkDir, addr)
	}
	return fmt.Sprintf("%s://%s/script%d?ttl=%s", s.scheme, addr, root, ttl)
}

// runScripts runs scripts of testdata against the service, at the same time. Each has a root of
// its own, in LOCKCTL_BACKEND, a link that it can stall, in $LINK, free ports, in $PORT1 to $PORT3,
// and an address at which nobody answers, in $NOBODY. Patterns are those of filepath.Glob, without
// the ending.
func runScripts(t *testing.T, s scriptService, patterns ...string) {
	t.Helper()
	var files []string
	for _, pattern := range patterns {
		found, err := filepath.Glob(filepath.Join("testdata", pattern+".txtar"))
		require.NoError(t, err)
		require.NotEmpty(t, found, pattern)
		files = append(files, found...)
	}
	var scripts atomic.Int64
	testscript.Run(t, testscript.Params{
		Files:               files,
		RequireExplicitExec: true,
		Setup: func(env *testscript.Env) error {
			return s.setUp(env, scripts.Add(1))
		},
		Condition: func(name string) (bool, error) { return scriptCondition(t, name) },
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			"code": scriptCode, "until": scriptUntil, "file": scriptFile, "dead": scriptDead,
			"refused": scriptRefused, "start": scriptStart, "signal": scriptSignal, "ended": scriptEnded,
			"stall": scriptStall, "expire": scriptExpire, "plant": scriptPlant, "get": scriptGet, "furnish": scriptFurnish,
			"json": scriptJSON, "look": scriptLook, "litter": scriptLitter, "browse": scriptBrowse, "capture": scriptCapture,
			"systemd": scriptSystemd,
		},
	})
}

// setUp makes what a script uses: its environment, a link, and what it starts.
func (s scriptService) setUp(env *testscript.Env, root int64) error {
	started := processes{}
	env.Defer(started.kill)
	env.Values["service"], env.Values["started"] = s, started
	if s.addr != "" {
		link, err := faultlink.New(s.addr)
		if err != nil {
			return err
		}
		env.Defer(link.Close)
		env.Values["link"] = link
		env.Setenv("LINK", s.url(env, link.Addr(), root, "6s"))
	}
	env.Setenv("LOCKCTL_BACKEND", s.url(env, s.addr, root, "15s"))
	env.Setenv("OTHER", s.url(env, s.addr, -root, "15s"))
	for name, value := range s.env {
		env.Setenv(name, value)
	}
	env.Setenv("ADDR", s.addr)
	env.Setenv("ROOT", fmt.Sprintf("/script%d", root))
	for i := range 3 {
		port, err := freeport.Port()
		if err != nil {
			return err
		}
		env.Setenv(fmt.Sprintf("PORT%d", i+1), strconv.Itoa(port))
	}
	nobody, free, err := reserve(0)
	if err != nil {
		return err
	}
	env.Defer(free)
	env.Setenv("NOBODY", nobody)
	return nil
}

// reserve takes a port of the loopback interface, 0 for any, without listening there: who connects
// is refused, and no other program gets the port until it is freed.
func reserve(port int) (addr string, free func(), err error) {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM, 0)
	if err != nil {
		return "", nil, err
	}
	free = func() { _ = unix.Close(fd) } // nothing was sent
	unix.CloseOnExec(fd)
	if err := unix.Bind(fd, &unix.SockaddrInet4{Port: port, Addr: [4]byte{127, 0, 0, 1}}); err != nil {
		free()
		return "", nil, err
	}
	name, err := unix.Getsockname(fd)
	if err != nil {
		free()
		return "", nil, err
	}
	return fmt.Sprintf("127.0.0.1:%d", name.(*unix.SockaddrInet4).Port), free, nil
}

// scriptCondition knows default-free: nothing serves at lockctl's default address, nor will
// until the test ends; and etcdctl: it is installed, which CI takes for granted.
func scriptCondition(t *testing.T, name string) (bool, error) {
	switch name {
	case "default-free":
	case "etcdctl":
		_, err := exec.LookPath(name)
		return err == nil || os.Getenv("CI") != "", nil
	default:
		return false, fmt.Errorf("unknown condition %q", name)
	}
	_, text, err := net.SplitHostPort(backend.DevAddress)
	if err != nil {
		return false, err
	}
	port, err := strconv.Atoi(text)
	if err != nil {
		return false, err
	}
	_, free, err := reserve(port)
	if err != nil {
		return false, nil // another program has it
	}
	t.Cleanup(free)
	return true, nil
}
