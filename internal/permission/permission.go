// Package permission is the table of the permissions that each use of lockctl needs, on each store. The reference page,
// "lockctl doctor" and the drivers' tests are derived from it.
//
// A driver knows only how to check one [Permission] of its store, and not which recipes need it.
package permission

import (
	"slices"
	"strings"
)

// A Permission is one thing that an administrator grants. The function that returns a [Store] describes its fields.
type Permission struct{ Action, Object string }

func (p Permission) String() string { return strings.TrimSpace(p.Action + " " + p.Object) }

// A Row lists all permissions that some uses need. It has several uses if the store cannot distinguish them.
type Row struct {
	Uses  []Use
	Needs []Permission
	// Adds, if set, is the part of Needs that the row adds to the store's first row.
	Adds []Permission
}

// A Store is the table for one store and one kind of client.
type Store struct {
	Rows []Row
	// Grant returns the commands or rules that give permissions to a role, with the names that the reference page uses.
	Grant func(role string, permissions []Permission) []string
}

// Needs returns the permissions for all the given uses, without duplicates.
func (s Store) Needs(uses ...Use) (needs []Permission) {
	for _, row := range s.Rows {
		if !slices.ContainsFunc(row.Uses, func(u Use) bool { return slices.Contains(uses, u) }) {
			continue
		}
		for _, p := range row.Needs {
			if !slices.Contains(needs, p) {
				needs = append(needs, p)
			}
		}
	}
	return needs
}

// on returns a permission for each of the comma-separated actions on an object.
func on(object, actions string) (permissions []Permission) {
	for action := range strings.SplitSeq(actions, ", ") {
		permissions = append(permissions, Permission{action, object})
	}
	return permissions
}

func row(uses []Use, needs ...[]Permission) Row {
	return Row{Uses: uses, Needs: slices.Concat(needs...)}
}

// extend returns a row with the permissions of a store's first row, and some more.
func extend(first Row, uses []Use, adds []Permission) Row {
	return Row{uses, slices.Concat(first.Needs, adds), adds}
}

// Own returns the permissions that distinguish the row.
func (r Row) Own() []Permission {
	if r.Adds != nil {
		return r.Adds
	}
	return r.Needs
}
