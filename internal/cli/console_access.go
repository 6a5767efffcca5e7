package cli

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"net/netip"
	"os"
	"sync"
	"time"

	"github.com/spf13/pflag"

	"github.com/lockctl/lockctl/console"
	"github.com/lockctl/lockctl/console/access"
	"github.com/lockctl/lockctl/internal/retry"
)

const (
	// accessPause is the polling interval for the file of --access.
	accessPause = time.Second
	// accessGrace is for how many polls the earlier rules outlive a change that can't be applied. It covers a file that is
	// being rewritten or replaced.
	accessGrace = 5
)

// accessOptions are the flags of console that are about who may do what.
type accessOptions struct {
	file    string
	proxies []string

	policy   *access.Policy // nil if nobody is asked who they are
	text     []byte         // that the policy was read from
	networks []netip.Prefix // of the proxies
	backends []string       // as the console names them
}

func (o *accessOptions) add(flags *pflag.FlagSet) {
	flags.StringVar(&o.file, "access", "", "access policy `FILE`; enables authentication and RBAC")
	flags.StringArrayVar(&o.proxies, "trust-proxy", nil, "IP `ADDRESS` or network (such as 10.0.0.0/8) of a reverse proxy whose identity and "+
		"forwarded-host headers are trusted (repeatable)")
}

// read reads what the flags name.
func (o *accessOptions) read() error {
	for _, text := range o.proxies {
		network, err := netip.ParsePrefix(text)
		if addr, unfit := netip.ParseAddr(text); unfit == nil {
			network, err = netip.PrefixFrom(addr, addr.BitLen()), nil
		}
		if err != nil {
			return usageError("--trust-proxy %q is not an IP address (such as 10.0.0.7) or a network (such as 10.0.0.0/8)", text)
		}
		o.networks = append(o.networks, network.Masked())
	}
	if o.file == "" {
		return nil
	}
	data, err := os.ReadFile(o.file)
	if err != nil {
		return usageError("--access: %w", err)
	}
	return o.parse(data)
}

// parse takes the policy from what the file has. After an error it is as before.
func (o *accessOptions) parse(text []byte) error {
	policy, err := access.Read(o.file, text)
	if err != nil {
		return usageError("%w", err)
	}
	if len(o.proxies) == 0 && len(policy.Tokens) == 0 && o.policy == nil { // later, that is to revoke the last token
		return usageError("--access requires a way to authenticate: specify an authenticating proxy with --trust-proxy, or add API tokens to %s", o.file)
	}
	o.policy, o.text = policy, text
	return nil
}

// warn logs the likely mistakes in the file.
func (o *accessOptions) warn(say func(format string, args ...any)) {
	if o.policy == nil {
		return
	}
	for _, warning := range o.policy.Warnings(o.backends) {
		say("warning: %s", warning)
	}
}

// follow has the console go by the file as it changes, until stop is called.
func (o *accessOptions) follow(ctx context.Context, a *app, site *console.Console) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var following sync.WaitGroup
	if info, err := os.Stat(o.file); err == nil && info.Mode().IsRegular() { // a pipe can't be read again
		following.Go(func() { o.reload(ctx, a, site) })
	}
	return func() {
		cancel()
		following.Wait()
	}
}

// reload polls the file until the context is canceled.
func (o *accessOptions) reload(ctx context.Context, a *app, site *console.Console) {
	r := accessReloader{accessOptions: o, last: o.text, apply: site.SetAccess, say: a.say}
	for retry.Sleep(ctx, accessPause) == nil {
		r.poll()
	}
}

// An accessReloader keeps the console's policy in step with the file. It fails closed: any edit may be a revocation, so a
// file that stays empty, missing or invalid leads to a policy that refuses every request.
type accessReloader struct {
	*accessOptions
	apply func(*access.Policy) error
	say   func(format string, args ...any)

	last   []byte // what the previous poll read
	behind int    // consecutive polls at which the file was not the policy in effect
	logged string // the problem that was logged last
}

var errAccessUnsettled = errors.New("the file keeps changing")

// poll reads the file once.
func (r *accessReloader) poll() {
	changed, err := r.load()
	if err == nil {
		if changed {
			r.say("reloaded the access policy from %s", r.file)
			r.warn(r.say)
		}
		r.behind, r.logged = 0, ""
		return
	}
	r.behind++
	if r.behind == accessGrace {
		closed := *r.policy // with its headers, so that users are still identified
		closed.Rules, closed.Tokens = nil, nil
		err, r.logged = cmp.Or(r.apply(&closed), err), ""
	} else if errors.Is(err, errAccessUnsettled) {
		return
	}
	if r.logged == err.Error() {
		return
	}
	r.logged = err.Error()
	if r.closed() {
		r.say("the console is denying all requests until the --access file is fixed: %s", r.logged)
	} else {
		r.say("the previous access policy still applies: %s; fix the file within %v, or the console will deny all requests",
			r.logged, time.Duration(accessGrace-r.behind)*accessPause)
	}
}

// closed reports whether the console refuses every request.
func (r *accessReloader) closed() bool { return r.behind >= accessGrace }

// load applies the file if it has changed. A change counts only when two polls read the same text, because half of a rule
// can allow more than the whole rule.
func (r *accessReloader) load() (changed bool, err error) {
	text, err := os.ReadFile(r.file)
	settled := bytes.Equal(text, r.last)
	r.last = text
	switch {
	case err != nil:
		return false, err
	case bytes.Equal(text, r.text) && !r.closed():
		return false, nil
	case !settled:
		return false, errAccessUnsettled
	}
	if err := r.parse(text); err != nil {
		return false, err
	}
	return true, r.apply(r.policy)
}
