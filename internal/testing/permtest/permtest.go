// Package permtest tests a store's permission table on a real server: each use works with exactly its row, and without any one
// entry, it fails clearly and "lockctl doctor" reports that entry.
package permtest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/checkup"
	"github.com/lockctl/lockctl/internal/permission"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A Suite describes a store.
type Suite struct {
	Table  permission.Store
	Leases bool // the table is that of a lease client
	// NewRole creates a role with a unique name. Calls are sequential, and precede the use of any role.
	NewRole func(t *testing.T, name string, granted []permission.Permission) Role
	// Mention returns a regular expression for how errors and findings name a permission of the role.
	Mention func(role string, p permission.Permission) string
	// Unreached, if set, reports whether only a timer, a replica or a rare state would exercise a permission. Only doctor is tested
	// without such a permission.
	Unreached func(permission.Use, permission.Permission) bool
}

// A Role is a user with certain permissions, and an administrator of the same backend.
type Role struct {
	// Dial returns a *recipes.Client, or a *recipes.LeaseClient if Suite.Leases is set. It must not create tables.
	Dial     func(ctx context.Context, admin bool, o recipes.ClientOptions) (Client, error)
	Diagnose func(context.Context, *checkup.Report) error
	// Setup creates the tables under a new name, if the store has a row for that.
	Setup func(context.Context) error
	// Restrict, if set, applies the role's permissions to what the administrator has just created.
	Restrict func()
	// Extra has the steps that only the driver can take. They follow the suite's own for the same use.
	Extra map[permission.Use]func(context.Context, Client) error
}

// A Client is a *recipes.Client or a *recipes.LeaseClient.
type Client interface{ Close() error }

// Run tests each row.
func Run(t *testing.T, s Suite) {
	count := 0
	add := func(name string, row permission.Row, granted []permission.Permission, test func(*env)) {
		count++
		role := fmt.Sprint("role", count)
		t.Run(name, func(t *testing.T) {
			e := &env{t: t, suite: s, row: row, name: role, role: s.NewRole(t, role, granted)}
			t.Parallel()
			test(e)
		})
	}
	for _, row := range s.Table.Rows {
		if row.Uses[0] == permission.Prune && !s.Leases { // the lease client has the same row
			continue
		}
		var base []permission.Permission
		if row.Uses[0] == permission.Notifications { // they only add to other rows
			base = s.Table.Needs(permission.Locks)
		}
		add(string(row.Uses[0]), row, slices.Concat(base, row.Needs), (*env).testSuffices)
		for _, p := range row.Own() {
			granted := slices.DeleteFunc(slices.Concat(base, row.Needs), func(other permission.Permission) bool { return other == p })
			add(fmt.Sprintf("%s without %s", row.Uses[0], p), row, granted, func(e *env) { e.testLacks(p) })
		}
	}
}

// An env is the state of one test.
type env struct {
	t     *testing.T
	suite Suite
	row   permission.Row
	role  Role
	name  string // of the role, and the start of its objects' names

	closeTimeout time.Duration // 0 for one that never fires

	ctx            context.Context
	use            permission.Use        // that is running
	options        recipes.ClientOptions // the user's
	tested, helper Client
}

func (e *env) testSuffices() {
	err, warning := e.run(true)
	require.NoError(e.t, errors.Join(warning, err))
	for _, f := range e.diagnose() {
		require.Equal(e.t, checkup.OK, f.Severity, f.Text)
	}
}

func (e *env) testLacks(p permission.Permission) {
	mention := e.suite.Mention(e.name, p)
	if findings := e.diagnose(); len(findings) > 0 {
		require.Equal(e.t, checkup.Critical, findings[0].Severity, findings[0].Text)
		require.Regexp(e.t, mention, findings[0].Text)
	}
	if use := e.row.Uses[0]; e.suite.Unreached != nil && e.suite.Unreached(use, p) ||
		use == permission.Break && p.Object == driver.SpaceWait { // for a hung waiter during a freeze
		return
	}
	if p.Object == driver.SpaceRecord { // a client keeps trying to record a result until it is closed
		e.closeTimeout = time.Millisecond
	}
	err, warning := e.run(e.mayOnlyWarn(p))
	if e.row.Uses[0] == permission.Notifications { // clients poll instead
		require.NoError(e.t, err)
		return
	}
	if warning != nil && e.mayOnlyWarn(p) {
		err = warning
	}
	require.ErrorIs(e.t, err, recipes.ErrDenied, "warning: %v", warning)
	require.Regexp(e.t, mention, err.Error())
}

