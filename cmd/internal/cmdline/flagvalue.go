package cmdline

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/help"
	"github.com/lockctl/lockctl/internal/input/parse"
	"github.com/lockctl/lockctl/internal/text/lazyregexp"
	"github.com/lockctl/lockctl/internal/text/storedtext"
)

// A parsedValue reads a flag with package parse, and passes the canonical form on to pflag. By itself, pflag refuses
// "2d" and reads "010" as 8.
type parsedValue struct {
	pflag.Value
	canonical func(text string) (string, error)
}

// Set implements [pflag.Value].
func (v parsedValue) Set(text string) error {
	text, err := v.canonical(text)
	if err != nil {
		return err
	}
	return v.Value.Set(text)
}

// canonicalForms maps each type of pflag value to the function that rewrites a user's input for it.
var canonicalForms = map[string]func(string) (string, error){
	"duration": func(text string) (string, error) {
		d, err := parse.Duration(text)
		return d.String(), err
	},
	"int": func(text string) (string, error) {
		n, err := parse.Int(text)
		return strconv.Itoa(n), err
	},
	"int64": func(text string) (string, error) {
		n, err := parse.Int64(text)
		return strconv.FormatInt(n, 10), err
	},
	"bool": func(text string) (string, error) {
		b, err := parse.Bool(text)
		return strconv.FormatBool(b), err
	},
}

// TTLValue returns a flag value that stores a duration or a range of durations in ttl.
func TTLValue(ttl *parse.TTL) pflag.Value { return ttlValue{ttl} }

type ttlValue struct{ ttl *parse.TTL }

const ttlType = "ttl"

// Set implements [pflag.Value].
func (v ttlValue) Set(text string) (err error) {
	*v.ttl, err = backend.ParseTTL(text)
	return err
}

func (v ttlValue) String() string {
	if v.ttl == nil || v.ttl.Min == 0 {
		return ""
	}
	return v.ttl.String()
}

// Type implements [pflag.Value].
func (ttlValue) Type() string { return ttlType }

// notRepeatable lists the flags that look as if they could be repeated to add a value.
var notRepeatable = []string{"cron", "prefix", "by", "rate", "lines", "id-field"}

// A singleValue remembers the distinct values that a flag in notRepeatable was given.
type singleValue struct {
	pflag.Value
	given []string
}

// Set implements [pflag.Value].
func (v *singleValue) Set(text string) error {
	if !slices.Contains(v.given, text) {
		v.given = append(v.given, text)
	}
	return v.Value.Set(text)
}

// WrapFlagValues applies parsedValue and singleValue to the flags of a complete command tree.
func WrapFlagValues(root *cobra.Command) {
	help.EachFlag(root, func(flag *pflag.Flag) {
		switch flag.Value.(type) {
		case parsedValue, *singleValue: // already visited
			return
		}
		if canonical := canonicalForms[flag.Value.Type()]; canonical != nil {
			flag.Value = parsedValue{flag.Value, canonical}
		} else if slices.Contains(notRepeatable, flag.Name) {
			flag.Value = &singleValue{Value: flag.Value}
		}
	})
}

// CheckRepeatedFlags refuses a flag in notRepeatable that was given different values.
func CheckRepeatedFlags(flags *pflag.FlagSet) (err error) {
	flags.Visit(func(flag *pflag.Flag) {
		if v, ok := flag.Value.(*singleValue); ok && len(v.given) > 1 {
			err = cmdutil.UsageErrorf("--%s takes one value, but was given %q and %q; specify it once", flag.Name, v.given[0], v.given[1])
		}
	})
	return err
}

// WarnAboutTruncatedFlags reports each reason or label that is too long to be stored in full. It is not an error,
// because scripts pass text of any length, such as commit messages.
func WarnAboutTruncatedFlags(env *cmdutil.Env, flags *pflag.FlagSet) {
	for _, name := range []string{"reason", "label", "override-freeze", "rollback"} {
		if !flags.Changed(name) {
			continue
		}
		if _, truncated := storedtext.Fit(flags.Lookup(name).Value.String()); truncated {
			env.Logf("warning: --%s is too long, and will be truncated to %d bytes", name, storedtext.MaxBytes)
		}
	}
}

// A TimeParser is one of the functions for times in package parse.
type TimeParser func(text string, now time.Time) (time.Time, error)

// ParseTimeFlag parses the value of a flag that takes a time. It refuses a local time if TZ names an unknown zone or a
// POSIX rule, for which Go silently uses UTC.
func ParseTimeFlag(env *cmdutil.Env, flag, text string, read TimeParser, now time.Time) (time.Time, error) {
	t, err := read(text, now)
	if err != nil {
		return t, cmdutil.UsageErrorf("%s %q is not a valid time: %w", flag, text, err)
	}
	if parse.MayBeTimeRange(text) {
		return t, cmdutil.UsageErrorf("%s %q looks like a range; specify one time, and write a UTC offset as %s", flag, text, t.Format("-0700"))
	}
	zone := strings.TrimPrefix(env.Getenv("TZ"), ":")
	if _, err := time.LoadLocation(zone); err == nil || strings.HasPrefix(zone, "/") || UTCRule().MatchString(zone) {
		return t, nil
	}
	if elsewhere, _ := read(text, now.In(time.FixedZone("", 1))); !elsewhere.Equal(t) {
		return t, cmdutil.UsageErrorf("%s %q is a local time, but TZ=%q is not a known time zone; "+
			"set TZ to a name such as Asia/Tokyo, or add an offset to the time", flag, text, zone)
	}
	return t, nil
}

// UTCRule matches a POSIX time zone rule without an offset, such as "UTC0".
var UTCRule = lazyregexp.New(`^[A-Za-z]+[+-]?0+$`)
