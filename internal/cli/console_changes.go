package cli

import (
	"context"
	"net/url"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/lockctl/lockctl/console"
	"github.com/lockctl/lockctl/operate"
	"github.com/lockctl/lockctl/recipes"
)

// actVariable has URLs, beside those of --act-backend.
const actVariable = "LOCKCTL_ACT_BACKEND"

// changeOptions are the flags of console that are about what it changes.
type changeOptions struct {
	allow bool
	urls  []string

	backends []backend // of the URLs
}

func (o *changeOptions) add(flags *pflag.FlagSet) {
	flags.BoolVar(&o.allow, "allow-changes", false, "let anyone who can connect see data that is hidden by default, such as queue payloads, and perform all actions, such as breaking locks and "+
		"pausing queues; requires a loopback address")
	flags.StringArrayVar(&o.urls, "act-backend", nil, "backend `URL` with write credentials, used for console actions on a monitored backend "+
		"(repeatable; adds to $"+actVariable+")")
	rare(flags, "act-backend")
}

// read checks the flags, with the address that the console listens on and the backends that it shows.
func (o *changeOptions) read(a *app, listen string, rules bool, shown []backend) error {
	switch {
	case o.allow && rules:
		return usageError("specify either --allow-changes or --access, not both; with --access, roles determine who can make changes")
	case o.allow && !isLoopback(listen):
		return usageError("--allow-changes requires a loopback address, but --listen is %s; use --access for remote users", listen)
	}
	named, err := a.readBackends(o.urls, true, "--act-backend", actVariable)
	if err != nil {
		return err
	}
	more, err := a.readBackends(strings.Fields(a.env(actVariable)), false, "", "")
	if err != nil {
		return err
	}
	o.backends = append(named, more...)
	for _, b := range o.backends {
		if !slices.ContainsFunc(shown, b.sameAs) {
			return usageError("--act-backend %s does not match any backend that the console monitors", b.name())
		}
	}
	return nil
}

// set has the console change objects of a backend, by the URL that is there for that.
func (o *changeOptions) set(shown *console.Backend, b backend, kept *keptRecord) {
	if i := slices.IndexFunc(o.backends, b.sameAs); i >= 0 {
		b = o.backends[i]
	}
	shown.LocksOnly = b.engine.locksOnly
	shown.Act = func(ctx context.Context, by recipes.Owner) (*operate.Client, error) {
		s, err := b.open(ctx, dialOptions{looks: true, owner: by})
		if err != nil {
			return nil, err
		}
		client := operate.New(s)
		if kept != nil {
			client.Keep = func(ctx context.Context, act recipes.Act, broken recipes.HoldRecord) error {
				r, err := kept.open(ctx)
				if err != nil {
					return err
				}
				return r.Note(ctx, shown.Recorded, act, broken)
			}
		}
		return client, nil
	}
}

// sameAs reports whether two URLs name the same locks: the servers, in any order, and what is behind them.
func (b backend) sameAs(other backend) bool {
	parts := func(b backend) (servers []string, rest string) {
		u, err := url.Parse(b.name())
		if err != nil { // several servers with ports
			_, after, _ := strings.Cut(b.name(), "://")
			hosts, path, _ := strings.Cut(after, "/")
			u = &url.URL{Host: hosts, Path: "/" + path}
		}
		servers = strings.Split(u.Host, ",")
		slices.Sort(servers)
		return servers, u.Opaque + strings.Trim(u.Path, "/") + b.cluster()
	}
	servers, rest := parts(b)
	others, otherRest := parts(other)
	return b.engine.schemes[0] == other.engine.schemes[0] && slices.Equal(servers, others) && rest == otherRest
}
