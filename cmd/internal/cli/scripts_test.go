package cli

import (
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/internal/server/freeport"
	"github.com/lockctl/lockctl/internal/testing/faultlink"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/tier"
)

// A scriptBackend describes the backend that scripts run against. All fields are optional.
type scriptBackend struct {
	scheme string
	addr   string
	expire func(t testing.TB, sessionID string)
	// plant writes an entry directly into a lock's wait queue.
	plant func(t testing.TB, root, name, value string)
	// litter stores malformed copies of the named object.
	litter func(t testing.TB, root, name string)
	// customURL returns the backend URL for the script in dir, for URLs that are not just a scheme, address and root.
	customURL func(dir string, addr string) string
	// rootURL is like customURL, for a store that separates roots by a parameter.
	rootURL func(dir, addr, root string) string
	// env holds environment variables that lockctl needs for this backend.
	env map[string]string
}

// url returns a script's backend URL. addr is the address of the server or of a link to it.
func (s scriptBackend) url(env *testscript.Env, addr string, root int64, ttl time.Duration) string {
	url := fmt.Sprintf("%s://%s/script%d", s.scheme, addr, root)
	switch {
	case s.customURL != nil:
		url = s.customURL(env.WorkDir, addr)
	case s.rootURL != nil:
		url = s.rootURL(env.WorkDir, addr, strings.Replace(fmt.Sprint("script", root), "-", "_other", 1))
	}
	switch {
	case url == "":
		return ""
	case strings.Contains(url, "?"):
		return url + "&ttl=" + ttl.String()
	}
	return url + "?ttl=" + ttl.String()
}

// runScripts concurrently runs the scripts in testdata that match the glob patterns, which omit ".txtar". Each script
// gets its own root in $LOCKCTL_BACKEND, a link that it can stall in $LINK, free ports in $PORT1 to $PORT3, and an
// address that refuses connections in $NOBODY.
//
// The TTL is quiet.TTL. A script that needs a renewal or an expiry starts with the command "realtime".
func runScripts(t *testing.T, s scriptBackend, patterns ...string) {
	t.Helper()
	tier.Long(t)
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
			"systemd": scriptSystemd, "realtime": scriptRealTime,
		},
	})
}

// setUp prepares a script's environment and registers its cleanup.
func (s scriptBackend) setUp(env *testscript.Env, root int64) error {
	started := processes{}
	env.Defer(func() {
		for _, p := range started {
			p.kill()
		}
	})
	env.Values["backend"], env.Values["started"] = s, started
	var link *faultlink.Link
	if s.addr != "" {
		var err error
		if link, err = faultlink.New(s.addr); err != nil {
			return err
		}
		env.Defer(link.Close)
		env.Values["link"] = link
	}
	setURLs := func(setenv func(name, value string), ttl, linkTTL time.Duration) {
		setenv("LOCKCTL_BACKEND", s.url(env, s.addr, root, ttl))
		setenv("OTHER", s.url(env, s.addr, -root, ttl))
		if link != nil {
			setenv("LINK", s.url(env, link.Addr(), root, linkTTL))
		}
	}
	setURLs(env.Setenv, quiet.TTL, quiet.TTL)
	env.Values["realtime"] = func(ts *testscript.TestScript) {
		tier.RealTime(env.T().(testing.TB))
		setURLs(ts.Setenv, 15*time.Second, 6*time.Second)
	}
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
	closedAddr, free, err := reservePort(0)
	if err != nil {
		return err
	}
	env.Defer(free)
	env.Setenv("NOBODY", closedAddr)
	return nil
}

// scriptRealTime calls tier.RealTime, and shortens the TTL to 15 s, or 6 s in $LINK.
func scriptRealTime(ts *testscript.TestScript, _ bool, _ []string) {
	ts.Value("realtime").(func(*testscript.TestScript))(ts)
}

// reservePort binds a loopback port, or any free one if port is 0, without listening on it. Connections to the port are
// refused, and no other program can use it until free is called.
func reservePort(port int) (addr string, free func(), err error) {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM, 0)
	if err != nil {
		return "", nil, err
	}
	free = func() { _ = unix.Close(fd) }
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

// scriptCondition evaluates a script's custom conditions.
func scriptCondition(t *testing.T, name string) (bool, error) {
	switch name {
	case "default-free": // nothing listens on lockctl's default address, and nothing will until the test ends
		_, free, err := reservePort(int(netip.MustParseAddrPort(backend.DevAddress).Port()))
		if err == nil {
			t.Cleanup(free)
		}
		return err == nil, nil
	case "root":
		return os.Geteuid() == 0, nil
	case "etcdctl": // etcdctl is installed; CI must have it
		_, err := exec.LookPath(name)
		return err == nil || os.Getenv("CI") != "", nil
	}
	return false, fmt.Errorf("unknown condition %q", name)
}
