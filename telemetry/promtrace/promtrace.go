// Package promtrace reports a client's activity as Prometheus metrics: waits, holds and losses, job runs, rate
// limiter decisions, sessions and backend requests.
//
//	options.Client.Trace, err = promtrace.New(nil, nil) // uses prometheus.DefaultRegisterer
//
// The metrics are:
//
//	lockctl_wait_duration_seconds             histogram  engine, kind, group, outcome: granted, or the error type
//	lockctl_waiters                           gauge      engine, kind, group
//	lockctl_hold_duration_seconds             histogram  engine, kind, group
//	lockctl_holds                             gauge      engine, kind, group
//	lockctl_holds_lost_total                  counter    engine, kind, group, reason
//	lockctl_job_tick_duration_seconds         histogram  engine, group, outcome: completed, failed
//	lockctl_limiter_decisions_total           counter    engine, group, outcome: admitted, refused, shadow_refused, failed
//	lockctl_limiter_degraded_decisions_total  counter    engine, group
//	lockctl_sessions                          gauge      engine
//	lockctl_sessions_lost_total               counter    engine, reason
//	lockctl_session_renewals_total            counter    engine, outcome: renewed, failed
//	lockctl_session_ttl_seconds               gauge      engine
//	lockctl_target_ttl_seconds                gauge      engine
//	lockctl_request_duration_seconds          histogram  engine, op, outcome: answered, or the error type
//
// Object names are not labels, because their cardinality is unbounded. The group label aggregates names
// instead; see [Options.Group]. To count events, use a histogram's _count series.
package promtrace

import (
	"errors"
	"fmt"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/lockctl/lockctl/internal/format/namegroup"
	"github.com/lockctl/lockctl/recipes"
)

// Options configure the metrics. A nil *Options selects all defaults.
type Options struct {
	// Group maps an object name to the value of the group label. It must always return the same group for
	// the same name. The first 100 groups are reported separately, and the rest as "other". By default, the
	// group is the name up to its first "/", such as "jobs/" for "jobs/daily", or "/" if it has none.
	Group func(name string) string
}

// New registers the metrics with reg and returns a trace that updates them. If reg is nil, it uses
// prometheus.DefaultRegisterer. It returns an error if the registry already has unrelated metrics with the
// same names.
//
// All traces that use the same registry share the same metrics. To distinguish clients, give each its own
// registerer from prometheus.WrapRegistererWith.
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
	t := &tracer{metrics: m, group: namegroup.FirstElement}
	if opts != nil && opts.Group != nil {
		t.group = opts.Group
	}
	return &recipes.Trace{
		Waiting: t.waiting, Granted: t.granted, GaveUp: t.gaveUp, Released: t.released, Lost: t.lost,
		TickEnded: t.tickEnded, Decided: t.decided,
		SessionOpened: t.sessionOpened, SessionRenewed: t.sessionRenewed, SessionEnded: t.sessionEnded, TTLChanged: t.ttlChanged,
		Requested: t.requested,
	}, nil
}
