package lockctl_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestHeadersHideNoStateChange checks the initial statement of every if and switch, which readers tend to skip. It may only
// declare variables, or assign to a variable that the statement then tests.
func TestHeadersHideNoStateChange(t *testing.T) {
	t.Parallel()
	fset, files := token.NewFileSet(), 0
	require.NoError(t, filepath.WalkDir(".", func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && (path == "bin" || path == "dist" || d.Name() == "testdata" || path != "." && d.Name()[0] == '.'):
			return fs.SkipDir
		case d.IsDir() || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_templ.go"):
			return nil
		}
		file, err := parser.ParseFile(fset, path, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		files++
		for _, change := range hiddenChanges(file) {
			t.Errorf("%s: move this state change out of the header, to its own line", fset.Position(change.Pos()))
		}
		return nil
	}))
	require.NotZero(t, files)
}

func TestHiddenChanges(t *testing.T) {
	t.Parallel()
	for statement, hidden := range map[string]bool{
		"if x := f(); y {}":                  false,
		"if x, err = f(); err != nil {}":     false,
		"switch x = f(); { case x > 0: }":    false,
		"switch x = f(); x.(type) {}":        false,
		"if x = f(); y {}":                   true,
		"if x = f(); y.x {}":                 true,
		"if c.x, err = f(); err != nil {}":   true,
		"if m[k] = f(); m[k] {}":             true,
		"if x++; x > 0 {}":                   true,
		"if x += 2; x > 0 {}":                true,
		"if y {} else if f(); y {}":          true,
		"switch x = f(); { case y: use(x) }": true,
		"switch f(); x.(type) {}":            true,
	} {
		file, err := parser.ParseFile(token.NewFileSet(), "", "package p; func _() { "+statement+" }", 0)
		require.NoError(t, err)
		require.Equal(t, hidden, len(hiddenChanges(file)) > 0, statement)
	}
}

func hiddenChanges(file *ast.File) (changes []ast.Stmt) {
	for node := range ast.Preorder(file) {
		var header ast.Stmt
		var tests []ast.Node
		switch s := node.(type) {
		case *ast.IfStmt:
			header, tests = s.Init, []ast.Node{s.Cond}
		case *ast.TypeSwitchStmt:
			header, tests = s.Init, []ast.Node{s.Assign}
		case *ast.SwitchStmt:
			header = s.Init
			if s.Tag != nil {
				tests = append(tests, s.Tag)
			}
			for _, clause := range s.Body.List {
				for _, test := range clause.(*ast.CaseClause).List {
					tests = append(tests, test)
				}
			}
		}
		if header != nil && hidesChange(header, tests) {
			changes = append(changes, header)
		}
	}
	return changes
}

func hidesChange(header ast.Stmt, tests []ast.Node) bool {
	assignment, ok := header.(*ast.AssignStmt)
	if !ok || assignment.Tok != token.ASSIGN {
		return !ok || assignment.Tok != token.DEFINE
	}
	tested := false
	for _, target := range assignment.Lhs {
		variable, ok := target.(*ast.Ident)
		if !ok {
			return true
		}
		tested = tested || slices.ContainsFunc(tests, func(test ast.Node) bool { return mentions(test, variable.Name) })
	}
	return !tested
}

// mentions reports whether node uses the named variable.
func mentions(node ast.Node, name string) (found bool) {
	ast.Inspect(node, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.SelectorExpr:
			found = found || mentions(n.X, name)
			return false
		case *ast.Ident:
			found = found || n.Name == name
		}
		return true
	})
	return found
}
