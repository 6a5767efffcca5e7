// Package promtrace counts and times what a client does, as metrics for Prometheus: waits, holds and losses,
// ticks of jobs, decisions of limiters, sessions, and the service's answers.
//
//	options.Client.Trace, err = promtrace.New(nil, nil) // into prometheus.DefaultRegisterer
//
// The metrics are:
//
//	lockctl_wait_duration_seconds             histogram  engine, kind, group, outcome: granted, or what the error was
//	lockctl_waiters                           gauge      engine, kind, group
//	lockctl_hold_duration_seconds             histogram  engine, kind, group
//	lockctl_holds                             gauge      engine, kind, group
//	lockctl_holds_lost_total                  counter    engine, kind, group, reason
//	lockctl_job_tick_duration_seconds         histogram  engine, group, outcome: completed, failed
//	lockctl_limiter_decisions_total           counter    engine, group, outcome: admitted, refused, failed
//	lockctl_limiter_degraded_decisions_total  counter    engine, group
//	lockctl_sessions                          gauge      engine
//	lockctl_sessions_lost_total               counter    engine, reason
//	lockctl_session_renewals_total            counter    engine, outcome: renewed, failed
//	lockctl_request_duration_seconds          histogram  engine, op, outcome: answered, or what the error was
//
// No name is a label, as there can be any number of them. The label group stands for many names: see
// Options.Group. A histogram's _count says how often something has happened.
package promtrace

import (
	"errors"
	"fmt"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/lockctl/lockctl/internal/namegroup"
	"github.com/lockctl/lockctl/recipes"
)

// Options say how things are counted. A nil *Options means all defaults.
type Options struct {
	// Group is the value of the label group for a name. The same name must always be in the same group. The
	// first 100 groups are counted apart, further ones as "other". Defaults to the name up to its first "/", such
	// as "jobs/" for "jobs/daily", and "/" for a name without one.
	Group func(name string) string
}

// New makes a trace that counts in metrics of reg, or of prometheus.DefaultRegisterer if that is nil. Traces of one
// registry, such as those of several clients, count in the same metrics. To tell clients apart, give each a
// registerer of prometheus.WrapRegistererWith. It returns an error if the registry has other metrics of these
// names.
func New(reg prometheus.Registerer, opts *Options) (*recipes.Trace, error) {
	if reg == nil {
		reg = prometheus.DefaultRegisterer
	}
	m := newMetrics()
	if err := reg.Register(m); err != nil {
		var already prometheus.AlreadyRegisteredError
		existing, ours := (*metrics)(nil), false
		if errors.As(err, &already) {
			existing, ours = already.ExistingCollector.(*metrics)
		}
		if !ours {
			return nil, fmt.Errorf("register lockctl metrics: %w", err)
		}
		m = existing
	}
	t := &tracer{metrics: m, group: namegroup.First}
	if opts != nil && opts.Group != nil {
		t.group = opts.Group
	}
	return &recipes.Trace{
		Waiting: t.waiting, Granted: t.granted, GaveUp: t.gaveUp, Released: t.released, Lost: t.lost,
		TickEnded: t.tickEnded, Decided: t.decided,
		SessionOpened: t.sessionOpened, SessionRenewed: t.sessionRenewed, SessionEnded: t.sessionEnded,
		Requested: t.requested,
	}, nil
}
