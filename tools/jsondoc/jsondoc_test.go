package main

import (
	"cmp"
	"strings"
	"testing"
	"testing/fstest"
)

// In these fixtures, a single quote stands for a backquote.
const (
	library = `package lib
type Owner struct {
	Host string 'json:"host"' // the host
}
type Hour struct {
	N int64 'json:"n"' // the count
}
type Bare struct{ N int }
type Kind string
type Key struct{}
func (Key) MarshalText() ([]byte, error)
type Custom struct{}
func (*Custom) MarshalJSON() ([]byte, error)
`
	imports  = `package cli; import ("encoding/json"; "time"; other "` + module + `/lib")` + "\n"
	unlisted = `package p; type unlistedJSON struct{}`
	marker   = "<!-- generated: cmd/cli.T -->\n"
	testPage = "## Owners, etc.\n<!-- generated: lib.Owner as owner -->\n" + endMarker + "Prose.\n" + marker + "stale\n" + endMarker + "End.\n"
	header   = "| Field | Type | Description |\n|---|---|---|\n"
)

// render generates a page for a repository in which package cli has the given code.
func render(code, page string) (string, error) {
	root := fstest.MapFS{}
	for name, text := range map[string]string{
		"cmd/cli/cli.go": imports + code, "lib/lib.go": library, "internal/statejson/doc.go": "package statejson",
		"cmd/cli/cli_test.go": unlisted, "cmd/cli/testdata/p.go": unlisted, demoDir + "/p.go": unlisted,
	} {
		root[name] = &fstest.MapFile{Data: []byte(strings.ReplaceAll(text, "'", "`"))}
	}
	out, err := generate(newSource(root), page)
	return strings.ReplaceAll(out, "`", "'"), err
}

func TestFields(t *testing.T) {
	for field, want := range map[string]string{
		`A uint64 // text`:                              `| 'A'\* | number | Text. |`,
		`A int 'json:"a,string"' // text`:               `| 'a'\* | string | Text. |`,
		`A bool 'json:"a,omitempty"' // text`:           `| 'a' | boolean | Text. |`,
		`A time.Time 'json:"a,omitzero"' // text`:       `| 'a' | time | Text. |`,
		`A time.Time 'json:"a,omitempty"' // text`:      `| 'a'\* | time | Text. |`,
		`A *other.Owner 'json:"a,omitempty"' // text`:   `| 'a' | [owner](#owners-etc) | Text. |`,
		`A []byte // text`:                              `| 'A'\* | string | Text. |`,
		`A []other.Kind // text`:                        `| 'A'\* | string array | Text. |`,
		`A other.Key // text`:                           `| 'A'\* | string | Text. |`,
		`A json.RawMessage // text`:                     `| 'A'\* | any | Text. |`,
		`A map[string]int // text`:                      `| 'A'\* | object | Text. |`,
		`A []other.Hour 'json:"a,omitempty"' // text`:   "| 'a' | object array | Text. |\n" + `| 'a[].n'\* | number | The count. |`,
		`other.Owner`:                                   `| 'host'\* |  | See [Owners, etc.](#owners-etc). |`,
		`*other.Hour`:                                   `| 'n' | number | The count. |`,
		`other.Hour; hidden func(); B error 'json:"-"'`: `| 'n'\* | number | The count. |`,
	} {
		got, err := render("type T struct {\n"+field+"\n}", testPage)
		if err != nil || !strings.Contains(got, marker+header+want+"\n"+endMarker) {
			t.Errorf("%s: got %v and\n%s\nwant %s", field, err, got, want)
		}
	}
}

func TestDescription(t *testing.T) {
	for comment, want := range map[string]string{
		"A is the first\nfield.\n\nA note for Go users.\n": "The first field.",
		"A are the holders.": "The holders.",
		`"" or "a|b"`:        "`\"\"` or `a\\|b`.",
		"see [a](docs/reference/cli.md), [b](docs/tutorial.md), [c](" + pagePath + "#locks)": "See [a](cli.md), [b](../tutorial.md), [c](#locks).",
	} {
		if got := description("A", comment); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestPage(t *testing.T) {
	const code = `
// T is an event.
//
// Values of "event":
//   - "lost": The lock was
//     lost. Fields: "a", "b".
//   - "synced": Done.
type T struct{}`
	const want = "## Owners, etc.\n<!-- generated: lib.Owner as owner -->\n" + header + "| 'host'\\* | string | The host. |\n" + endMarker +
		"Prose.\n" + marker + "| 'event' | Description | Fields |\n|---|---|---|\n" +
		"| 'lost' | The lock was lost. | 'a', 'b' |\n| 'synced' | Done. |  |\n\n" + header + endMarker + "End.\n"
	for _, page := range []string{testPage, want} {
		if got, err := render(code, page); err != nil || got != want {
			t.Errorf("got %v and\n%s\nwant\n%s", err, got, want)
		}
	}
}

func TestErrors(t *testing.T) {
	for _, test := range []struct{ code, page, want string }{
		{code: `type T struct{ A int }`, want: "cmd/cli/cli.go:2:16: field A has no description"},
		{code: `type T struct{ other.Bare }`, want: "field N has no description"},
		{code: `type T struct{}; type U struct{ A int 'json:"a"' }`, want: "not documented"},
		{code: `type T struct{}; type wrapperJSON struct{ T }`, want: "not documented"},
		{code: `type T struct{}; func f() { print(struct{ A int 'json:"a"' }{}) }`, want: "not documented"},
		{code: `type T struct{ A other.Custom }`, want: "has its own encoding"},
		{code: `type T struct{ A map[string]other.Hour }`, want: "unsupported type"},
		{code: `type T struct{ time.Time }`, want: "embedded field"},
		{code: `type T struct{ other.Hour; A int 'json:"n"' }`, want: `several fields are named "n"`},
		{code: `type T struct{ U }; type U struct{ Next *U }`, want: "recursive type"},
		{code: `type T int`, want: "not a JSON object"},
		{code: `type U int`, want: "cmd/cli.T is not in the repository"},
		{page: marker, want: "no end marker"},
		{page: marker + marker + endMarker, want: ":2: malformed or unpaired"},
		{page: endMarker, want: ":1: malformed or unpaired"},
	} {
		if _, err := render(test.code, cmp.Or(test.page, testPage)); err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%s%s: got %v, want %q", test.code, test.page, err, test.want)
		}
	}
}
