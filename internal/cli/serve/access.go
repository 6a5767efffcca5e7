package serve

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"net/netip"
	"os"
	"time"

	"github.com/lockctl/lockctl/console"
	"github.com/lockctl/lockctl/console/access"
	"github.com/lockctl/lockctl/internal/cli/cmdutil"
	"github.com/lockctl/lockctl/internal/retry"
)

const (
	// accessPause is the polling interval for the file of --access.
	accessPollInterval = time.Second
	// accessGrace is for how many polls the earlier rules outlive a change that can't be applied. It covers a file that is
	// being rewritten or replaced.
	accessGrace = 5
)

// An accessConfig holds the console's authentication and authorization settings.
type accessConfig struct {
	file    string
	proxies []string

	policy   *access.Policy // nil if nobody is asked who they are
	text     []byte         // that the policy was read from
	networks []netip.Prefix // of the proxies
	backends []string       // as the console names them
}

// read reads what the flags name.
func (o *accessConfig) read() error {
	for _, text := range o.proxies {
		network, err := netip.ParsePrefix(text)
		if addr, unfit := netip.ParseAddr(text); unfit == nil {
			network, err = netip.PrefixFrom(addr, addr.BitLen()), nil
		}
		if err != nil {
			return cmdutil.UsageErrorf("--trust-proxy %q is not an IP address (such as 10.0.0.7) or a network (such as 10.0.0.0/8)", text)
		}
		o.networks = append(o.networks, network.Masked())
	}
	if o.file == "" {
		return nil
	}
	data, err := os.ReadFile(o.file)
	if err != nil {
		return cmdutil.UsageErrorf("--access: %w", err)
	}
	return o.parse(data)
}

// parse takes the policy from what the file has. After an error it is as before.
func (o *accessConfig) parse(text []byte) error {
	policy, err := access.Read(o.file, text)
	if err != nil {
		return cmdutil.UsageErrorf("%w", err)
	}
	if len(o.proxies) == 0 && len(policy.Tokens) == 0 && o.policy == nil { // later, that is to revoke the last token
		return cmdutil.UsageErrorf("--access requires a way to authenticate: specify an authenticating proxy with --trust-proxy, or add API tokens to %s", o.file)
	}
	o.policy, o.text = policy, text
	return nil
}

// warn logs the likely mistakes in the file.
func (o *accessConfig) warn(say func(format string, args ...any)) {
	if o.policy == nil {
		return
	}
	for _, warning := range o.policy.Warnings(o.backends) {
		say("warning: %s", warning)
	}
}

// watch applies changes of the file to the console until ctx is canceled.
func (o *accessConfig) watch(ctx context.Context, env *cmdutil.Env, site *console.Console) {
	if info, err := os.Stat(o.file); err != nil || !info.Mode().IsRegular() { // a pipe cannot be read again
		return
	}
	r := accessReloader{accessConfig: o, last: o.text, apply: site.SetAccess, logf: env.Logf}
	for retry.Sleep(ctx, accessPollInterval) == nil {
		r.poll()
	}
}

// An accessReloader keeps the console's policy in step with the file. It fails closed: any edit may be a revocation, so a
// file that stays empty, missing or invalid leads to a policy that refuses every request.
type accessReloader struct {
	*accessConfig
	apply func(*access.Policy) error
	logf  func(format string, args ...any)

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
			r.logf("reloaded the access policy from %s", r.file)
			r.warn(r.logf)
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
		r.logf("the console is denying all requests until the --access file is fixed: %s", r.logged)
	} else {
		r.logf("the previous access policy still applies: %s; fix the file within %v, or the console will deny all requests",
			r.logged, time.Duration(accessGrace-r.behind)*accessPollInterval)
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
