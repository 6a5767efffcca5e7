package yamlfile

import (
	"bytes"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// An Error says what is wrong in a file.
type Error struct {
	File    string
	Line    int // 0 if it is not known
	Problem string
}

func (e *Error) Error() string {
	if e.Line == 0 {
		return e.File + ": " + e.Problem
	}
	return fmt.Sprintf("%s:%d: %s", e.File, e.Line, e.Problem)
}

// syntaxError is what the library finds, in words for who does not know YAML well.
func syntaxError(file string, data []byte, err error) error {
	var ( // here, because every lockctl would compile them at its start
		syntaxText  = regexp.MustCompile(`^yaml: (?:line (\d+): )?(.*)`)
		leadingTab  = regexp.MustCompile(`^ *\t[ \t]*[^ \t\r\n#]`)
		wideSpace   = regexp.MustCompile(`^[^#"']*\x{a0}`)
		unknownName = regexp.MustCompile(`^unknown anchor '(.*)' referenced`)
	)
	causes := []struct { // what the library has no good words for, with how to find the line
		inLine  func([]byte) bool
		problem string
	}{
		{leadingTab.Match, "the line is indented with a tab; use spaces"},
		{wideSpace.Match, "the line contains a non-breaking space, perhaps copied from a web page; replace it with a regular space"},
		{func(line []byte) bool { return !utf8.Valid(line) }, "the line is not valid UTF-8; save the file as UTF-8"},
	}
	e := &Error{File: file, Problem: strings.ReplaceAll(err.Error(), "\n", " ")}
	if found := syntaxText.FindStringSubmatch(e.Problem); found != nil {
		e.Line, _ = strconv.Atoi(found[1])
		e.Problem = found[2]
	}
	lines := bytes.Split(data, []byte("\n"))
	if found := unknownName.FindStringSubmatch(e.Problem); found != nil {
		e.Problem = fmt.Sprintf(`a value that starts with "*" must be quoted: "*%s"`, found[1])
		e.Line = 1 + slices.IndexFunc(lines, func(line []byte) bool { return bytes.Contains(line, []byte("*"+found[1])) })
		return e
	}
	for _, cause := range causes {
		if i := slices.IndexFunc(lines, cause.inLine); i >= 0 {
			e.Line, e.Problem = i+1, cause.problem
			break
		}
	}
	return e
}
