package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// arrow separates the original code from its replacement.
const arrow = " => "

// A mutation replaces one expression or statement.
type mutation struct {
	function    *function
	node        ast.Node
	replacement string // Go source; "{}" removes a statement
}

// change returns the mutation's name within its function.
func (m *mutation) change() string { return m.function.labels[m.node] + arrow + m.replacement }

func (m *mutation) String() string {
	return fmt.Sprintf("%s %s: %s", m.function.file.path, m.function.name, m.change())
}

// A sourceFile is a parsed Go file.
type sourceFile struct {
	path      string // relative to the repository
	text      []byte
	syntax    *ast.File
	functions []*function
}

func (f *sourceFile) offset(pos token.Pos) int { return int(pos - f.syntax.FileStart) }

// source returns the code of n on one line.
func (f *sourceFile) source(n ast.Node) string {
	return strings.Join(strings.Fields(string(f.text[f.offset(n.Pos()):f.offset(n.End())])), " ")
}

// A function is a top-level function or method.
type function struct {
	file   *sourceFile
	name   string // "name" or "Type.name"
	body   *ast.BlockStmt
	labels map[ast.Node]string // unique names for the code that can be replaced; they don't depend on line numbers
}

// sources parses the files under root on demand.
type sources struct {
	root  string
	files map[string]*sourceFile
}

func newSources(root string) *sources { return &sources{root, map[string]*sourceFile{}} }

func (s *sources) file(path string) (*sourceFile, error) {
	if f := s.files[path]; f != nil {
		return f, nil
	}
	text, err := os.ReadFile(filepath.Join(s.root, path))
	if err != nil {
		return nil, err
	}
	syntax, err := parser.ParseFile(token.NewFileSet(), path, text, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	f := &sourceFile{path: path, text: text, syntax: syntax}
	for _, decl := range syntax.Decls {
		if decl, ok := decl.(*ast.FuncDecl); ok && decl.Body != nil {
			f.functions = append(f.functions, &function{f, functionName(decl), decl.Body, f.label(decl.Body)})
		}
	}
	s.files[path] = f
	return f, nil
}

// find returns the mutation that a catalog entry describes, or nil if it names only a function.
func (s *sources) find(path, name, change string) (*mutation, error) {
	f, err := s.file(path)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(f.functions, func(fn *function) bool { return fn.name == name })
	if i < 0 {
		return nil, fmt.Errorf("%s has no function %s", path, name)
	}
	if change == "" {
		return nil, nil
	}
	old, replacement, _ := strings.Cut(change, arrow)
	for node, label := range f.functions[i].labels {
		switch {
		case label != old:
		case f.functions[i].assignsTo(node):
			return nil, fmt.Errorf("in %s, %q is the target of an assignment", name, old)
		default:
			return &mutation{f.functions[i], node, replacement}, nil
		}
	}
	return nil, fmt.Errorf("%s has no expression or statement %q", name, old)
}

// assignsTo reports whether node is on the left of an assignment, where its mutation would not compile.
func (fn *function) assignsTo(node ast.Node) bool {
	target, _ := node.(ast.Expr)
	for n := range ast.Preorder(fn.body) {
		if assignment, ok := n.(*ast.AssignStmt); ok && slices.Contains(assignment.Lhs, target) {
			return true
		}
	}
	return false
}

func functionName(decl *ast.FuncDecl) string {
	if decl.Recv == nil {
		return decl.Name.Name
	}
	receiver, _, _ := strings.Cut(types.ExprString(decl.Recv.List[0].Type), "[")
	return strings.TrimPrefix(receiver, "*") + "." + decl.Name.Name
}

// label names the expressions and simple statements in body after their code. Repeated code is numbered from " #2".
func (f *sourceFile) label(body *ast.BlockStmt) map[ast.Node]string {
	labels, count := map[ast.Node]string{}, map[string]int{}
	ast.PreorderStack(body, nil, func(n ast.Node, stack []ast.Node) bool {
		var code string
		switch n := n.(type) {
		case *ast.ExprStmt:
			code = types.ExprString(n.X)
		case *ast.AssignStmt, *ast.IncDecStmt, *ast.ReturnStmt:
			code = f.source(n)
		case ast.Expr:
			if _, ok := stack[len(stack)-1].(*ast.ExprStmt); ok {
				return true
			}
			code = types.ExprString(n)
		default:
			return true
		}
		labels[n] = code
		count[code]++
		if count[code] > 1 {
			labels[n] = fmt.Sprintf("%s #%d", code, count[code])
		}
		return true
	})
	return labels
}
