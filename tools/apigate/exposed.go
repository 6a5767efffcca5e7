package main

import (
	"go/types"
	"regexp"
	"slices"
	"strings"
)

// addExposedTypes finds the internal types that a program can reach through the public packages, such as the type of an
// exported field. apidiff compares a type of another package only by name, so their packages must be compared too.
func (a *api) addExposedTypes() {
	a.exposed = map[string]bool{}
	seen := map[types.Type]bool{}
	var visit func(t types.Type)
	visit = func(t types.Type) {
		t = types.Unalias(t)
		if seen[t] {
			return
		}
		seen[t] = true
		if named, ok := t.(*types.Named); ok {
			for argument := range named.TypeArgs().Types() {
				visit(argument)
			}
			if !a.addType(named.Obj()) {
				return
			}
		}
		for _, part := range exportedParts(t) {
			visit(part)
		}
	}
	for _, p := range slices.Clone(a.Packages) {
		for _, name := range p.Scope().Names() {
			if object := p.Scope().Lookup(name); object.Exported() {
				visit(object.Type())
			}
		}
	}
}

// addType records a type if it is internal, and reports whether it belongs to the module.
func (a *api) addType(name *types.TypeName) bool {
	if name.Pkg() == nil {
		return false
	}
	path, ok := strings.CutPrefix(name.Pkg().Path()+"/", a.Path+"/")
	if ok && slices.Contains(strings.Split(path, "/"), "internal") {
		a.exposed["./"+strings.TrimSuffix(path, "/")+"."+name.Name()] = true
		if !slices.Contains(a.Packages, name.Pkg()) {
			a.Packages = append(a.Packages, name.Pkg())
		}
	}
	return ok
}

// exportedParts returns the types that a value of type t gives access to.
func exportedParts(t types.Type) (parts []types.Type) {
	switch t := t.(type) {
	case *types.Named:
		parts = append(parts, t.Underlying())
		for method := range t.Origin().Methods() {
			if method.Exported() {
				parts = append(parts, method.Type())
			}
		}
	case *types.Struct:
		for field := range t.Fields() {
			if field.Exported() || field.Embedded() {
				parts = append(parts, field.Type())
			}
		}
	case *types.Interface:
		for method := range t.Methods() {
			parts = append(parts, method.Type())
		}
	case *types.Signature:
		parts = append(parts, t.Params(), t.Results())
	case *types.Tuple:
		for variable := range t.Variables() {
			parts = append(parts, variable.Type())
		}
	case *types.Map:
		parts = append(parts, t.Key(), t.Elem())
	case interface{ Elem() types.Type }:
		parts = append(parts, t.Elem())
	}
	return parts
}

// internalSubject matches the start of a message about an internal package: "./internal/a.T" or "./internal/a.(*T".
var internalSubject = regexp.MustCompile(`^(\./(?:[\w-]+/)*internal(?:/[\w-]+)*\.)(?:\(\*)?(\w+)`)

// covers reports whether a message of apidiff concerns the API, rather than an internal name that is not exposed.
func (a *api) covers(message string) bool {
	subject := internalSubject.FindStringSubmatch(message)
	return subject == nil || a.exposed[subject[1]+subject[2]]
}
