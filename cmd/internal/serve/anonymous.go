package serve

import "github.com/lockctl/lockctl/cmd/internal/cmdutil"

// checkAnonymous checks the options that decide what callers get without authentication.
func checkAnonymous(o ConsoleOptions) error {
	if err := checkAddress(o.Listen, "--listen"); err != nil {
		return err
	}
	const both = "specify either %s or --access, not both; with --access, %s"
	switch authenticates := o.AccessFile != ""; {
	case authenticates && o.AllowChanges:
		return cmdutil.UsageErrorf(both, "--allow-changes", "roles determine who can make changes")
	case authenticates && o.ShowValues:
		return cmdutil.UsageErrorf(both, "--show-values", "the permission see-values determines who can see values")
	case authenticates && o.AllowAnonymous:
		return cmdutil.UsageErrorf(both, "--allow-anonymous", "every caller must authenticate")
	case authenticates, IsLoopback(o.Listen):
		return nil
	case o.AllowChanges:
		return cmdutil.UsageErrorf("--allow-changes requires a loopback address, but --listen is %s; use --access for remote users", o.Listen)
	case o.LockAPI:
		return cmdutil.UsageErrorf("--lock-api requires API tokens, because --listen %s is not a loopback address; define them in an --access file", o.Listen)
	case !o.AllowAnonymous:
		return cmdutil.UsageErrorf("--listen %s is not a loopback address, so anyone on the network could see all names and owners; "+
			"enable authentication with --access, or accept that with --allow-anonymous", o.Listen)
	}
	return nil
}
