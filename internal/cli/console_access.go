package cli

import (
	"bytes"
	"context"
	"net/netip"
	"os"
	"sync"
	"time"

	"github.com/spf13/pflag"

	"github.com/lockctl/lockctl/console"
	"github.com/lockctl/lockctl/console/access"
	"github.com/lockctl/lockctl/internal/retry"
)

// accessPause is the time between two looks at the file of --access.
const accessPause = time.Second

// accessOptions are the flags of console that are about who may do what.
type accessOptions struct {
	file    string
	proxies []string

	policy   *access.Policy // nil if nobody is asked who they are
	text     []byte         // that the policy was read from
	networks []netip.Prefix // of the proxies
}

func (o *accessOptions) add(flags *pflag.FlagSet) {
	flags.StringVar(&o.file, "access", "", "`FILE` that says who may see and do what; without it nobody is asked who they are")
	flags.StringArrayVar(&o.proxies, "trust-proxy", nil, "`ADDRESS`, or network such as 10.0.0.0/8, of a proxy that says who somebody is,\n"+
		"and under which name the console was asked for; repeatable")
}

// read reads what the flags name.
func (o *accessOptions) read() error {
	for _, text := range o.proxies {
		network, err := netip.ParsePrefix(text)
		if addr, unfit := netip.ParseAddr(text); unfit == nil {
			network, err = netip.PrefixFrom(addr, addr.BitLen()), nil
		}
		if err != nil {
			return usageError("--trust-proxy %q is no IP address such as 10.0.0.7, and no network such as 10.0.0.0/8", text)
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
		return usageError("with --access people are known by a proxy, which --trust-proxy names, and programs by tokens in %s: there are neither", o.file)
	}
	o.policy, o.text = policy, text
	return nil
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

// reload reads the file again and again. A change counts when it is read twice: half of a rule can allow more than all of it.
func (o *accessOptions) reload(ctx context.Context, a *app, site *console.Console) {
	last, said := o.text, ""
	for retry.Sleep(ctx, accessPause) == nil {
		text, err := os.ReadFile(o.file)
		if !bytes.Equal(text, last) || bytes.Equal(text, o.text) {
			last, said = text, ""
			continue
		}
		if err == nil {
			err = o.parse(text)
		}
		if err == nil {
			err = site.SetAccess(o.policy)
		}
		if err == nil {
			a.say("%s has changed, and its new rules apply", o.file)
		} else if said != err.Error() {
			said = err.Error()
			a.say("the earlier rules of --access still apply: %s", said)
		}
	}
}
