package locks

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdline"
	"github.com/lockctl/lockctl/cmd/internal/cmdrun"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/help"
	"github.com/lockctl/lockctl/cmd/internal/runner"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/recipes"
)

// maxNames limits the arguments of a command that takes several locks.
const maxNames = 1 << 10

// holdOptions are the flags and arguments of hold and acquire.
type holdOptions struct {
	runner.Options // Name is superseded by Names
	backend.LockOptions

	// These describe a detached hold.
	ref      holdRef
	keyText  string
	duration time.Duration
}

func (o *holdOptions) addFlags(flags *pflag.FlagSet) {
	o.addAdmissionFlags(flags)
	o.addAttachFlags(flags)
	cmdline.AddRunFlags(flags, &o.Options, "`DURATION` after which the lock of a crashed holder expires")
	cmdrun.AddStdioFlag(flags, &o.Options)
	flags.BoolVar(&o.Shared, "shared", false, "acquire a shared (read) lock, which other --shared holders can hold at the same time")
	flags.IntVar(&o.Limit, "at-most", 0, "total `NUMBER` of permits in the semaphore; required on first use\n(default: the stored limit)")
	flags.IntVar(&o.Limit, "limit", 0, "`NUMBER`: deprecated alias for --at-most")
	flags.IntVarP(&o.Permits, "permits", "n", 1, "`NUMBER` of semaphore permits to acquire")
	flags.DurationVar(&o.MinHold, "min-hold", 0, "minimum `DURATION` to hold the lock, even if the command exits sooner")
	flags.DurationVar(&o.MaxHold, "max-hold", 0, "maximum `DURATION` to hold the lock; the command is terminated when the limit is reached")
	flags.StringVar(&o.Path, "path", "", "etcd or ZooKeeper `PATH` to lock, for sharing a lock with programs such as etcdctl or Curator; "+
		"NAME is then used only in messages")
	flags.BoolVar(&o.ReleaseWhenAsked, "release-when-asked", false,
		"on a release request (lockctl ask), send SIGTERM to the command and release the lock")
	flags.BoolVar(&o.FailOnDeadlock, "fail-on-deadlock", false,
		"exit with code 75 if this is the youngest waiter with this flag in a deadlock of nested lockctl commands")
	help.MarkAdvanced(flags, "fail-on-deadlock", "for", "rollback", "limit", "min-hold", "max-hold", "path", "release-when-asked")
}

// parse stores and validates the arguments and flags of hold. The arguments from index dash onward followed "--".
func (o *holdOptions) parse(args []string, dash int, isSet func(flag string) bool) (err error) {
	if isSet("key") {
		if args, dash, err = o.withKeyName(args, dash); err != nil {
			return err
		}
	}
	var members []string // without a command, no "--" ends the names
	if o.Any && o.Stdio && dash < 0 {
		args, members = args[:1], args[1:]
	}
	if dash, err = cmdrun.CheckStdioArgs(o.Options, args, dash, isSet); err != nil {
		return err
	}
	args, dash = cmdline.NormalizeDash(args, dash)
	if err := o.parseCommon(slices.Concat(args[:max(dash, 1)], members), args[max(dash, 1):], min(dash, 1), isSet); err != nil {
		return err
	}
	return o.parseAttach(isSet)
}

// parseCommon stores and validates what hold and acquire share. dash is 1 if "--" followed the names, 0 if it preceded them, and
// otherwise -1.
func (o *holdOptions) parseCommon(names, command []string, dash int, isSet func(flag string) bool) error {
	o.Names = names
	if !o.Any {
		o.Names = slices.Sorted(slices.Values(names))
	}
	limitFlag := "at-most"
	if isSet("limit") {
		limitFlag = "limit"
	}
	o.Semaphore = isSet("permits") || isSet(limitFlag)
	several := len(names) > 1
	if err := cmdline.ParseRunArgs(&o.Options, "hold NAME", "lock", slices.Concat(names[:1], command), dash, isSet); err != nil {
		return err
	}
	for i, name := range names {
		if _, err := recipes.ParseHoldKey(name); err == nil {
			return cmdutil.UsageErrorf("the argument is a key, not a lock name; to run a command under that hold, use: lockctl hold --key KEY -- CMD")
		}
		if slices.Contains(names[:i], name) {
			return cmdutil.UsageErrorf("lock %q is specified twice", name)
		}
	}
	switch {
	case isSet("limit") && isSet("at-most"):
		return cmdutil.UsageErrorf("--limit is an alias for --at-most: specify only one")
	case o.Semaphore && o.Shared:
		return cmdutil.UsageErrorf("--shared cannot be combined with --at-most or --permits")
	case o.Semaphore && several && !o.Any:
		return cmdutil.UsageErrorf("--at-most and --permits require a single lock name")
	case isSet("path") && o.Path == "":
		return cmdutil.UsageErrorf("--path must not be empty")
	case isSet("path") && (several || o.Semaphore || o.Shared || o.ReleaseWhenAsked):
		return cmdutil.UsageErrorf("--path requires a single lock name and cannot be combined with --shared, --at-most, --permits or --release-when-asked")
	case isSet("permits") && o.Permits < 1:
		return cmdutil.UsageErrorf("--permits must be at least 1, not %d", o.Permits)
	case isSet(limitFlag) && o.Limit < o.Permits:
		return cmdutil.UsageErrorf("--%s %d is less than the %s requested", limitFlag, o.Limit, human.Count(o.Permits, "permit"))
	case isSet("min-hold") && o.MinHold <= 0:
		return cmdutil.UsageErrorf("--min-hold must be positive, not %v", o.MinHold)
	case isSet("max-hold") && o.MaxHold < backend.MinTTL:
		return cmdutil.UsageErrorf("--max-hold must be at least %v, not %v", backend.MinTTL, o.MaxHold)
	case isSet("max-hold") && o.MinHold > o.MaxHold:
		return cmdutil.UsageErrorf("--min-hold %v must not exceed --max-hold %v", o.MinHold, o.MaxHold)
	}
	return o.checkAdmission(isSet)
}

// what describes the locks in messages.
func (o holdOptions) what() string {
	if o.Any && len(o.Names) > 1 {
		return "any of the " + locksText(o.Names)
	}
	return locksText(o.Names)
}

func locksText(names []string) string {
	if len(names) == 1 {
		return fmt.Sprintf("lock %q", names[0])
	}
	if len(names) > 5 {
		return fmt.Sprintf("locks %q, %q and %d others", names[0], names[1], len(names)-2)
	}
	quoted := make([]string, len(names))
	for i, name := range names {
		quoted[i] = fmt.Sprintf("%q", name)
	}
	return "locks " + strings.Join(quoted, ", ")
}

// lockVerbs are words that users may expect to be subcommands of "lock".
var lockVerbs = strings.Fields("acquire take hold run exec try release unlock break delete remove rm renew list ls show status info get watch help")

// noLockSubcommand rejects "lockctl lock VERB". Otherwise "lockctl lock acquire db -- CMD" would silently hold two
// locks, one of them named "acquire".
func noLockSubcommand(cmd *cobra.Command, args []string) error {
	if cmd.CalledAs() != "lock" || cmd.ArgsLenAtDash() == 0 || !slices.Contains(lockVerbs, args[0]) {
		return nil
	}
	return cmdutil.UsageErrorf(`"lockctl lock" is an alias of "lockctl hold" and has no subcommands; see lockctl --help, `+
		`or use "lockctl hold %s" for a lock named %[1]q`, args[0])
}
