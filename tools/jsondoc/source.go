package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"path"
	"reflect"
	"slices"
	"strconv"
	"strings"
)

// A source parses the repository's packages on demand. It does not check types, which would compile every driver.
//
// Types are identified by directory or import path, and name: "internal/statejson.Entry" or "time.Time".
type source struct {
	root    fs.FS
	fset    *token.FileSet
	files   map[string][]*ast.File // by directory
	decls   map[string]*decl       // by type ID
	methods map[string]bool        // by type ID and name: "recipes.HoldKey.MarshalText"
}

// A decl is the declaration of a named type.
type decl struct {
	id, dir, doc string
	file         *ast.File
	typ          ast.Expr
}

func newSource(root fs.FS) *source {
	return &source{root, token.NewFileSet(), map[string][]*ast.File{}, map[string]*decl{}, map[string]bool{}}
}

func (s *source) load(dir string) error {
	if s.files[dir] != nil {
		return nil
	}
	names, err := fs.Glob(s.root, dir+"/*.go")
	if err != nil {
		return err
	}
	for _, name := range names {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		text, err := fs.ReadFile(s.root, name)
		if err != nil {
			return err
		}
		file, err := parser.ParseFile(s.fset, name, text, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		s.add(dir, file)
	}
	return nil
}

func (s *source) add(dir string, file *ast.File) {
	s.files[dir] = append(s.files[dir], file)
	for _, d := range file.Decls {
		switch d := d.(type) {
		case *ast.FuncDecl:
			if d.Recv != nil {
				receiver := strings.TrimPrefix(types.ExprString(d.Recv.List[0].Type), "*")
				s.methods[dir+"."+receiver+"."+d.Name.Name] = true
			}
		case *ast.GenDecl:
			for _, spec := range d.Specs {
				if spec, ok := spec.(*ast.TypeSpec); ok {
					id := dir + "." + spec.Name.Name
					s.decls[id] = &decl{id, dir, d.Doc.Text() + spec.Doc.Text(), file, spec.Type}
				}
			}
		}
	}
}

// A shape is the JSON form of a Go type.
type shape struct {
	kind       string // such as "string" or "object"; for an array, the kind of its innermost elements
	arrays     int    // the number of nested arrays
	object     *decl  // the struct, if kind describes one
	neverEmpty bool   // the Go type is a struct, on which omitempty has no effect
}

// customShapes has the types that implement json.Marshaler.
var customShapes = map[string]shape{
	"time.Time":                  {kind: "time", neverEmpty: true},
	"encoding/json.RawMessage":   {kind: "any"},
	"internal/statejson.Seconds": {kind: "number", neverEmpty: true},
}

// named returns the shape of the type with the given ID.
func (s *source) named(id string) (shape, error) {
	if custom, ok := customShapes[id]; ok {
		return custom, nil
	}
	if err := s.load(strings.TrimSuffix(id, path.Ext(id))); err != nil {
		return shape{}, err
	}
	d := s.decls[id]
	if d == nil {
		return shape{}, fmt.Errorf("type %s is not in the repository", id)
	}
	_, isStruct := d.typ.(*ast.StructType)
	switch {
	case s.methods[id+".MarshalJSON"]:
		return shape{}, fmt.Errorf("type %s has its own encoding; add it to customShapes", id)
	case s.methods[id+".MarshalText"]:
		return shape{kind: "string", neverEmpty: isStruct}, nil
	case isStruct:
		return shape{kind: "object", object: d, neverEmpty: true}, nil
	}
	return s.shapeOf(d, d.typ)
}

// shapeOf returns the shape of a type expression that occurs in d.
func (s *source) shapeOf(d *decl, expr ast.Expr) (shape, error) {
	switch e := expr.(type) {
	case *ast.StarExpr:
		elem, err := s.shapeOf(d, e.X)
		elem.neverEmpty = false
		return elem, err
	case *ast.ArrayType:
		if types.ExprString(e) == "[]byte" {
			return shape{kind: "string"}, nil
		}
		elem, err := s.shapeOf(d, e.Elt)
		return shape{kind: elem.kind, arrays: elem.arrays + 1, object: elem.object}, err
	case *ast.MapType:
		if elem, err := s.shapeOf(d, e.Value); elem.object == nil {
			return shape{kind: "object"}, err
		}
	case *ast.SelectorExpr:
		return s.named(importedDir(d.file, types.ExprString(e.X)) + "." + e.Sel.Name)
	case *ast.Ident:
		switch strings.TrimRight(e.Name, "123468") {
		case "string", "any":
			return shape{kind: e.Name}, nil
		case "bool":
			return shape{kind: "boolean"}, nil
		case "int", "uint", "float":
			return shape{kind: "number"}, nil
		}
		return s.named(d.dir + "." + e.Name)
	}
	return shape{}, fmt.Errorf("unsupported type %s", types.ExprString(expr))
}

// importedDir returns the directory of the package that file imports as name, or its path if it is in another module.
func importedDir(file *ast.File, name string) string {
	for _, spec := range file.Imports {
		imported := strings.Trim(spec.Path.Value, `"`)
		if spec.Name == nil && path.Base(imported) == name || spec.Name != nil && spec.Name.Name == name {
			return strings.TrimPrefix(imported, module+"/")
		}
	}
	return name
}

// outputStructs returns the JSON structs in outputDirs, including local and anonymous ones.
func (s *source) outputStructs() ([]*ast.StructType, error) {
	var found []*ast.StructType
	visit := func(node ast.Node) bool {
		switch n := node.(type) {
		case *ast.TypeSpec:
			if st, ok := n.Type.(*ast.StructType); ok && strings.HasSuffix(n.Name.Name, "JSON") {
				found = append(found, st)
				return false
			}
		case *ast.StructType:
			if slices.ContainsFunc(n.Fields.List, func(f *ast.Field) bool { return jsonTag(f) != "" }) {
				found = append(found, n)
			}
		}
		return true
	}
	for _, top := range outputDirs {
		err := fs.WalkDir(s.root, top, func(dir string, entry fs.DirEntry, err error) error {
			if err != nil || !entry.IsDir() {
				return err
			}
			if dir == demoDir || entry.Name() == "testdata" {
				return fs.SkipDir
			}
			err = s.load(dir)
			for _, file := range s.files[dir] {
				ast.Inspect(file, visit)
			}
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	return found, nil
}

func jsonTag(f *ast.Field) string {
	if f.Tag == nil {
		return ""
	}
	tag, _ := strconv.Unquote(f.Tag.Value) // the parser has validated it
	return reflect.StructTag(tag).Get("json")
}
