package postgres

import (
	"context"
	"errors"

	"github.com/lockctl/lockctl/internal/checkup"
	"github.com/lockctl/lockctl/internal/permission"
)

// Each query selects the name of an object on which the user lacks a privilege, or "". Its parameters are the lock table and the
// privilege. An object that does not exist needs no privilege, because its creator will own it.
const (
	deniedSchema = `SELECT COALESCE(min('the schema ' || COALESCE(name, '(none is in the search_path)') ||
			CASE WHEN name NOT IN (SELECT nspname FROM pg_namespace) THEN ' (which does not exist)' ELSE '' END), '')
		FROM (SELECT CASE WHEN $1::text LIKE '%.%' THEN lower(split_part($1::text, '.', 1)) ELSE current_schema()::text END AS name) wanted
		WHERE NOT EXISTS (SELECT FROM pg_namespace WHERE nspname = name AND has_schema_privilege(oid, $2::text))`
	deniedFunctions = `SELECT COALESCE(min('the functions ' || locks.relname || '` + functionPrefix + `*'), '')
		FROM pg_class locks JOIN pg_proc p ON p.pronamespace = locks.relnamespace
		WHERE locks.oid = to_regclass($1::text) AND starts_with(p.proname::text, locks.relname || '` + functionPrefix + `')
			AND NOT has_function_privilege(p.oid, $2::text)`
	// The third parameter is the suffix of a table or sequence.
	deniedRelation = `SELECT COALESCE(min(c.oid::regclass::text), '') FROM pg_class locks JOIN pg_class c USING (relnamespace)
		WHERE locks.oid = to_regclass($1::text) AND c.relname = (locks.relname || $3::text)::name
			AND NOT CASE WHEN c.relkind = 'S' THEN has_sequence_privilege(c.oid, $2::text) ELSE has_table_privilege(c.oid, $2::text) END`
)

// probe returns a probe that reads the catalog.
func (s server) probe(ctx context.Context) checkup.Probe {
	return func(p permission.Permission) (string, error) {
		query, args := deniedRelation, []any{s.table, p.Action, p.Object}
		switch p.Object {
		case permission.Schema:
			query, args = deniedSchema, args[:2]
		case permission.Functions:
			query, args = deniedFunctions, args[:2]
		}
		var object string
		if err := s.db.QueryRowContext(ctx, query, args...).Scan(&object); err != nil || object == "" {
			return "", Fault(err)
		}
		return p.Action + " on " + object, nil
	}
}

// mayRead reports whether the user may read the schema for recipes, if it exists. A denial would add an error to the server's log
// on every run.
func (s server) mayRead(ctx context.Context) bool {
	for _, p := range permission.PostgreSQL(false).Needs(permission.View) {
		if missing, err := s.probe(ctx)(p); missing != "" || err != nil {
			return false
		}
	}
	return true
}

// checkRowSecurity adds a finding only if policies can override the user's privileges.
func (s server) checkRowSecurity(ctx context.Context) {
	var active bool
	if err := s.db.QueryRowContext(ctx, "SELECT row_security_active($1::text)", s.table).Scan(&active); err != nil {
		s.Unknown(checkup.Permissions, Fault(err), "")
	} else if active {
		s.Unknown(checkup.Permissions, errors.New("row-level security restricts the user's access to "+s.table),
			"disable row-level security, or acquire a lock to check the policies")
	}
}
