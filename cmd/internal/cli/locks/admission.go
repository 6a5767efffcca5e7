package locks

import (
	"cmp"
	"fmt"
	"strconv"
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
	flags.Var((*buildValue)(&o.Build), "build", "build `NUMBER`; exit with code 79 if a higher one is waiting or has already acquired the lock")
	flags.StringVar(&o.Rollback, "rollback", "", "acquire the lock even if --build is superseded, and record this `REASON` in the audit log")
	flags.StringVar(&o.OverrideFreeze, "override-freeze", "", "acquire the lock even if it is frozen, and record this `REASON` in the audit log")
}

// A buildValue accepts only digits. Other integer flags would read the commit hash 1234e10 as a number, which would then
// supersede every real build.
type buildValue uint64

func (v *buildValue) Type() string   { return "build" }
func (v *buildValue) String() string { return strconv.FormatUint(uint64(*v), 10) }

func (v *buildValue) Set(text string) error {
	n, err := strconv.ParseUint(strings.TrimSpace(text), 10, 64)
	if err != nil || n < 1 || n > recipes.MaxBuild {
		return fmt.Errorf("must be a decimal integer from 1 to %d that increases with each build", uint64(recipes.MaxBuild))
	}
	*v = buildValue(n)
	return nil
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
