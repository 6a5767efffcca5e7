package cmdline

import (
	"time"

	"github.com/spf13/pflag"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/internal/input/parse"
)

// EndFlags are --for and --until, which set the end of a pause or a freeze.
type EndFlags struct {
	Duration time.Duration
	until    string
}

// AddTo adds the flags. action is what happens at the end, such as "resume".
func (e *EndFlags) AddTo(flags *pflag.FlagSet, action string) {
	flags.DurationVar(&e.Duration, "for", 0, action+" automatically after this `DURATION` (default: never)")
	flags.StringVar(&e.until, "until", "", action+" automatically at this `TIME`, such as 15:30, \"monday 08:00\" or \"2026-03-01 15:30\" "+
		"(local time), or 2026-03-01T15:30:00Z")
}

// Parse returns the end, which is zero if neither flag is set.
func (e *EndFlags) Parse(env *cmdutil.Env, isSet func(flag string) bool) (time.Time, error) {
	switch {
	case isSet("for") && isSet("until"):
		return time.Time{}, cmdutil.UsageErrorf("specify either --for or --until, not both")
	case isSet("for") && e.Duration <= 0:
		return time.Time{}, cmdutil.UsageErrorf("--for must be positive, not %v", e.Duration)
	case isSet("for"):
		return time.Now().Add(e.Duration), nil
	case isSet("until"):
		return parseUntil(env, time.Now(), e.until)
	}
	return time.Time{}, nil
}

// parseUntil parses the value of --until, which must be after now.
func parseUntil(env *cmdutil.Env, now time.Time, text string) (time.Time, error) {
	at, err := ParseTimeFlag(env, "--until", text, parse.Deadline, now)
	switch {
	case err != nil:
		return at, err
	case !at.After(now):
		return at, cmdutil.UsageErrorf("--until %s is in the past", text)
	}
	return at, nil
}