// mayOnlyWarn reports whether a permission is for bookkeeping, whose failure must not stop the work.
func (e *env) mayOnlyWarn(p permission.Permission) bool {
	switch use := e.row.Uses[0]; p.Object {
	case driver.SpaceAct, driver.SpaceRefused:
		return true
	case driver.SpaceInbox: // answering a probe
		return use.IsRecipe() && use != permission.Detached
	case driver.SpaceWait: // withdrawing the request of a dead process
		return use == permission.ControlJobs
	}
	return false
}

// diagnose returns doctor's findings about permissions, the most urgent first. It returns none if the server cannot check them.
func (e *env) diagnose() []checkup.Finding {
	if e.row.Uses[0] == permission.Setup { // the tables exist
		return nil
	}
	r := checkup.New(checkup.Options{Needs: e.row.Uses, Leases: e.suite.Leases, Lock: e.name})
	err := e.role.Diagnose(testwait.Context(e.t), r)
	findings := slices.DeleteFunc(r.Findings(), func(f checkup.Finding) bool { return f.ID != checkup.Permissions })
	if len(findings) == 0 {
		require.ErrorIs(e.t, err, recipes.ErrDenied)
		return []checkup.Finding{{Severity: checkup.Critical, Text: err.Error()}}
	}
	if strings.Contains(findings[0].Text, "before Redis 7") {
		return nil
	}
	return findings
}

// run performs the row's uses concurrently, because some wait for a poll. It returns the first error, and the user's first
// warning about a denial.
func (e *env) run(stopAtWarning bool) (err, warning error) {
	ctx, cancel := context.WithCancel(testwait.Context(e.t))
	defer cancel()
	if e.row.Uses[0] == permission.Setup {
		return e.role.Setup(ctx), nil
	}
	errs, warnings := make(chan error, 1), make(chan error, 1)
	report := func(first chan error, err error, stop bool) {
		select {
		case first <- err:
		default:
		}
		if stop {
			cancel()
		}
	}
	e.ctx, e.options = ctx, recipes.ClientOptions{ConnectTimeout: quiet.Timeout, CloseTimeout: cmp.Or(e.closeTimeout, quiet.Timeout), BreakGrace: quiet.Timeout}
	e.helper, err = e.role.Dial(ctx, true, e.options)
	require.NoError(e.t, err)
	defer func() { _ = e.helper.Close() }() // the user may have broken its locks
	e.options.Trace = &recipes.Trace{Warned: func(_ context.Context, err error) {
		if checkup.IsDenied(err) {
			report(warnings, err, stopAtWarning)
		}
	}}
	e.tested, err = e.role.Dial(ctx, false, e.options)
	if err != nil {
		return err, nil
	}
	var running sync.WaitGroup
	for _, use := range e.row.Uses {
		own := *e
		own.use = use
		running.Go(func() {
			if err := own.perform(); err != nil {
				report(errs, fmt.Errorf("%s: %w", use, err), true)
			}
		})
	}
	running.Wait()
	require.NotErrorIs(e.t, ctx.Err(), context.DeadlineExceeded, "a call has hung")
	report(errs, e.tested.Close(), false)
	report(warnings, nil, false)
	return <-errs, <-warnings
}

// perform runs the steps of the current use, and returns the first error.
func (e *env) perform() (err error) {
	defer func() {
		switch v := recover().(type) {
		case nil:
		case failure:
			err = v.error
		default:
			panic(v)
		}
	}()
	steps, extra := fullSteps[e.use], e.role.Extra[e.use]
	if e.suite.Leases {
		steps = leaseSteps[e.use]
	}
	require.True(e.t, steps != nil || extra != nil, "nothing tests the use %s", e.use)
	if steps != nil {
		steps(e)
	}
	if extra != nil {
		return extra(e.ctx, e.tested)
	}
	return nil
}

// LeaseOptions returns options for a database or a lease store, with which only polling needs a timer.
func LeaseOptions(o recipes.ClientOptions) recipes.LeaseOptions {
	return recipes.LeaseOptions{TTL: quiet.TTL, Poll: 20 * time.Millisecond, Client: o}
}
