package serve

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/internal/input/parse"
)

// listItems returns the items of a repeatable flag, each of whose values may be a comma-separated list.
func listItems(flag string, values []string) ([]string, error) {
	var all []string
	for _, value := range values {
		items, err := parse.List(value)
		if err != nil {
			return nil, cmdutil.UsageErrorf("%s: %w", flag, err)
		}
		all = append(all, items...)
	}
	return all, nil
}

// parseProxies parses the values of --trust-proxy. The warnings describe values that are valid, but probably trust more
// or less than the operator intends.
func parseProxies(values []string) (networks []netip.Prefix, warnings []string, err error) {
	items, err := listItems("--trust-proxy", values)
	if err != nil {
		return nil, nil, err
	}
	for _, text := range items {
		network, err := netip.ParsePrefix(text)
		if addr, addrErr := netip.ParseAddr(text); addrErr == nil {
			network, err = netip.PrefixFrom(addr, addr.BitLen()), nil
		}
		if err != nil {
			return nil, nil, cmdutil.UsageErrorf("--trust-proxy %q is not an IP address (such as 10.0.0.7) or a network (such as 10.0.0.0/8)", text)
		}
		if network.Addr().Is4In6() && network.Bits() >= 96 { // the console compares IPv4 addresses in their own form
			network = netip.PrefixFrom(network.Addr().Unmap(), network.Bits()-96)
		}
		if problem := networkProblem(network); problem != "" {
			warnings = append(warnings, fmt.Sprintf("--trust-proxy %s %s", text, problem))
		}
		networks = append(networks, network.Masked())
	}
	if listsAny(networks, istioSidecar) && listsAny(networks, localhost) {
		warnings = append(warnings, "--trust-proxy lists localhost as well as Istio's sidecar, so the console also trusts "+
			"kubectl port-forward, which bypasses the mesh's policies; list only 127.0.0.6 and ::6")
	}
	return networks, warnings, nil
}

// The addresses that local connections come from.
var (
	istioSidecar = []netip.Prefix{netip.MustParsePrefix("127.0.0.6/32"), netip.MustParsePrefix("::6/128")}
	localhost    = []netip.Prefix{netip.MustParsePrefix("127.0.0.1/32"), netip.MustParsePrefix("::1/128")}
	loopback     = []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8"), netip.MustParsePrefix("::1/128")}
)

func listsAny(networks, wanted []netip.Prefix) bool {
	return slices.ContainsFunc(networks, func(p netip.Prefix) bool { return slices.Contains(wanted, p) })
}

// networkProblem returns the likely mistake in a trusted network, or "". The network is not masked yet.
func networkProblem(network netip.Prefix) string {
	switch {
	case network.Bits() == 0:
		return "trusts every client to report any user; list only the proxy's address"
	case network.IsSingleIP() && network.Addr().IsUnspecified():
		return "matches no connection; list the address that the proxy connects from"
	case network.IsSingleIP():
		return ""
	case slices.ContainsFunc(loopback, network.Overlaps):
		return "covers more of the loopback interface than a proxy uses, so other local clients, such as kubectl port-forward, " +
			"may be able to report any user; list only the proxy's address (Istio's sidecar connects from 127.0.0.6 or ::6)"
	case network != network.Masked():
		return fmt.Sprintf("trusts the whole network %s; to trust only that address, write %s", network.Masked(), network.Addr())
	}
	return ""
}
