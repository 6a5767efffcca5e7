package main

import (
	"cmp"
	"errors"
	"fmt"
	"go/ast"
	"regexp"
	"strings"
)

const endMarker = "<!-- end generated -->\n"

var (
	startMarker = regexp.MustCompile(`^<!-- generated: (\S+)(?: as (.+))? -->\n`)
	headingLine = regexp.MustCompile(`^#+ (.+)`)
	notInAnchor = regexp.MustCompile(`[^\w -]`)
)

// A section is the place of a struct's table on the page.
type section struct {
	before  string // the text since the previous table, including the markers
	id      string // the struct
	label   string // the struct's name in the Type column
	heading string
}

func (s section) link(text string) string {
	anchor := notInAnchor.ReplaceAllString(strings.ToLower(s.heading), "")
	return fmt.Sprintf("[%s](#%s)", text, strings.ReplaceAll(anchor, " ", "-"))
}

// split returns the page's sections, and the text after the last table.
func split(page string) (sections []section, rest string, err error) {
	heading, inside, number := "", false, 0
	for line := range strings.Lines(page) {
		number++
		switch start := startMarker.FindStringSubmatch(line); {
		case start != nil && !inside:
			sections = append(sections, section{rest + line, start[1], cmp.Or(start[2], "object"), heading})
			inside = true
		case line == endMarker && inside:
			rest, inside = line, false
		case line == endMarker || strings.HasPrefix(line, "<!-- generated"):
			return nil, "", fmt.Errorf("%s:%d: malformed or unpaired marker", pagePath, number)
		case !inside:
			rest += line
			if m := headingLine.FindStringSubmatch(line); m != nil {
				heading = m[1]
			}
		}
	}
	if inside {
		return nil, "", fmt.Errorf("%s: the last table has no end marker", pagePath)
	}
	return sections, rest, nil
}

// generate returns the page with current tables.
func generate(src *source, page string) (string, error) {
	sections, rest, err := split(page)
	if err != nil {
		return "", err
	}
	g := &generator{src: src, sections: map[string]section{}, covered: map[ast.Expr]bool{}, visiting: map[*decl]bool{}}
	for _, s := range sections {
		g.sections[s.id] = s
	}
	var out strings.Builder
	for _, s := range sections {
		typ, err := src.named(s.id)
		if typ.object == nil {
			return "", fmt.Errorf("%s: %w", pagePath, cmp.Or(err, fmt.Errorf("%s is not a JSON object", s.id)))
		}
		out.WriteString(s.before + valueTable(typ.object.doc) + g.fieldTable(typ.object))
	}
	structs, err := src.outputStructs()
	if err != nil {
		return "", err
	}
	for _, st := range structs {
		if !g.covered[st] {
			g.failf(st, "JSON struct is not documented; add a marker for it to %s", pagePath)
		}
	}
	if len(g.problems) > 0 {
		return "", errors.New(strings.Join(g.problems, "\n"))
	}
	return out.String() + rest, nil
}
