package action

import (
	"cmp"
	"context"
	"strconv"

	"github.com/lockctl/lockctl/console/access"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/internal/input/parse"
	"github.com/lockctl/lockctl/operate"
	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/recipes"
)

// limitAction changes the settings of a rate limiter or of one of its keys.
var limitAction = &Action{
	Name: "limit", Label: "Change limit", Permission: access.Configure, Kinds: []recipes.Kind{recipes.KindLimiter},
	Params: []string{"rate", "burst", "shadow"},
	Describe: func(r *Request) string {
		if r.Inherited != (ratelimit.Config{}) {
			return "This key gets its own settings within a second, and no longer follows changes to its limiter."
		}
		return "All processes that use the limiter apply the new limit within a second."
	},
	Fields: limitFields,
	Run:    setLimit,
	Command: func(r *Request) string {
		flags := append(r.withReason("--rate", cmp.Or(r.value("rate"), "RATE")), r.optionalFlag("burst")...)
		if shadow, err := parse.Bool(r.value("shadow")); r.value("shadow") != "" && err == nil && shadow != currentLimit(r).Shadow {
			flags = append(flags, "--shadow="+strconv.FormatBool(shadow))
		}
		return r.command("limit set", flags)
	},
	Done:  fixed[Outcome]("The limit was changed."),
	Audit: map[recipes.Action]string{recipes.ActLimit: "changed the limit"},
}

// currentLimit returns the settings that apply to the request's limiter or key, or the zero value.
func currentLimit(r *Request) ratelimit.Config {
	s, _ := ratelimit.StateOf(r.Object) // a malformed state has no settings
	return cmp.Or(r.Inherited, s.Config)
}

func limitFields(r *Request) []Field {
	current := currentLimit(r)
	rate := Input{Name: "rate", Label: "Rate", Hint: "For example 100/s, 5/10m or 1000/h.", Size: "12", Required: true}
	burst := Input{
		Name: "burst", Label: "Burst", Min: "1",
		Hint: "Maximum number of tokens that can be taken at once. A new limiter defaults to one second's worth.",
	}
	shadow := Choice{
		Name: "shadow", Label: "Enforcement", Default: strconv.FormatBool(current.Shadow),
		Hint:    "Shadow mode admits every request, and counts those that it would reject.",
		Options: []Option{{"false", "Enforced"}, {"true", "Shadow mode"}},
	}
	if current != (ratelimit.Config{}) {
		rate.Default, burst.Default = current.Rate.String(), strconv.FormatInt(current.Burst, 10)
	}
	if current.Policy == ratelimit.Window {
		return []Field{rate, shadow}
	}
	return []Field{rate, burst, shadow}
}

func setLimit(ctx context.Context, c *operate.Client, r *Request) (Outcome, error) {
	rate, err := ratelimit.ParseRate(r.value("rate"))
	if err != nil {
		return Outcome{}, invalid("rate", "“%s” is not a valid rate. Use a value such as 100/s, 5/10m or 1000/h.", human.Escape(r.Form.Get("rate"), human.Short))
	}
	burst := int64(0)
	if text := r.value("burst"); text != "" {
		if burst, err = parse.Int64(text); err != nil || burst < 1 {
			return Outcome{}, invalid("burst", "The burst must be a whole number of at least 1.")
		}
	}
	shadow, err := parse.Bool(cmp.Or(r.value("shadow"), "false"))
	if err != nil {
		return Outcome{}, invalid("shadow", "Shadow mode must be true or false.")
	}
	_, _, err = c.SetLimit(ctx, r.Object.Name, func(before ratelimit.State) (ratelimit.Config, error) {
		next := before.Config.WithRate(rate)
		next.Burst = cmp.Or(burst, next.Burst)
		if r.value("shadow") != "" {
			next.Shadow = shadow
		}
		return next, next.Validate()
	}, r.reason())
	return Outcome{}, err
}
