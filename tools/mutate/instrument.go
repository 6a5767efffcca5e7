package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"go/ast"
	"os"
	"path/filepath"
	"slices"
	"strconv"
)

// The environment of an instrumented test binary. A mutation's ID is its index in the list that was compiled.
const (
	activeVariable = "MUTATE_ACTIVE" // the ID of the mutation to apply
	logVariable    = "MUTATE_LOG"    // a file that receives the ID of each mutation that changes a value, or would if it were active
)

// supportCode is added to each package that has mutations. Its parameters are the package's name and the number of IDs.
const supportCode = `package %s

import (
	"os"
	"strconv"
	"sync/atomic"
)

var (
	mutateActive, _ = strconv.Atoi(os.Getenv("` + activeVariable + `"))
	mutateLog, _    = os.OpenFile(os.Getenv("` + logVariable + `"), os.O_WRONLY|os.O_APPEND, 0)
	mutateLogged    [%d]atomic.Bool
)

func mutated(id int) bool {
	if !mutateLogged[id].Load() && !mutateLogged[id].Swap(true) {
		mutateLog.WriteString(strconv.Itoa(id) + "\n")
	}
	return id == mutateActive && mutateLog != nil
}

func mutateValue[T comparable](id int, original, replacement T) T {
	if original != replacement && mutated(id) {
		return replacement
	}
	return original
}
`

// writeOverlay writes instrumented copies of the mutated files into dir, and returns the file for "go build -overlay".
func writeOverlay(root, dir string, mutations []*mutation) (string, error) {
	root, err := filepath.Abs(root)
	if err != nil {
		return "", err
	}
	contents := map[string][]byte{}
	for _, m := range mutations {
		if f := m.function.file; contents[f.path] == nil {
			contents[f.path] = instrument(f, mutations)
			support := filepath.Join(filepath.Dir(f.path), "mutate_support.go")
			contents[support] = fmt.Appendf(nil, supportCode, f.syntax.Name.Name, len(mutations))
		}
	}
	replace := map[string]string{}
	for path, content := range contents {
		copied := filepath.Join(dir, strconv.Itoa(len(replace))+".go")
		replace[filepath.Join(root, path)] = copied
		if err := os.WriteFile(copied, content, 0o600); err != nil {
			return "", err
		}
	}
	encoded, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	overlay := filepath.Join(dir, "overlay.json")
	return overlay, os.WriteFile(overlay, encoded, 0o600)
}

// instrument returns the code of f with a switch around each of its mutations. Line numbers don't change.
func instrument(f *sourceFile, mutations []*mutation) []byte {
	type insertion struct {
		offset int
		text   string
	}
	var ids []int
	for id, m := range mutations {
		if m.function.file == f {
			ids = append(ids, id)
		}
	}
	size := func(id int) int { return int(mutations[id].node.End() - mutations[id].node.Pos()) }
	slices.SortStableFunc(ids, func(a, b int) int { return cmp.Compare(size(b), size(a)) })

	var opening, closing []insertion // outermost first
	for _, id := range ids {
		m := mutations[id]
		before, after := fmt.Sprintf("mutateValue(%d, ", id), ", "+m.replacement+")"
		if _, ok := m.node.(ast.Stmt); ok {
			before, after = fmt.Sprintf("if mutated(%d) { %s } else { ", id, m.replacement), " }"
		}
		opening = append(opening, insertion{f.offset(m.node.Pos()), before})
		closing = append(closing, insertion{f.offset(m.node.End()), after})
	}
	slices.Reverse(closing)
	insertions := slices.Concat(closing, opening)
	slices.SortStableFunc(insertions, func(a, b insertion) int { return cmp.Compare(a.offset, b.offset) })

	// The directive makes the compiler name the original file. It has its own line, because a build constraint may follow.
	code := []byte("//line " + filepath.Base(f.path) + ":1:1\n")
	copied := 0
	for _, in := range insertions {
		code = append(append(code, f.text[copied:in.offset]...), in.text...)
		copied = in.offset
	}
	return append(code, f.text[copied:]...)
}
