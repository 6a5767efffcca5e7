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

// waitTimeout limits every wait. It is long enough for a heavily loaded machine.
const waitTimeout = 2 * time.Minute

// TestMain installs the test binary in PATH as lockctl and lockctl-dev.
func TestMain(m *testing.M) {
	disableRaceExitDelay()
	testscript.Main(leakChecker{m}, map[string]func(){"lockctl": mainWithoutServer, "lockctl-dev": mainWithServer})
}

// disableRaceExitDelay stops the race detector from sleeping for a second whenever a child process exits, unless GORACE
// already sets the delay.
func disableRaceExitDelay() {
	const option = "atexit_sleep_ms="
	if options := os.Getenv(raceEnvVar); !strings.Contains(options, option) {
		_ = os.Setenv(raceEnvVar, strings.TrimSpace(options+" "+option+"0")) // a failure only slows the tests down
	}
}

const raceEnvVar = "GORACE"

func mainWithoutServer() { os.Exit(Main(context.Background(), FromOS())) }

func mainWithServer() {
	p := FromOS()
	p.StartServer = func(ctx context.Context, o serve.ServerOptions) (serve.Server, error) {
		return etcdserver.Start(ctx, etcdserver.Options{Dir: o.Dir, Listen: o.Listen, LogFile: o.LogFile, Retention: o.History})
	}
	os.Exit(Main(context.Background(), p))
}

// A leakChecker fails the run if goroutines remain after all tests have passed.
type leakChecker struct{ *testing.M }

func (m leakChecker) Run() int {
	testwait.RestoreSIGHUP()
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
