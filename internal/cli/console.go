package cli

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

	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/console"
)

// consoleOptions are the flags of console.
type consoleOptions struct {
	listen   string
	basePath string
	hosts    []string
	watching watchOptions
	record   recordFlag
	access   accessOptions
	changes  changeOptions
}

func (a *app) consoleCommand() *cobra.Command {
	o := consoleOptions{}
	cmd := &cobra.Command{
		Use:   "console",
		Short: "Serve the web console",
		Long: `Serve the live web console for one or more backends until interrupted.

By default, the console listens on the loopback interface, is read-only, and has authentication
disabled: anyone who can connect can see every lock.

Use --access to enable authentication and role-based access control (RBAC). Roles can permit actions
such as breaking locks and requeuing dead letters. For local use, --allow-changes permits all actions
without authentication.`,
		Example: `  lockctl console --backend prod=etcd://10.0.0.1:2379 --backend staging=zk://10.0.0.2:2181
  lockctl console --record sqlite:/var/lib/lockctl/history.db
  lockctl console --listen :8700 --base-path /locks --allow-host ops.example.com`,
		Args: arguments(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error { return a.console(cmd.Context(), o) },
	}
	flags := cmd.Flags()
	flags.StringVar(&o.listen, "listen", consoleAddress, "`ADDRESS` to listen on")
	flags.StringVar(&o.basePath, "base-path", "", "URL `PATH` prefix for all pages, such as /locks")
	flags.StringArrayVar(&o.hosts, "allow-host", nil, "host `NAME` to accept in requests, in addition to localhost and IP addresses (repeatable)")
	o.watching.add(flags)
	o.access.add(flags)
	o.changes.add(flags)
	o.record.add(cmd, "`URL` of the database to record history in, such as sqlite:FILE or postgres://host/db\n"+
		"(default: $"+recordVariable+"; if unset, history is not recorded)")
	rare(flags, "allow-host", "base-path")
	return cmd
}

// console serves until it is interrupted, which is not an error.
func (a *app) console(ctx context.Context, o consoleOptions) (err error) {
	ctx, cancel := interruptible(ctx)
	defer cancel()
	if err := cmp.Or(o.watching.read(a), o.access.read()); err != nil {
		return err
	}
	backends, err := a.allBackends()
	if err != nil {
		return err
	}
	if err := o.changes.read(a, o.listen, o.access.file != "", backends); err != nil {
		return err
	}
	listener, err := listen(o.listen, "--listen")
	if err != nil {
		return err
	}
	defer func() { _ = listener.Close() }() // it was closed before, if all went well
	kept, err := a.keepRecord(ctx, o.record)
	if err != nil {
		return because(ctx, err)
	}
	defer kept.close()
	names := consoleNames(backends)
	open, err := openSome(ctx, backends)
	if err != nil {
		return because(ctx, err)
	}
	var shown []console.Backend
	for i, client := range open {
		defer client.Close()
		if late, ok := client.(*lateBackend); ok {
			a.say("%s %s", backends[i].name(), late.state)
		}
		b := console.Backend{Name: names[i], Client: client, Recorded: backends[i].name()}
		if backends[i].given != "" {
			b.Name, b.Former = backends[i].given, b.Name
		}
		o.changes.set(&b, backends[i], kept)
		shown, o.access.backends = append(shown, b), append(o.access.backends, b.Name)
	}
	o.access.warn(a.say)
	site, err := a.newSite(shown, o, kept)
	if err != nil {
		return err
	}
	a.say("console at http://%s%s/", reachable(listener.Addr()), strings.TrimSuffix(o.basePath, "/"))
	a.notifyReady("serving at " + listener.Addr().String())
	defer o.watching.send(ctx)()
	defer o.access.follow(ctx, a, site)()
	return serveConsole(ctx, listener, site)
}

// newSite makes the console. A nil record is none.
func (a *app) newSite(backends []console.Backend, o consoleOptions, kept *keptRecord) (*console.Console, error) {
	options := console.Options{
		BasePath: strings.TrimSuffix(o.basePath, "/"), AllowedHosts: o.hosts, Version: version(), Rules: o.watching.config.Rules,
		Access: o.access.policy, TrustedProxies: o.access.networks,
		AllowChanges: o.changes.allow, OnProblem: o.watching.tell(), Warn: func(problem string) { a.say("%s", problem) },
	}
	if kept != nil {
		options.Record = kept
	}
	return console.New(backends, &options)
}

// reachable is an address that a browser here can ask, and that the console answers
// under. That of all interfaces is none.
func reachable(addr net.Addr) string {
	if tcp, ok := addr.(*net.TCPAddr); ok && tcp.IP.IsUnspecified() {
		return net.JoinHostPort("localhost", strconv.Itoa(tcp.Port))
	}
	return addr.String()
}

const longestName = 50 // of a backend, in bytes

// consoleNames names each backend by its engine and first server, or its file, with a
// number where that is not enough.
func consoleNames(backends []backend) []string {
	seen := map[string]int{}
	var names []string
	for _, b := range backends {
		name := b.name()
		if u, err := url.Parse(name); err == nil {
			at, _, _ := strings.Cut(u.Host, ",")
			if file := u.Opaque + u.Path; at == "" && file != "" {
				at = filepath.Base(file)
			}
			name = strings.TrimSpace(u.Scheme + " " + at)
		}
		name = strings.ReplaceAll(name, "/", "-")
		name = strings.ToValidUTF8(name[:min(len(name), longestName)], "") // it may end within a character
		if seen[name]++; seen[name] > 1 {
			name = fmt.Sprintf("%s (%d)", name, seen[name])
		}
		names = append(names, name)
	}
	return names
}

// serveConsole serves the console on the listener until the context ends.
func serveConsole(ctx context.Context, listener net.Listener, site *console.Console) (err error) {
	// The console gives an answer that is being read more time than WriteTimeout.
	server := &http.Server{Handler: site, ReadHeaderTimeout: 10 * time.Second, WriteTimeout: time.Minute, IdleTimeout: time.Minute}
	ctx, cancel := context.WithCancel(ctx)
	ran := make(chan error, 1)
	go func() { ran <- site.Run(ctx) }()
	served := make(chan error, 1)
	go func() { served <- server.Serve(listener) }()

	select {
	case <-ctx.Done():
	case err = <-served: // the listener failed
	}
	cancel()
	stopping, stop := context.WithTimeout(context.Background(), releaseTimeout)
	defer stop()
	if server.Shutdown(stopping) != nil {
		_ = server.Close() // a client that keeps its request open has had its time
	}
	err = errors.Join(err, <-ran)
	if errors.Is(err, http.ErrServerClosed) {
		return nil
	}
	return err
}
