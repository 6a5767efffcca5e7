// Package checkup collects the findings of "lockctl doctor", and has the checks that several stores share.
//
// Each driver has a Diagnose function that reads its servers' state and adds findings to a [Report]. Diagnose returns an
// error only if the URL is invalid or the backend is unusable. A single check that cannot run is an [Unknown] finding.
//
// Diagnose must leave no table, file, key or node behind. It checks permissions with requests that cannot take effect: a write
// whose condition is never true (etcd, DynamoDB), a read of the ACL or the catalog (ZooKeeper, PostgreSQL), statements that
// are only prepared (MySQL), redis.acl_check_cmd (Redis), or access reviews and a dry run (Kubernetes).
package checkup

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/permission"
	"github.com/lockctl/lockctl/internal/text/oneline"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// An ID identifies a check. IDs appear in output and in users' flags, so they never change.
type ID string

// The checks. docs/reference/cli/doctor.md describes them.
const (
	Connection      ID = "connection"
	MixedClusters   ID = "mixed-clusters"
	SingleMember    ID = "single-member"
	UnlistedMembers ID = "unlisted-members"
	Independence    ID = "independence"
	Version         ID = "version"
	PoolerVersion   ID = "pooler-version"
	Permissions     ID = "permissions"
	ReadOnly        ID = "read-only"
	LockTable       ID = "lock-table"
	DuplicateTables ID = "duplicate-tables"
	Namespace       ID = "namespace"
	Eviction        ID = "eviction"
	Durability      ID = "durability"
	Replication     ID = "replication"
	Corruption      ID = "corruption"
	Quota           ID = "quota"
	Compaction      ID = "compaction"
	ChangeLog       ID = "change-log"
	Certificate     ID = "certificate"
	ClockSkew       ID = "clock-skew"
	SessionTimeout  ID = "session-timeout"
	FailoverTime    ID = "failover-time"
	ConnectionLimit ID = "connection-limit"
	Latency         ID = "latency"
)

// IDs returns the IDs of all checks, in the order of output.
func IDs() []ID {
	return []ID{
		Connection, MixedClusters, SingleMember, UnlistedMembers, Independence, Version, PoolerVersion, Permissions, ReadOnly,
		LockTable, DuplicateTables, Namespace, Eviction, Durability, Replication, Corruption, Quota, Compaction, ChangeLog,
		Certificate, ClockSkew, SessionTimeout, FailoverTime, ConnectionLimit, Latency,
	}
}

// A Severity is the result of a check.
type Severity string

// The severities.
const (
	Critical Severity = "critical" // locks are unsafe or unavailable without any further failure, or are about to be
	Unknown  Severity = "unknown"  // the check could not run
	Warning  Severity = "warning"  // a crash, a failover or growth would lose locks or stop the backend
	Info     Severity = "info"     // a limitation that is often intended, or a state that a stock server hides
	OK       Severity = "ok"
)

// Severities returns all severities, the most urgent first.
func Severities() []Severity { return []Severity{Critical, Unknown, Warning, Info, OK} }

// A Finding is the result of one check.
type Finding struct {
	ID       ID       `json:"id"`               // the [check](docs/reference/cli/doctor.md#checks)
	Severity Severity `json:"severity"`         // "critical", "unknown", "warning", "info" or "ok"
	Member   string   `json:"member,omitempty"` // the server's address, unless the finding concerns the whole backend
	Text     string   `json:"text"`             // a human-readable description of what was found
	Remedy   string   `json:"remedy,omitempty"` // what to do; present unless the severity is "ok"

	Err error `json:"-"` // why an Unknown check could not run; it matches an error of package recipes
}

// Options configure the checks.
type Options struct {
	TTL    time.Duration    // replaces the URL's TTL unless it is 0; the minimum of an adaptive TTL
	MaxTTL time.Duration    // the maximum of an adaptive TTL that replaces the URL's, or 0
	Lock   string           // the lock name for which permissions are checked
	Needs  []permission.Use // the uses for which permissions are checked; empty for all
	Leases bool             // the backend has only leases
	Warn   func(problem string)
}

