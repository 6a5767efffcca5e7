package cli

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/lockctl/lockctl/console"
)

const (
	consoleAddress = "127.0.0.1:8700"
	startTimeout   = 5 * time.Minute // most of which only the longest history takes

	// history is for how long the server keeps old revisions, or it would be full after some days
	// of demo. A watch that was away for longer reads everything again.
	history = 5 * time.Minute
	// longHistory is how many bytes of data take a while to tidy up.
	longHistory = 500 << 20

	// devProgram is lockctl with a server in it.
	devProgram = "lockctl-dev"
)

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

// devOptions are the flags of dev.
type devOptions struct {
	listen  string // of etcd
	console string // of the console
	dataDir string
	fresh   bool
	demo    bool
}

func (a *app) devCommand() *cobra.Command {
	o := devOptions{}
	cmd := &cobra.Command{
		Use:   "dev",
		Short: "Run a local etcd server and the web console for development",
		Long: `Run an etcd server and the web console for local development until interrupted. Both listen on the
loopback interface only. Data is kept between runs in your user cache directory.

The server is in a separate executable, lockctl-dev, which must be in the same directory as lockctl or
in PATH.`,
		Example: `  lockctl dev
  lockctl dev --demo --fresh`,
		Args: arguments(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			switch {
			case len(a.backends) > 0:
				return usageError("dev runs its own server and does not accept --backend; use --listen to change its address")
			case cmd.Flags().Changed("data-dir") && o.dataDir == "": // perhaps a variable that is not set
				return usageError("--data-dir is empty")
			}
			if a.StartServer == nil {
				return a.runDevProgram()
			}
			return a.dev(cmd.Context(), o)
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&o.listen, "listen", devAddress, "loopback `ADDRESS` of the etcd server")
	flags.StringVar(&o.console, "console-listen", consoleAddress, "loopback `ADDRESS` of the console")
	flags.StringVar(&o.dataDir, "data-dir", "", "data `DIRECTORY` (default: lockctl/dev in your user cache directory)")
	flags.BoolVar(&o.fresh, "fresh", false, "delete the data from previous runs before starting")
	flags.BoolVar(&o.demo, "demo", false, "run simulated workers that generate sample activity")
	rare(flags, "listen", "console-listen", "data-dir")
	return cmd
}

// dev runs everything until it is interrupted, which is not an error.
func (a *app) dev(ctx context.Context, o devOptions) (err error) {
	ctx, cancel := interruptible(ctx)
	defer cancel()
	dir, release, err := claimDataDir(o)
	if err != nil {
		return err
	}
	defer release()
	if err := loopbackFree(o.listen, "--listen"); err != nil {
		return err
	}
	listener, err := listenLoopback(o.console, "--console-listen")
	if err != nil {
		return err
	}
	defer func() { _ = listener.Close() }() // it was closed before, if all went well

	server, err := a.startServer(ctx, o.listen, dir)
	if err != nil {
		return because(ctx, err)
	}
	defer server.Close()
	b, err := newBackend("etcd://" + o.listen)
	if err != nil {
		return err
	}
	client, err := b.open(ctx, dialOptions{})
	if err != nil {
		return because(ctx, err)
	}
	defer func() { err = errors.Join(err, client.Close()) }()

	if o.demo {
		stop, err := startDemo(ctx, b, a.say)
		if err != nil {
			return because(ctx, err)
		}
		defer stop()
	}
	if err := a.welcome(o, dir); err != nil {
		return err
	}
	changes := changeOptions{allow: true}
	shown := console.Backend{Name: "dev", Client: client, Recorded: b.name()}
	changes.set(&shown, b, nil)
	site, err := a.newSite([]console.Backend{shown}, consoleOptions{changes: changes}, nil)
	if err != nil {
		return err
	}
	serving, end := context.WithCancelCause(ctx)
	defer end(nil)
	go func() {
		select {
		case err := <-server.Err():
			end(fmt.Errorf("the etcd server failed (see %s): %w", logFile(dir), err))
		case <-serving.Done():
		}
	}()
	err = serveConsole(serving, listener, site)
	if err == nil && ctx.Err() == nil {
		err = context.Cause(serving)
	}
	return err
}

// runDevProgram runs lockctl-dev in the place of this program.
func (a *app) runDevProgram() error {
	path, err := exec.LookPath(devProgram)
	if own, ownErr := os.Executable(); ownErr == nil {
		if beside, besideErr := exec.LookPath(filepath.Join(filepath.Dir(own), devProgram)); besideErr == nil {
			path, err = beside, nil
		}
	}
	if err != nil {
		return fmt.Errorf("cannot find %s next to lockctl or in PATH; install it with: "+
			"go install github.com/lockctl/lockctl/cmd/...@latest", devProgram)
	}
	if err := unix.Exec(path, append([]string{devProgram}, a.Args...), a.Env); err != nil {
		return fmt.Errorf("run %s: %w", path, err)
	}
	return nil
}

func (a *app) startServer(ctx context.Context, listen, dir string) (Server, error) {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	if data, err := os.Stat(filepath.Join(serverDir(dir), "member", "snap", "db")); err == nil && data.Size() > longHistory {
		a.say("compacting the data from previous runs, which can take minutes; use --fresh to delete the data instead")
	}
	server, err := a.StartServer(ctx, ServerOptions{
		Dir: serverDir(dir), Listen: listen, LogFile: logFile(dir), History: history,
	})
	if err != nil {
		return nil, fmt.Errorf("%w; see %s, or start over with --fresh", err, logFile(dir))
	}
	return server, nil
}

func logFile(dir string) string { return filepath.Join(dir, "etcd.log") }

func serverDir(dir string) string { return filepath.Join(dir, "etcd") }

// devMark is a file in each data directory of dev, which is locked while one runs.
const devMark = "lockctl-dev.lock"

// checkOurs refuses a directory in which another program keeps an etcd's data.
func checkOurs(dir string) error {
	_, unmarked := os.Stat(filepath.Join(dir, devMark))
	if _, err := os.Stat(serverDir(dir)); err == nil && unmarked != nil {
		return usageError("%s was not created by \"lockctl dev\"; choose another directory with --data-dir", serverDir(dir))
	}
	return nil
}

// claimDataDir makes the data directory and makes it this process's own.
func claimDataDir(o devOptions) (dir string, release func(), err error) {
	dir = o.dataDir
	if dir == "" {
		cache, err := os.UserCacheDir()
		if err != nil {
			return "", nil, usageError("cannot find the user cache directory (%w); specify a data directory with --data-dir", err)
		}
		dir = filepath.Join(cache, "lockctl", "dev")
	} else if err := checkOurs(dir); err != nil {
		return "", nil, err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return "", nil, fmt.Errorf("create the data directory: %w", err)
	}
	release, err = lockFile(filepath.Join(dir, devMark))
	switch {
	case errors.Is(err, errFileLocked):
		return "", nil, fmt.Errorf("another \"lockctl dev\" is using %s; stop it, or set --data-dir, --listen and "+
			"--console-listen to run a second instance", dir)
	case err != nil:
		return "", nil, fmt.Errorf("lock the data directory: %w", err)
	}
	if o.fresh {
		if err := os.RemoveAll(serverDir(dir)); err != nil {
			release()
			return "", nil, fmt.Errorf("delete the data from previous runs: %w", err)
		}
	}
	return dir, release, nil
}

// errFileLocked is what lockFile returns when another process has the file.
var errFileLocked = errors.New("locked by another process")

// lockFile locks a file, making it if need be, until release or the end of the
// process. It returns errFileLocked at once if another process has it.
func lockFile(name string) (release func(), err error) {
	file, err := os.OpenFile(name, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}
	if err := unix.Flock(int(file.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		_ = file.Close() // nothing was written
		if errors.Is(err, unix.EWOULDBLOCK) {
			return nil, errFileLocked
		}
		return nil, err
	}
	return func() { _ = file.Close() }, nil // closing unlocks
}

// listenLoopback listens on an address that is reachable from this machine only.
func listenLoopback(address, flag string) (net.Listener, error) {
	such := devAddress
	if flag == "--console-listen" {
		such = consoleAddress
	}
	if !isLoopback(address) {
		return nil, usageError("%s %q is not a loopback address with a port, such as %s", flag, address, such)
	}
	return listen(address, flag)
}

// isLoopback reports whether only this machine reaches an address, which has a port.
func isLoopback(address string) bool {
	host, _, err := net.SplitHostPort(address)
	ip := net.ParseIP(host)
	return err == nil && (host == "localhost" || ip != nil && ip.IsLoopback())
}

func listen(address, flag string) (net.Listener, error) {
	_, port, err := net.SplitHostPort(address)
	if err == nil {
		_, err = net.LookupPort("tcp", port)
	}
	if err != nil {
		return nil, usageError("%s %q is not a valid address: expected HOST:PORT, such as %s", flag, address, consoleAddress)
	}
	listener, err := net.Listen("tcp", address)
	if errors.Is(err, unix.EADDRINUSE) {
		return nil, fmt.Errorf("address %s is already in use; choose another with %s", address, flag)
	}
	if err != nil {
		return nil, fmt.Errorf("listen on %s: %w", address, err)
	}
	return listener, nil
}

// loopbackFree reports an address that can't be listened on before etcd tries,
// whose errors are harder to read.
func loopbackFree(address, flag string) error {
	listener, err := listenLoopback(address, flag)
	if err != nil {
		return err
	}
	return listener.Close()
}

// welcome tells what runs and what to do next.
func (a *app) welcome(o devOptions, dir string) error {
	with := ""
	if o.listen != devAddress {
		with = "export LOCKCTL_BACKEND=etcd://" + o.listen + "\n    "
	}
	_, err := fmt.Fprintf(a.Stdout, `lockctl dev is running:
  console  http://%s/
  server   etcd://%s
  data     %s

Try these commands in other terminals:
    %slockctl watch
    lockctl hold jobs/daily -- sleep 10

Press Ctrl-C to stop.
`, o.console, o.listen, dir, with)
	return err
}
