// Command jsondoc generates the tables in docs/reference/json.md from the Go types that are encoded.
//
//	go -C tools run ./jsondoc
//
// The page requests a table with a pair of markers, which name a package's directory and a struct:
//
//	<!-- generated: internal/statejson.Entry as entry -->
//	<!-- end generated -->
//
// Other tables link to it, and call its type "entry", or "object" if there is no "as". The fields of a struct without
// a table are listed wherever the struct is used.
//
// A field's description is the first paragraph of its comment, without a leading "Name is" or "Name are". Quoted text
// becomes code, and Markdown links start at the root of the repository. A list like this one in the struct's comment
// becomes a second table:
//
//	Values of "event":
//	  - "lost": The lock was lost. Fields: "token", "error".
//
// The command fails if a field has no description, or if the page omits a JSON struct of the CLI or of statejson: one
// that has a json tag, or whose name ends in JSON.
package main

import (
	"fmt"
	"os"
	"path/filepath"
)

const (
	module   = "github.com/lockctl/lockctl"
	pagePath = "docs/reference/json.md"
	demoDir  = "cmd/internal/serve/demo" // its JSON is sample data, not output
)

// outputDirs are the directory trees whose JSON structs the page must cover.
var outputDirs = []string{"cmd", "internal/statejson"}

func main() {
	if err := run(".."); err != nil {
		fmt.Fprintln(os.Stderr, "jsondoc:", err)
		os.Exit(1)
	}
}

// run updates the page of the repository in root.
func run(root string) error {
	file := filepath.Join(root, pagePath)
	old, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	page, err := generate(newSource(os.DirFS(root)), string(old))
	if err != nil || page == string(old) {
		return err
	}
	return os.WriteFile(file, []byte(page), 0o644)
}
