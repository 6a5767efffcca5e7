package txstore

import (
	"context"
	"errors"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// ErrIncomplete means that recipes have stored data, but that a part of their schema is missing. A driver's Dial wraps it.
var ErrIncomplete = errors.New("the schema is incomplete")

// A SchemaState is the state of the tables, routines or keys that recipes need, as one client sees it.
type SchemaState int

// The states of a schema. A client can use one that is current, slow or outdated.
const (
	SchemaUnusable   SchemaState = iota // the database is unreachable, misconfigured or being restored, or the user lacks access
	SchemaCurrent                       // nothing needs to change
	SchemaSlow                          // a later version is faster
	SchemaOutdated                      // a later version has fixes
	SchemaMissing                       // a part is missing, and there is no sign that recipes are in use
	SchemaIncomplete                    // a part is missing, although recipes have been used
)

// SchemaStateOf returns the state that an error of a driver's Dial reports, or SchemaCurrent for nil.
func SchemaStateOf(err error) SchemaState {
	// MySQL hides the routines from a user who may not call them, so ErrNoStore means little next to ErrDenied.
	denied := errors.Is(err, recipes.ErrDenied) || errors.Is(err, driver.ErrDenied)
	switch {
	case err == nil:
		return SchemaCurrent
	case errors.Is(err, ErrIncomplete):
		return SchemaIncomplete
	case errors.Is(err, recipes.ErrNoStore) && !denied:
		return SchemaMissing
	}
	return SchemaUnusable
}

// A Schema is the result of a driver's inspection. [Schema.Prepare] decides what to do about it.
type Schema struct {
	State SchemaState
	// Err is the reason why a client cannot use the schema as it is.
	Err error
	// Probe, if not nil, replaces Err. It sends the further requests that only matter if the schema stays as it is, such as
	// those that distinguish a missing schema from an incomplete one.
	Probe func(context.Context) error
	// Migrate creates the missing parts, or upgrades the schema. It is nil if the driver does not attempt that.
	Migrate func(context.Context) error
	// Warning describes a slow or outdated schema. failure is the error of Migrate, or nil if that was not called.
	Warning func(failure error) string
}

// SchemaOf returns the schema that the result of a driver's probe reports. It is current if err is nil.
func SchemaOf(err error) Schema { return Schema{State: SchemaStateOf(err), Err: err} }

// Prepare creates or upgrades the schema, unless existing is set. It returns an error if a client cannot use the result. It
// calls warn, which may be nil, if the schema remains outdated or an upgrade fails.
func (s Schema) Prepare(ctx context.Context, existing bool, warn func(problem string)) error {
	migrate := !existing && s.Migrate != nil
	switch s.State {
	case SchemaMissing, SchemaIncomplete:
		if migrate {
			return s.Migrate(ctx)
		}
	case SchemaSlow, SchemaOutdated:
		var failure error
		if migrate {
			if failure = s.Migrate(ctx); failure == nil {
				return nil
			}
		}
		if err := s.refusal(ctx); err != nil {
			return err
		}
		if warn != nil && (s.State == SchemaOutdated || failure != nil) { // doctor reports a slow schema
			warn(s.Warning(failure))
		}
		return nil
	}
	return s.refusal(ctx)
}

// refusal returns the reason why a client cannot use the schema as it is, or nil.
func (s Schema) refusal(ctx context.Context) error {
	if s.Probe != nil {
		return s.Probe(ctx)
	}
	return s.Err
}
