package redact

import (
	"reflect"
	"slices"

	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/recipes"
)

// The fields that every user may see. A field that is added to one of these types is private until it is listed here.
var (
	publicEntry   = allow[recipes.Entry]("ID", "Session", "Kind", "Part", "Permits", "Owner", "Since", "Token", "TTL", "Shared")
	publicItem    = allow[recipes.ItemInfo]("ID", "Priority", "Attempts", "By", "At", "Due", "Worker", "Follows")
	publicAct     = allow[recipes.Act]("Do", "Kind", "Name", "Part", "Reason", "By", "At")
	publicAttempt = allow[job.Attempt]("Tick", "Attempt", "Missed", "Interrupted", "Token", "Session", "By", "Started", "Ended", "Outcome", "Manual")
	publicHold    = allow[recipes.HoldRecord]("Kind", "Name", "Part", "ID", "Session", "Owner", "Token", "Shared", "Permits",
		"Since", "Granted", "Ended", "End", "By")
)

// An allowlist clears the exported fields of a struct that it does not name. Unlike a copy of the named fields, that
// preserves the unexported ones, on which the struct's methods depend.
type allowlist[T any] struct {
	private []int // field indexes
}

func allow[T any](names ...string) (a allowlist[T]) {
	for f := range reflect.TypeFor[T]().Fields() {
		if f.IsExported() && !slices.Contains(names, f.Name) {
			a.private = append(a.private, f.Index[0])
		}
	}
	return a
}

// hides reports whether any private field of v is set.
func (a allowlist[T]) hides(v *T) bool {
	fields := reflect.ValueOf(v).Elem()
	return slices.ContainsFunc(a.private, func(i int) bool { return !fields.Field(i).IsZero() })
}

// of returns v without its private fields.
func (a allowlist[T]) of(v T) T {
	fields := reflect.ValueOf(&v).Elem()
	for _, i := range a.private {
		fields.Field(i).SetZero()
	}
	return v
}
