package sim

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes/driver"
)

// Package recipes silently takes another path if a profile lacks one of its driver's optional interfaces. Comparing methods also
// finds interfaces that are added later, in any package. The drivers are parsed, because their clients are slow to compile.
func TestProfilesHaveTheMethodsOfTheirDrivers(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		dir, name   string
		profile     any
		unsimulated []string
	}{
		// No workload has a history, no store runs out of space, and the TTL of a detached waiter cannot be scaled down.
		{"etcd", "store", etcdStore{}, []string{"Follow", "Evict", "KeepWaiter"}},
		{"etcd", "session", etcdSession{}, nil},
		{"zk", "store", &zkStore{}, nil},
		{"zk", "session", zkSession{}, nil},
	} {
		require.ElementsMatch(t, declaredMethods(t, c.dir, c.name), append(methods(reflect.TypeOf(c.profile)), c.unsimulated...),
			"%T must have the methods of %s.%s", c.profile, c.dir, c.name)
	}
}

func TestBareProfileOnlyDetaches(t *testing.T) {
	t.Parallel()
	require.ElementsMatch(t, slices.Concat(methods(reflect.TypeFor[driver.Store]()), methods(reflect.TypeFor[driver.Detacher]())), methods(reflect.TypeFor[bareStore]()))
	require.ElementsMatch(t, methods(reflect.TypeFor[driver.Session]()), methods(reflect.TypeFor[*linkedSession]()))
}

func methods(of reflect.Type) (names []string) {
	for m := range of.Methods() {
		names = append(names, m.Name)
	}
	return names
}

// declaredMethods returns the exported methods of a type in a top-level package.
func declaredMethods(t *testing.T, dir, name string) (names []string) {
	paths, err := filepath.Glob(filepath.Join("../../..", dir, "*.go"))
	require.NoError(t, err)
	for _, path := range slices.DeleteFunc(paths, func(path string) bool { return strings.HasSuffix(path, "_test.go") }) {
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		require.NoError(t, err)
		for node := range ast.Preorder(file) {
			switch node := node.(type) {
			case *ast.FuncDecl:
				if node.Recv != nil && node.Name.IsExported() && strings.TrimPrefix(types.ExprString(node.Recv.List[0].Type), "*") == name {
					names = append(names, node.Name.Name)
				}
			case *ast.TypeSpec:
				if fields, ok := node.Type.(*ast.StructType); ok && node.Name.Name == name {
					embeds := slices.ContainsFunc(fields.Fields.List, func(f *ast.Field) bool { return f.Names == nil })
					require.False(t, embeds, "%s.%s has an embedded field, whose methods this test would miss", dir, name)
				}
			}
		}
	}
	return names
}
