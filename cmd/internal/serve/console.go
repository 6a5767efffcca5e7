// Package serve runs lockctl's servers: the web console ([Console]), and the development environment that adds an
// embedded etcd server ([Dev]).
package serve

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/history"
	"github.com/lockctl/lockctl/cmd/internal/interrupt"
	"github.com/lockctl/lockctl/console"
	"github.com/lockctl/lockctl/problems"
)

// ConsoleAddress is the console's default address.
const ConsoleAddress = "127.0.0.1:8700"

// shutdownTimeout limits how long open requests can delay the console's shutdown.
const shutdownTimeout = 5 * time.Second

// ConsoleOptions configure Console. Most fields are the values of flags.
type ConsoleOptions struct {
	Listen       string
	BasePath     string
	AllowedHosts []string
	Record       string // URL of the history database
	Version      string // lockctl's version, to show in the console

	Rules    problems.Config
	Webhooks []string // URLs to notify, in addition to those in Rules

	AccessFile     string
	TrustedProxies []string
	AllowAnonymous bool
	ShowValues     bool
	AllowChanges   bool
	LockAPI        bool
	ActBackends    []string // backend URLs with write credentials
}

// Console serves the console for the backends that the user selected, until it is interrupted, which is not an error.
func Console(ctx context.Context, env *cmdutil.Env, o ConsoleOptions) error {
	ctx, cancel := interrupt.Context(ctx)
	defer cancel()
	var site *console.Console // exists before the first notification
	sender, err := newWebhookSender(env, o, func(p problems.Problem) problems.Problem { return site.WithErrors(p) })
	auth := &accessConfig{file: o.AccessFile, proxies: o.TrustedProxies}
	hosts, hostsErr := listItems("--allow-host", o.AllowedHosts)
	if err := cmp.Or(err, hostsErr, checkAnonymous(o), auth.read()); err != nil {
		return err
	}
	backends, err := backend.All(env)
	if err != nil {
		return err
	}
	writable, err := actionBackends(env, o, backends)
	if err := cmp.Or(err, checkLockAPI(env, o, backends)); err != nil {
		return err
	}
	listener, err := Listen(o.Listen, "--listen")
	if err != nil {
		return err
	}
	defer func() { _ = listener.Close() }() // already closed after a normal shutdown
	recorder, err := history.OpenRecorder(ctx, env, o.Record)
	if err != nil {
		return interrupt.Cause(ctx, err)
	}
	defer recorder.Close()
	watchers, err := openWatchers(ctx, backends)
	if err != nil {
		return interrupt.Cause(ctx, err)
	}
	var shown []console.Backend
	recorded := recorder.Claim(ctx, backends)
	for i, name := range consoleNames(backends, env.Logf) {
		defer watchers[i].Close()
		if watchers[i].noStore { // the console logs unreachable backends itself
			env.Logf("%s has no tables or keys yet; retrying in the background%s", backends[i].Name(), backends[i].LeasesHint())
		}
		b := watchers[i].consoleBackend(name, recorded[i])
		enableActions(&b, backends[i], writable[i], recorder)
		if o.LockAPI {
			enableLockAPI(&b, backends[i], writable[i])
		}
		shown, auth.backends = append(shown, b), append(auth.backends, b.Name)
	}
	for _, warning := range auth.proxyWarnings {
		env.Logf("warning: %s", warning)
	}
	auth.warn(env.Logf)
	options := console.Options{
		BasePath: strings.TrimSuffix(o.BasePath, "/"), AllowedHosts: hosts, Version: o.Version, Rules: o.Rules.Rules,
		Access: auth.policy, TrustedProxies: auth.networks, ShowValues: o.ShowValues, AllowChanges: o.AllowChanges,
		OnProblem: sender.Tell, OnProblemUpdate: sender.Update, Metrics: webhookMetrics(sender), Warn: warner(env),
	}
	if recorder != nil {
		options.Record = recorder
	}
	site, err = console.New(shown, &options)
	if err != nil {
		return err
	}
	env.Logf("console at http://%s%s/", browserAddress(listener.Addr()), options.BasePath)
	env.NotifyReady("serving at " + listener.Addr().String())
	defer cmdutil.Go(ctx, func(ctx context.Context) { sender.Run(ctx) })()
	defer cmdutil.Go(ctx, func(ctx context.Context) { auth.watch(ctx, env, site) })()
	return serveConsole(ctx, listener, site)
}

