package serve

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/history"
	"github.com/lockctl/lockctl/cmd/internal/interrupt"
	"github.com/lockctl/lockctl/cmd/internal/serve/demo"
	"github.com/lockctl/lockctl/console"
)

const (
	startTimeout = 5 * time.Minute // allows for compacting a large database

	// serverHistory is how long the server retains old revisions. Without compaction, the demo would fill it within
	// days. A watch that falls further behind reads everything again.
	serverHistory = 5 * time.Minute
	// largeDatabase is the size in bytes above which compaction takes noticeable time.
	largeDatabase = 500 << 20

	// devProgram is lockctl with an embedded server.
	devProgram = "lockctl-dev"
)

// A StartServerFunc starts an embedded etcd server.
type StartServerFunc func(context.Context, ServerOptions) (Server, error)

// ServerOptions configure the etcd server that "lockctl dev" runs.
type ServerOptions struct {
	Dir     string        // data directory
	Listen  string        // address that clients connect to
	LogFile string        // file that receives the server's warnings
	History time.Duration // how long old revisions are retained
}

// A Server is a running etcd server.
type Server interface {
	Err() <-chan error // receives the error if the server fails
	Close()
}

// DevOptions configure Dev.
type DevOptions struct {
	Listen        string // address of the etcd server
	ConsoleListen string // address of the console
	DataDir       string
	Fresh         bool
	Demo          bool
	NoHistory     bool
	Version       string // lockctl's version, to show in the console

	StartServer StartServerFunc // if nil, Dev replaces this process with lockctl-dev
}

// Dev runs an etcd server, the console and optionally the demo until it is interrupted, which is not an error.
func Dev(ctx context.Context, env *cmdutil.Env, o DevOptions) (err error) {
	if o.StartServer == nil {
		return execDevProgram(env)
	}
	ctx, cancel := interrupt.Context(ctx)
	defer cancel()
	dir, release, err := claimDataDir(o)
	if err != nil {
		return err
	}
	defer release()
	if err := checkLoopbackFree(o.Listen, "--listen"); err != nil {
		return err
	}
	listener, err := listenLoopback(o.ConsoleListen, "--console-listen")
	if err != nil {
		return err
	}
	defer func() { _ = listener.Close() }() // already closed after a normal shutdown
	var recorder *history.Recorder
	if !o.NoHistory {
		if recorder, err = history.OpenRecorder(ctx, env, historyURL(dir)); err != nil {
			return interrupt.Cause(ctx, fmt.Errorf("%w; start over with --fresh, or use --no-history", err))
		}
		defer recorder.Close()
	}

	server, err := startServer(ctx, env, o, dir)
	if err != nil {
		return interrupt.Cause(ctx, err)
	}
	defer server.Close()
	b, err := backend.Parse("etcd://" + o.Listen)
	if err != nil {
		return err
	}
	c, err := b.Open(ctx, backend.Options{})
	if err != nil {
		return interrupt.Cause(ctx, err)
	}
	defer func() { err = errors.Join(err, c.Client.Close()) }()

	if o.Demo {
		stop, err := demo.Start(ctx, b, env.Logf)
		if err != nil {
			return interrupt.Cause(ctx, err)
		}
		defer stop()
	}
	if err := writeWelcome(env, o, dir); err != nil {
		return err
	}
	site, err := newDevConsole(env, o, b, c.Client, recorder)
	if err != nil {
		return err
	}
	return serveDev(ctx, listener, site, server, dir)
}

// newDevConsole returns a console that allows all actions and serves the lock API. recorder may be nil.
func newDevConsole(env *cmdutil.Env, o DevOptions, b backend.Backend, client console.Watcher, recorder *history.Recorder) (*console.Console, error) {
	shown := console.Backend{Name: "dev", Client: client, Recorded: b.Address(), Identity: b.ID()}
	enableActions(&shown, b, nil, recorder)
	enableLockAPI(&shown, b, nil)
	options := console.Options{Version: o.Version, AllowChanges: true, Warn: warner(env)}
	if recorder != nil {
		options.Record = recorder
	}
	if o.Demo {
		options.Rules = demo.Rules()
	}
	return console.New([]console.Backend{shown}, &options)
}

// serveDev serves the console until ctx is canceled or the etcd server fails.
func serveDev(ctx context.Context, listener net.Listener, site *console.Console, server Server, dir string) error {
	serving, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	go func() {
		select {
		case err := <-server.Err():
			fail(fmt.Errorf("the etcd server failed (see %s): %w", logFile(dir), err))
		case <-serving.Done():
		}
	}()
	err := serveConsole(serving, listener, site)
	if err == nil && ctx.Err() == nil {
		err = context.Cause(serving)
	}
	return err
}

// execDevProgram replaces this process with lockctl-dev.
func execDevProgram(env *cmdutil.Env) error {
	path, err := exec.LookPath(devProgram)
	if own, ownErr := os.Executable(); ownErr == nil {
		if sibling, siblingErr := exec.LookPath(filepath.Join(filepath.Dir(own), devProgram)); siblingErr == nil {
			path, err = sibling, nil
		}
	}
	if err != nil {
		return fmt.Errorf("cannot find %s next to lockctl or in PATH; install it with: "+
			"go install github.com/lockctl/lockctl/cmd/...@latest", devProgram)
	}
	if err := unix.Exec(path, append([]string{devProgram}, env.Args...), env.Environ); err != nil {
		return fmt.Errorf("run %s: %w", path, err)
	}
	return nil
}

func startServer(ctx context.Context, env *cmdutil.Env, o DevOptions, dir string) (Server, error) {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	if data, err := os.Stat(filepath.Join(serverDir(dir), "member", "snap", "db")); err == nil && data.Size() > largeDatabase {
		env.Logf("compacting the data from previous runs, which can take minutes; use --fresh to delete the data instead")
	}
	server, err := o.StartServer(ctx, ServerOptions{
		Dir: serverDir(dir), Listen: o.Listen, LogFile: logFile(dir), History: serverHistory,
	})
	if err != nil {
		return nil, fmt.Errorf("%w; see %s, or start over with --fresh", err, logFile(dir))
	}
	return server, nil
}

// writeWelcome prints the addresses of the servers, and some commands to try.
func writeWelcome(env *cmdutil.Env, o DevOptions, dir string) error {
	export := ""
	if o.Listen != backend.DevAddress || backend.Configured(env) {
		export = "export LOCKCTL_BACKEND=etcd://" + o.Listen + "\n    "
	}
	_, err := fmt.Fprintf(env.Stdout, `lockctl dev is running:
  console  http://%[1]s/
  lock API http://%[1]s/api/v1/
  server   etcd://%[2]s
  data     %[3]s

Try these commands in other terminals:
    %[4]slockctl watch
    lockctl hold jobs/daily -- sleep 10

Press Ctrl-C to stop.
`, o.ConsoleListen, o.Listen, dir, export)
	return err
}
