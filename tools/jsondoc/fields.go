package main

import (
	"cmp"
	"fmt"
	"go/ast"
	"slices"
	"strings"
)

// A generator builds field tables, and collects the problems that it finds.
type generator struct {
	src      *source
	sections map[string]section // by type ID
	covered  map[ast.Expr]bool  // the structs whose fields are on the page
	visiting map[*decl]bool     // detects recursive types
	problems []string
}

// A row describes one field, or all fields of an embedded struct that has its own table.
type row struct {
	keys             []key
	typ, description string
}

// A key is a field's name in JSON, or its path if it is nested: "hours[].start".
type key struct {
	path           string
	always, nested bool
}

func (g *generator) failf(at ast.Node, format string, args ...any) {
	problem := g.src.fset.Position(at.Pos()).String() + ": " + fmt.Sprintf(format, args...)
	if !slices.Contains(g.problems, problem) {
		g.problems = append(g.problems, problem)
	}
}

func (g *generator) fieldTable(d *decl) string {
	cells, seen := [][]string{{"Field", "Type", "Description"}}, map[string]bool{}
	for _, r := range g.rows(d) {
		var names []string
		for _, k := range r.keys {
			if seen[k.path] {
				g.failf(d.typ, "several fields are named %q", k.path)
			}
			seen[k.path] = true
			name := "`" + k.path + "`"
			if k.always {
				name += `\*`
			}
			names = append(names, name)
		}
		cells = append(cells, []string{strings.Join(names, ", "), r.typ, r.description})
	}
	return table(cells)
}

// rows describes the fields of a struct, in the order in which they are encoded.
func (g *generator) rows(d *decl) (rows []row) {
	if g.visiting[d] {
		g.failf(d.typ, "recursive type %s needs its own table", d.id)
		return nil
	}
	g.visiting[d], g.covered[d.typ] = true, true
	defer delete(g.visiting, d)
	for _, f := range d.typ.(*ast.StructType).Fields.List {
		if jsonTag(f) == "-" {
			continue
		}
		if len(f.Names) == 0 {
			rows = append(rows, g.embeddedRows(d, f)...)
		}
		for _, name := range f.Names {
			if name.IsExported() {
				rows = append(rows, g.fieldRows(d, f, name.Name)...)
			}
		}
	}
	return rows
}

func (g *generator) embeddedRows(d *decl, f *ast.Field) []row {
	typ, err := g.src.shapeOf(d, f.Type)
	if err != nil || typ.object == nil || typ.arrays > 0 || jsonTag(f) != "" {
		g.failf(f, "an embedded field must be a plain struct of this repository, without a json tag")
		return nil
	}
	_, pointer := f.Type.(*ast.StarExpr)
	rows := g.rows(typ.object)
	var promoted []key
	for _, r := range rows {
		for i, k := range r.keys {
			if !k.nested {
				r.keys[i].always = k.always && !pointer
				promoted = append(promoted, r.keys[i])
			}
		}
	}
	if s, ok := g.sections[typ.object.id]; ok {
		return []row{{promoted, "", "See " + s.link(s.heading) + "."}}
	}
	return rows
}

// fieldRows describes a field, followed by its own fields if it is a struct without a table.
func (g *generator) fieldRows(d *decl, f *ast.Field, goName string) []row {
	typ, err := g.src.shapeOf(d, f.Type)
	if err != nil {
		g.failf(f, "%v", err)
	}
	text := description(goName, cmp.Or(f.Comment.Text(), f.Doc.Text()))
	if text == "" {
		g.failf(f, "field %s has no description; add a comment", goName)
	}
	tag := strings.Split(jsonTag(f), ",")
	name, options := cmp.Or(tag[0], goName), tag[1:]
	optional := slices.Contains(options, "omitzero") || slices.Contains(options, "omitempty") && !typ.neverEmpty
	if slices.Contains(options, "string") {
		typ.kind = "string"
	}
	var nested []row
	if typ.object != nil {
		if s, ok := g.sections[typ.object.id]; ok {
			typ.kind = s.link(s.label)
		} else {
			nested = g.rows(typ.object)
		}
	}
	for _, r := range nested {
		for i, k := range r.keys {
			r.keys[i] = key{path: name + strings.Repeat("[]", typ.arrays) + "." + k.path, always: k.always, nested: true}
		}
	}
	self := row{[]key{{path: name, always: !optional}}, typ.kind + strings.Repeat(" array", typ.arrays), text}
	return append([]row{self}, nested...)
}