// consoleBackend describes the watcher's backend to the console. An alias takes precedence over name.
func (w *lazyWatcher) consoleBackend(name, recorded string) console.Backend {
	b := console.Backend{
		Name: name, Client: w, Recorded: recorded, LocksOnly: !w.backend.Supports(backend.Recipes),
		URL: w.backend.Name(), Address: w.backend.Address(), Identity: w.backend.ID(),
	}
	if alias := w.backend.Alias; alias != "" {
		b.Name, b.Former = alias, name
	}
	return b
}

// warner returns a function that logs a warning.
func warner(env *cmdutil.Env) func(problem string) {
	return func(problem string) { env.Logf("%s", problem) }
}

// browserAddress returns an address at which a local browser can reach the listener, and that the console accepts as a
// host name. The unspecified address is neither.
func browserAddress(addr net.Addr) string {
	if tcp, ok := addr.(*net.TCPAddr); ok && tcp.IP.IsUnspecified() {
		return net.JoinHostPort("localhost", strconv.Itoa(tcp.Port))
	}
	return addr.String()
}

const maxNameLength = 50 // of a backend's name in the console, in bytes

// consoleNames names each backend after its URL scheme and its first server or file. It numbers duplicates, and
// warns unless they have aliases.
func consoleNames(backends []backend.Backend, logf func(format string, args ...any)) []string {
	seen := map[string]int{}
	var names []string
	for _, b := range backends {
		name := b.Address()
		if u, err := url.Parse(name); err == nil {
			location, _, _ := strings.Cut(u.Host, ",")
			if file := u.Opaque + u.Path; location == "" && file != "" {
				location = filepath.Base(file)
			}
			name = strings.TrimSpace(u.Scheme + " " + location)
		}
		name = strings.ReplaceAll(name, "/", "-")
		name = strings.ToValidUTF8(name[:min(len(name), maxNameLength)], "") // truncation may split a character
		seen[name]++
		if seen[name] > 1 {
			name = fmt.Sprintf("%s (%d)", name, seen[name])
			if b.Alias == "" {
				logf("warning: %s is shown as %q, so links and access rules depend on the order of the backends: name it with NAME=URL", b.Name(), name)
			}
		}
		names = append(names, name)
	}
	return names
}

// serveConsole serves the console on listener until ctx is canceled.
func serveConsole(ctx context.Context, listener net.Listener, site *console.Console) (err error) {
	// The console extends WriteTimeout for a response that the client is still reading.
	server := &http.Server{Handler: site, ReadHeaderTimeout: 10 * time.Second, WriteTimeout: time.Minute, IdleTimeout: time.Minute}
	ctx, cancel := context.WithCancel(ctx)
	runErr := make(chan error, 1)
	go func() { runErr <- site.Run(ctx) }()
	serveErr := make(chan error, 1)
	go func() { serveErr <- server.Serve(listener) }()

	select {
	case <-ctx.Done():
	case err = <-serveErr: // the listener failed
	}
	cancel()
	stopping, stop := context.WithTimeout(context.Background(), shutdownTimeout)
	defer stop()
	if server.Shutdown(stopping) != nil {
		_ = server.Close() // drop the requests that outlasted shutdownTimeout
	}
	err = errors.Join(err, <-runErr)
	if errors.Is(err, http.ErrServerClosed) {
		return nil
	}
	return err
}
