package elections

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/url"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/pflag"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/help"
	"github.com/lockctl/lockctl/cmd/internal/interrupt"
	"github.com/lockctl/lockctl/cmd/internal/runner"
	"github.com/lockctl/lockctl/cmd/internal/runner/supervise"
	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/internal/concurrency/health"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes"
)

// healthOptions are the flags of the health check.
type healthOptions struct {
	command, url string
	standby      bool // also check a candidate whose command has not started
	check        health.Check
}

// healthSettings are the advanced flags of a health check.
var healthSettings = []string{"health-interval", "health-timeout", "health-retries", "health-start-period"}

func (o *healthOptions) addFlags(flags *pflag.FlagSet) {
	flags.StringVar(&o.command, "health-cmd", "", "shell `COMMAND` that checks this candidate's health, and passes with exit code 0")
	flags.StringVar(&o.url, "health-url", "", "`URL` that checks this candidate's health, and passes with a status from 200 to 399")
	flags.DurationVar(&o.check.Interval, "health-interval", health.DefaultInterval, "`DURATION` between health checks")
	flags.DurationVar(&o.check.Timeout, "health-timeout", health.DefaultTimeout, "`DURATION` after which a health check counts as failed")
	flags.IntVar(&o.check.Retries, "health-retries", health.DefaultRetries, "`NUMBER` of consecutive failed health checks after which the leader resigns")
	flags.DurationVar(&o.check.StartPeriod, "health-start-period", 0,
		"`DURATION` after the election in which failed health checks do not count, until one has passed")
	flags.BoolVar(&o.standby, "health-standby", false,
		"campaign only while the health check passes, also with a command; the check must not depend on that command")
	help.MarkAdvanced(flags, healthSettings...)
}

func (o *healthOptions) validate(isSet func(flag string) bool) error {
	for _, flag := range append([]string{"health-standby"}, healthSettings...) {
		if isSet(flag) && !isSet("health-cmd") && !isSet("health-url") {
			return cmdutil.UsageErrorf("--%s requires --health-cmd or --health-url", flag)
		}
	}
	switch {
	case isSet("health-cmd") && isSet("health-url"):
		return cmdutil.UsageErrorf("--health-cmd and --health-url are mutually exclusive")
	case isSet("health-cmd") && strings.TrimSpace(o.command) == "":
		return cmdutil.UsageErrorf("--health-cmd must not be empty")
	case isHTTPURL(o.command):
		return cmdutil.UsageErrorf("--health-cmd takes a shell command; use --health-url for a URL")
	case isSet("health-url") && !isHTTPURL(o.url):
		return cmdutil.UsageErrorf("--health-url must be an HTTP URL with a valid host and port, such as http://127.0.0.1:8080/healthz")
	case o.check.Interval < time.Millisecond:
		return cmdutil.UsageErrorf("--health-interval must be at least 1ms")
	case o.check.Timeout < time.Millisecond:
		return cmdutil.UsageErrorf("--health-timeout must be at least 1ms")
	case o.check.Retries < 1:
		return cmdutil.UsageErrorf("--health-retries must be at least 1")
	case o.check.StartPeriod < 0:
		return cmdutil.UsageErrorf("--health-start-period must not be negative")
	}
	return nil
}

func isHTTPURL(text string) bool {
	u, err := url.Parse(text)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "" {
		return false
	}
	_, err = strconv.ParseUint(cmp.Or(u.Port(), "80"), 10, 16)
	return err == nil
}

// monitor returns the monitor for an election, or nil if there is no health check. Each check calls environ.
func (o *healthOptions) monitor(env *cmdutil.Env, name string, environ func([]string) []string) (_ *health.Monitor, err error) {
	check := o.check
	if o.url != "" {
		check.Probe = runner.HTTPProbe(o.url)
	} else if o.command != "" {
		check.Probe, err = runner.ShellProbe(o.command, environ)
		if err != nil {
			return nil, fmt.Errorf("--health-cmd: %w; use --health-url", err)
		}
	}
	logf := withTimeout(env.Logf, time.Second)
	check.Report = func(_ slog.Level, _ string, err error) { logf("election %q: %v", name, err) }
	return health.New(check), nil
}

// withTimeout returns a logf that waits at most d, and drops messages while an earlier one is blocked. A full log pipe may be the
// reason why the command hangs, so it must not keep the leader from resigning.
func withTimeout(logf func(string, ...any), d time.Duration) func(string, ...any) {
	var writing atomic.Bool
	return func(format string, args ...any) {
		if writing.Swap(true) {
			return
		}
		written := make(chan struct{})
		go func() { // exits when the log accepts the message
			defer close(written)
			defer writing.Store(false)
			logf(format, args...)
		}()
		select {
		case <-written:
		case <-time.After(d):
		}
	}
}

// A checkedLead is a leadership whose context is also canceled if the leader is unhealthy.
type checkedLead struct {
	*election.Lead
	ctx       context.Context
	unhealthy chan struct{} // closed if the leader is unhealthy
	suspend   func()        // stops the checks without waiting
	stop      func() error  // see health.Monitor.Lead
}

func (l *checkedLead) Context() context.Context { return l.ctx }

// An unhealthyError is the cause of a checkedLead's context.
type unhealthyError struct {
	error
	stopBy time.Time
}

func (e unhealthyError) Unwrap() error     { return e.error }
func (e unhealthyError) StopBy() time.Time { return e.stopBy }

// checkHealth starts the health checks of a term. The caller must call the result's stop function.
func (c *candidate) checkHealth(lead *election.Lead) *checkedLead {
	ctx, cancel := context.WithCancelCause(lead.Context())
	checking, suspend := context.WithCancel(ctx)
	l := &checkedLead{Lead: lead, ctx: ctx, unhealthy: make(chan struct{}), suspend: suspend}
	l.stop = c.health.Lead(checking, lead.Hold(), func(reason error) {
		c.leading.Store(nil) // first, so that /leader reports no later deadline
		cancel(unhealthyError{reason, lead.Deadline()})
		close(l.unhealthy)
	})
	return l
}

// awaitApplication waits until an application that lockctl cannot terminate must have stopped its work. That is the last deadline
// that it may have seen.
func (c *candidate) awaitApplication(ctx context.Context, r *runner.Runner, lost error) {
	_, unhealthy := errors.AsType[unhealthyError](lost)
	loss, _ := errors.AsType[*recipes.LostError](lost)
	if unhealthy && !c.Stdio || c.reportsDeadlines() && loss != nil && loss.Reason == recipes.LostBroken {
		d := time.Until(supervise.StopBy(lost))
		if d >= time.Second {
			c.Env.Logf("election %q: resigning in %v, when the deadline that was last reported to the application has passed", c.Name, d.Round(time.Second))
		}
		sleepUnlessSignaled(ctx, r, d)
	}
}

// delayExit keeps a service manager from restarting an unhealthy leader in a tight loop.
func (c *candidate) delayExit(ctx context.Context) {
	if d := c.health.Cooldown(); d >= time.Second {
		c.Env.Logf("resigned from election %q; exiting in %v, to slow down restarts", c.Name, d.Round(time.Second))
		sleepUnlessSignaled(ctx, c.Runner, d)
	}
}

func sleepUnlessSignaled(ctx context.Context, r *runner.Runner, d time.Duration) {
	ctx, stop := interrupt.OnSignal(ctx, r.Signals)
	defer stop()
	retry.Sleep(ctx, d)
}
