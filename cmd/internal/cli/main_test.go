package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
	"go.uber.org/goleak"

	"github.com/lockctl/lockctl/cmd/internal/contexts"
	"github.com/lockctl/lockctl/cmd/internal/serve"
	"github.com/lockctl/lockctl/internal/server/etcdserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
)

// waitTimeout limits every wait. It is long enough for a heavily loaded machine.
const waitTimeout = 2 * time.Minute

// TestMain installs the test binary in PATH as lockctl, lockctl-dev and lockctl-ahead.
func TestMain(m *testing.M) {
	disableRaceExitDelay()
	testscript.Main(leakChecker{m}, map[string]func(){"lockctl": mainWithoutServer, "lockctl-dev": mainWithServer, "lockctl-ahead": mainAhead})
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

// systemContextsVariable takes the place of the machine's own contexts file.
const systemContextsVariable = "TEST_SYSTEM_CONTEXTS"

func testProcess() Process {
	p := FromOS()
	p.SystemContexts = os.Getenv(systemContextsVariable)
	return p
}

func mainWithoutServer() { os.Exit(Main(context.Background(), testProcess())) }

func mainWithServer() {
	p := testProcess()
	p.StartServer = func(ctx context.Context, o serve.ServerOptions) (serve.Server, error) {
		return etcdserver.Start(ctx, etcdserver.Options{Dir: o.Dir, Listen: o.Listen, LogFile: o.LogFile, Retention: o.History})
	}
	os.Exit(Main(context.Background(), p))
}

// A leakChecker fails the run if goroutines remain after all tests have passed.
type leakChecker struct{ *testing.M }

func (m leakChecker) Run() int {
	testwait.RestoreSIGHUP()
	// Subprocesses inherit the environment, and must not use the developer's contexts.
	if err := errors.Join(os.Setenv(contexts.FileVariable, os.DevNull), os.Unsetenv("LOCKCTL_CONTEXT"), os.Unsetenv("LOCKCTL_PARENT")); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	code := m.M.Run()
	if code != 0 {
		return code
	}
	// The members of an etcd cluster take longer to disconnect from each other than goleak waits.
	deadline := time.Now().Add(waitTimeout)
	for err := goleak.Find(); err != nil; err = goleak.Find() {
		if time.Now().After(deadline) {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
	}
	return 0
}