// A Report collects the findings for one backend. Its methods are safe for concurrent use, except for Start.
type Report struct {
	Scope // for findings about the whole backend
	Options
	Engine string // set by Start

	mu       sync.Mutex
	findings []Finding
	voters   int // 0 until Voters is called
}

// New returns an empty report.
func New(o Options) *Report {
	r := &Report{Options: o}
	r.Scope = Scope{report: r}
	return r
}

// defaultTTL is the default of recipes.LeaseOptions.
const defaultTTL = 15 * time.Second

// Start records the store's name and the URL's TTL, which may be 0. A driver calls it before any check.
func (r *Report) Start(engine string, ttl time.Duration) {
	r.Engine, r.TTL = engine, cmp.Or(r.TTL, ttl, defaultTTL)
}

// Abort records that Diagnose failed with err. The failed connections then stand for the checks that could not run.
func (r *Report) Abort(err error) {
	r.mu.Lock()
	found := false
	for i, f := range r.findings {
		if f.ID == Connection && f.Severity != OK {
			r.findings[i].Severity, r.findings[i].Err, found = Unknown, err, true
		}
	}
	r.mu.Unlock()
	if !found {
		r.Unknown(Connection, err, r.connectionRemedy(err))
	}
}

// Findings returns the findings, the most urgent first.
func (r *Report) Findings() []Finding {
	r.mu.Lock()
	defer r.mu.Unlock()
	severities, ids := Severities(), IDs()
	return slices.SortedStableFunc(slices.Values(r.findings), func(a, b Finding) int {
		return cmp.Or(slices.Index(severities, a.Severity)-slices.Index(severities, b.Severity),
			slices.Index(ids, a.ID)-slices.Index(ids, b.ID), cmp.Compare(a.Member, b.Member))
	})
}

// A Scope adds findings about a backend or one of its members. It is safe for concurrent use.
type Scope struct {
	report *Report
	member string
}

func (s Scope) add(f Finding) {
	f.Member, f.Text = s.member, oneline.Text(f.Text)
	s.report.mu.Lock()
	defer s.report.mu.Unlock()
	s.report.findings = append(s.report.findings, f)
}

// Add adds a finding. The format and its arguments describe what was found.
func (s Scope) Add(id ID, severity Severity, remedy, format string, args ...any) {
	s.add(Finding{ID: id, Severity: severity, Text: fmt.Sprintf(format, args...), Remedy: remedy})
}

// OK records that a check has passed.
func (s Scope) OK(id ID, format string, args ...any) { s.Add(id, OK, "", format, args...) }

// Unknown records that a check could not run because of err. If remedy is "", it gives general advice.
func (s Scope) Unknown(id ID, err error, remedy string) {
	general := "run the check again, and inspect the server's log if it keeps failing"
	var known remedyError
	switch {
	case errors.As(err, &known):
		general = known.remedy
	case IsDenied(err):
		general, err = "run the check as a user who may read this setting", errorOfKind{err, recipes.ErrDenied}
	case !errors.Is(err, recipes.ErrInvalid):
		err = errorOfKind{err, recipes.ErrUnavailable}
	}
	s.add(Finding{ID: id, Severity: Unknown, Text: "could not be checked: " + err.Error(), Remedy: cmp.Or(remedy, general), Err: err})
}

// Unverified records that a state is hidden from an ordinary user of a stock server. Unlike Unknown, it does not fail the
// command, which would push operators to grant privileges that an application should not have.
func (s Scope) Unverified(id ID, remedy, format string, args ...any) {
	s.Add(id, Info, remedy, "not verified: "+format, args...)
}

// IsDenied reports whether err is a denial, from a driver or from package recipes.
func IsDenied(err error) bool {
	return errors.Is(err, recipes.ErrDenied) || errors.Is(err, driver.ErrDenied)
}

type errorOfKind struct {
	error
	kind error
}

func (e errorOfKind) Unwrap() []error { return []error{e.kind, e.error} }
