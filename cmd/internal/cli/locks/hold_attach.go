package locks

import (
	"context"
	"slices"

	"github.com/spf13/pflag"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/runner"
	"github.com/lockctl/lockctl/recipes"
)

// With --key or --id, "hold" attaches to a detached hold instead of acquiring a lock.

func (o *holdOptions) addAttachFlags(flags *pflag.FlagSet) {
	flags.StringVar(&o.keyText, "key", "", "run under the hold whose `KEY` acquire printed, instead of acquiring a lock; NAME is then optional")
	flags.StringVar(&o.ref.id, "id", "", "run under the hold that acquire took with this `ID`, instead of acquiring a lock")
	flags.DurationVar(&o.duration, "for", 0, "with --key or --id, the `DURATION` for which each renewal extends the hold\n(default: as for acquire, but at least 15s)")
}

func (o holdOptions) attaches() bool { return len(o.ref.names) > 0 }

// withKeyName parses --key, and inserts the lock's name into the arguments unless they have one.
func (o *holdOptions) withKeyName(args []string, dash int) ([]string, int, error) {
	if err := o.ref.setKey("--key", o.keyText); err != nil {
		return nil, 0, err
	}
	switch name := o.ref.key.Name(); {
	case dash == 0:
		return slices.Insert(args, 0, name), 1, nil
	case len(args) == 0:
		return []string{name}, dash, nil
	case dash < 0 && args[0] != name:
		return nil, 0, cmdutil.UsageErrorf(`put "--" before the command: lockctl hold --key KEY -- CMD`)
	case dash > 1 || args[0] != name:
		return nil, 0, cmdutil.UsageErrorf("--key belongs to lock %q; to take other locks as part of that work, use --within KEY", name)
	}
	return args, dash, nil
}

// acquisitionFlags are the flags of hold that would have no effect on an existing hold.
var acquisitionFlags = []string{
	"try", "timeout", "build", "rollback", "override-freeze", "label", "link", "within", "shared", "at-most", "limit", "permits",
	"min-hold", "max-hold", "path", "release-when-asked", "fail-on-deadlock",
}

// parseAttach validates --key, --id and --for, once the names are known.
func (o *holdOptions) parseAttach(isSet func(flag string) bool) error {
	switch i := slices.IndexFunc(acquisitionFlags, isSet); {
	case !isSet("key") && !isSet("id") && isSet("for"):
		return cmdutil.UsageErrorf(`--for requires --key or --id; to limit this hold, use --max-hold, and to keep a lock after exiting, use "lockctl acquire"`)
	case !isSet("key") && !isSet("id"):
		return nil
	case isSet("key") && isSet("id"):
		return cmdutil.UsageErrorf("--key and --id are mutually exclusive")
	case i >= 0:
		return cmdutil.UsageErrorf(`--%s cannot be combined with --key or --id, which use the hold that "lockctl acquire" has already taken`, acquisitionFlags[i])
	case len(o.Names) > 1 && !o.Any:
		return cmdutil.UsageErrorf("--id refers to one hold; for a pool, add --any")
	}
	o.ref.names = o.Names
	o.Configure = o.ref.configure
	if isSet("for") {
		return checkHoldDuration(o.duration, isSet)
	}
	return nil
}

// attachLocks takes the place of acquiring the locks.
func attachLocks(ctx context.Context, r *runner.Runner, o holdOptions) (locks backend.Locks, err error) {
	ctx, cancel := context.WithTimeout(ctx, refTimeout)
	defer cancel()
	err = o.ref.use(ctx, r.Conn, func(key recipes.HoldKey) (err error) {
		locks, err = r.Conn.Attach(ctx, key, o.duration)
		return err
	})
	return locks, explainDetached(r.Conn, err)
}
