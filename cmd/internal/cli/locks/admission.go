package locks

import (
	"cmp"
	"strings"

	"github.com/spf13/pflag"

	"github.com/lockctl/lockctl/cmd/internal/cmdline"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/recipes"
)

// addAdmissionFlags adds the flags that decide whether and when "hold" and "acquire" get a lock.
func (o *holdOptions) addAdmissionFlags(flags *pflag.FlagSet) {
	flags.BoolVar(&o.Try, "try", false, "fail immediately if the lock is not available")
	cmdline.AddWaitFlags(flags, &o.Timeout)
	flags.BoolVar(&o.Any, "any", false, "acquire whichever of the named locks is free first")
	flags.IntVar(&o.Build, "build", 0, "build `NUMBER`; exit with code 79 if a higher one is waiting or has already acquired the lock")
	flags.StringVar(&o.Rollback, "rollback", "", "acquire the lock even if --build is superseded, and record this `REASON` in the audit log")
	flags.StringVar(&o.OverrideFreeze, "override-freeze", "", "acquire the lock even if it is frozen, and record this `REASON` in the audit log")
}

// checkValues validates the flags whose value swallows the next argument if it is missing. Call it before the arguments
// are checked.
func (o *holdOptions) checkValues(isSet func(flag string) bool) error {
	if isSet("rollback") && (strings.TrimSpace(o.Rollback) == "" || strings.HasPrefix(o.Rollback, "-")) {
		return cmdutil.UsageErrorf(`--rollback requires a reason, as in --rollback "build 42 broke the checkout"`)
	}
	return cmp.Or(cmdline.CheckOverride(o.OverrideFreeze, isSet), o.ref.checkID(isSet))
}

func (o *holdOptions) checkAdmission(isSet func(flag string) bool) error {
	switch {
	case isSet("timeout") && o.Try:
		return cmdutil.UsageErrorf("--try and --timeout are mutually exclusive")
	case isSet("build") && (o.Build < 1 || uint64(o.Build) > recipes.MaxBuild):
		return cmdutil.UsageErrorf("--build must be from 1 to %d, not %d", uint64(recipes.MaxBuild), o.Build)
	case isSet("build") && (o.Shared || o.Semaphore || isSet("path")):
		return cmdutil.UsageErrorf("--build cannot be combined with --shared, --at-most, --permits or --path")
	case isSet("rollback") && !isSet("build"):
		return cmdutil.UsageErrorf("--rollback requires --build with the number to roll back to")
	case o.Any && o.FailOnDeadlock:
		return cmdutil.UsageErrorf("--any cannot be combined with --fail-on-deadlock; use --timeout instead")
	}
	for _, name := range o.Names {
		if o.Any && (strings.ContainsAny(name, "*{") || len(o.Names) == 1 && (strings.HasSuffix(name, "/") || strings.ContainsAny(name, ", "))) {
			return cmdutil.UsageErrorf("--any does not expand %q; give each member as a separate argument, as in --any staging/1 staging/2", name)
		}
	}
	return nil
}
