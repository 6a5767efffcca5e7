package cli

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
	"go.uber.org/goleak"

	"github.com/lockctl/lockctl/internal/cli/serve"
	"github.com/lockctl/lockctl/internal/etcdserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
)

// patience bounds every wait, on a very busy machine.
const patience = 2 * time.Minute

// TestMain makes the test binary lockctl for the scripts, which run it as a
// process of its own, and for tests that give it arguments in the environment.
func TestMain(m *testing.M) {
	exitAtOnce()
	if args := os.Getenv("LOCKCTL_TEST_ARGS"); args != "" {
		os.Args = append(os.Args[:1], strings.Fields(args)...)
		withServer()
	}
	testscript.Main(leakless{m}, map[string]func(){"lockctl": withoutServer, "lockctl-dev": withServer})
}

// exitAtOnce has lockctl end without the second that the race detector waits at every exit, in
// case another goroutine has a race just then. GORACE can say otherwise.
func exitAtOnce() {
	const option = "atexit_sleep_ms="
	if races := os.Getenv(raceOptions); !strings.Contains(races, option) {
		_ = os.Setenv(raceOptions, strings.TrimSpace(races+" "+option+"0")) // without it, it only takes longer
	}
}

// raceOptions is the variable that the race detector reads.
const raceOptions = "GORACE"

func withoutServer() { os.Exit(Main(context.Background(), FromOS())) }

func withServer() {
	p := FromOS()
	p.StartServer = func(ctx context.Context, o serve.ServerOptions) (serve.Server, error) {
		return etcdserver.Start(ctx, etcdserver.Options{Dir: o.Dir, Listen: o.Listen, LogFile: o.LogFile, History: o.History})
	}
	os.Exit(Main(context.Background(), p))
}

// leakless fails when goroutines are left after all tests.
type leakless struct{ *testing.M }

func (m leakless) Run() int {
	testwait.HearHangups()
	code := m.M.Run()
	if code != 0 {
		return code
	}
	if err := goleak.Find(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return 0
}
