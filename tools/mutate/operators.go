package main

import (
	"cmp"
	"go/ast"
	"go/token"
	"go/types"
	"regexp"
	"slices"
)

// bookkeeping matches the calls whose removal causes only a crash, a data race, a leak or a busy loop.
var bookkeeping = regexp.MustCompile(`^(panic|close)$|\.(R?Lock|R?Unlock|Done|Stop|Reset|Wait|Sleep)$`)

// mutations returns the systematic mutations of fn, in source order.
func (fn *function) mutations() []*mutation {
	var all []*mutation
	add := func(n ast.Node, replacement string) { all = append(all, &mutation{fn, n, replacement}) }
	ast.Inspect(fn.body, func(n ast.Node) bool {
		for _, condition := range conditionsOf(n) {
			for _, value := range forcedValues(condition) {
				add(condition, value)
			}
		}
		for _, statement := range statementsOf(n) {
			if isRemovable(statement) {
				add(statement, "{}")
			}
		}
		switch n := n.(type) {
		case *ast.GenDecl:
			return n.Tok == token.VAR // constant expressions must stay constant
		case *ast.BinaryExpr:
			for _, operand := range []ast.Expr{n.X, n.Y} {
				if identity := identityOf(n); identity != "" && identityOf(operand) != identity {
					add(operand, identity)
				}
			}
		case *ast.CallExpr:
			if name := types.ExprString(n.Fun); name == "min" || name == "max" {
				for _, argument := range n.Args {
					add(n, fn.file.source(argument))
				}
			}
		}
		return true
	})
	slices.SortStableFunc(all, func(a, b *mutation) int { return cmp.Compare(a.node.Pos(), b.node.Pos()) })
	return all
}

// conditionsOf returns the conditions of an if statement, or of a switch statement that has no tag.
func conditionsOf(n ast.Node) []ast.Expr {
	var conditions []ast.Expr
	switch n := n.(type) {
	case *ast.IfStmt:
		conditions = append(conditions, n.Cond)
	case *ast.SwitchStmt:
		for _, clause := range n.Body.List {
			if n.Tag == nil {
				conditions = append(conditions, clause.(*ast.CaseClause).List...)
			}
		}
	}
	return conditions
}

// forcedValues returns the constants that replace a condition. It omits those that turn every success into an error, and
// those that are covered by removing each operand.
func forcedValues(condition ast.Expr) []string {
	switch code := types.ExprString(condition); {
	case code == "err != nil", identityOf(condition) == "true":
		return []string{"false"}
	case code == "err == nil", identityOf(condition) == "false":
		return []string{"true"}
	}
	return []string{"false", "true"}
}

// identityOf returns the constant that has no effect as an operand of e, or "" if e is neither && nor ||.
func identityOf(e ast.Expr) string {
	if e, ok := ast.Unparen(e).(*ast.BinaryExpr); ok {
		return map[token.Token]string{token.LAND: "true", token.LOR: "false"}[e.Op]
	}
	return ""
}

func statementsOf(n ast.Node) []ast.Stmt {
	switch n := n.(type) {
	case *ast.BlockStmt:
		return n.List
	case *ast.CaseClause:
		return n.Body
	case *ast.CommClause:
		return n.Body
	}
	return nil
}

// isRemovable reports whether s is a call, or sets a flag.
func isRemovable(s ast.Stmt) bool {
	switch s := s.(type) {
	case *ast.ExprStmt:
		call, ok := s.X.(*ast.CallExpr)
		return ok && !bookkeeping.MatchString(types.ExprString(call.Fun))
	case *ast.AssignStmt:
		value := types.ExprString(s.Rhs[0])
		return s.Tok == token.ASSIGN && len(s.Rhs) == 1 && (value == "true" || value == "false")
	}
	return false
}
