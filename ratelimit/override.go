package ratelimit

import (
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"weak"

	"github.com/lockctl/lockctl/recipes"
)

// maxOverrides bounds the memory of reportedOverrides. Beyond it, a warning can repeat.
const maxOverrides = 10_000

// reportedOverrides outlives each Limiter, because Take creates one per call.
var reportedOverrides = overrideLog{stored: map[overrideKey]Config{}}

// An overrideLog remembers which stored configuration each limiter last warned about.
type overrideLog struct {
	mu     sync.Mutex
	stored map[overrideKey]Config
}

type overrideKey struct {
	client     weak.Pointer[recipes.Client]
	name       string
	configured Config
}

// update records the stored configuration, and reports whether it is a new override.
func (o *overrideLog) update(key overrideKey, stored Config) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	switch stored {
	case o.stored[key]:
		return false
	case key.configured:
		delete(o.stored, key)
		return false
	}
	if len(o.stored) >= maxOverrides {
		clear(o.stored)
	}
	o.stored[key] = stored
	return true
}

// warnIfOverridden is the default of Options.OnChange.
func (l *Limiter) warnIfOverridden(_ string, stored Config) {
	if l.base.view.Load().own || stored == l.opts.Config {
		l.warnOfOverride(stored, true)
	}
}

// warnOfOverride reports, once per change, that an operator or another process overrides the program's settings.
func (l *Limiter) warnOfOverride(stored Config, byOperator bool) {
	if !reportedOverrides.update(overrideKey{weak.Make(l.client), l.name, l.opts.Config}, stored) {
		return
	}
	format := "limiter %q keeps the settings of another process while that process uses it: %s"
	if byOperator {
		format = `limiter %q uses an operator's settings instead of Options.Config: %s; change them with "lockctl limit set", or update the program`
	}
	l.client.Warn(l.ctx, &recipes.Warning{
		Level: slog.LevelWarn, Message: "stored rate limit overrides the program", Err: fmt.Errorf(format, l.name, describeOverride(stored, l.opts.Config)),
	})
}

// describeOverride lists the settings that differ.
func describeOverride(stored, configured Config) string {
	var differences []string
	compare := func(name string, stored, configured any) {
		if stored != configured {
			differences = append(differences, fmt.Sprintf("%s %v (not %v)", name, stored, configured))
		}
	}
	compare("rate", stored.Rate, configured.Rate)
	compare("burst", stored.Burst, configured.Burst)
	compare("slack", stored.Slack, configured.Slack)
	compare("policy", stored.Policy, configured.Policy)
	compare("mode", stored.Mode, configured.Mode)
	compare("period", stored.Period, configured.Period)
	compare("shadow", stored.Shadow, configured.Shadow)
	return strings.Join(differences, ", ")
}
