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

// An Error describes a problem in a file.
type Error struct {
	File    string
	Line    int // 0 if unknown
	Problem string
}

func (e *Error) Error() string {
	if e.Line == 0 {
		return e.File + ": " + e.Problem
	}
	return fmt.Sprintf("%s:%d: %s", e.File, e.Line, e.Problem)
}

// syntaxError rewords an error from the YAML parser for users who are not YAML experts.
func syntaxError(file string, data []byte, err error) error {
	var ( // local, so that they are not compiled at every startup
		syntaxText       = regexp.MustCompile(`^yaml: (?:line (\d+): )?(.*)`)
		leadingTab       = regexp.MustCompile(`^ *\t[ \t]*[^ \t\r\n#]`)
		nonBreakingSpace = regexp.MustCompile(`^[^#"']*\x{a0}`)
		unknownAnchor    = regexp.MustCompile(`^unknown anchor '(.*)' referenced`)
	)
	causes := []struct { // common mistakes for which the parser's message is unhelpful
		matches func([]byte) bool
		problem string
	}{
		{leadingTab.Match, "the line is indented with a tab; use spaces"},
		{nonBreakingSpace.Match, "the line contains a non-breaking space, perhaps copied from a web page; replace it with a regular space"},
		{func(line []byte) bool { return bytes.HasPrefix(line, []byte("```")) }, "the line is a Markdown code fence; remove it"},
		{func(line []byte) bool { return !utf8.Valid(line) }, "the line is not valid UTF-8; save the file as UTF-8"},
	}
	e := &Error{File: file, Problem: strings.ReplaceAll(err.Error(), "\n", " ")}
	if found := syntaxText.FindStringSubmatch(e.Problem); found != nil {
		e.Line, _ = strconv.Atoi(found[1])
		e.Problem = found[2]
	}
	lines := bytes.Split(data, []byte("\n"))
	if found := unknownAnchor.FindStringSubmatch(e.Problem); found != nil {
		e.Problem = fmt.Sprintf(`a value that starts with "*" must be quoted: "*%s"`, found[1])
		e.Line = 1 + slices.IndexFunc(lines, func(line []byte) bool { return bytes.Contains(line, []byte("*"+found[1])) })
		return e
	}
	for _, cause := range causes {
		if i := slices.IndexFunc(lines, cause.matches); i >= 0 {
			e.Line, e.Problem = i+1, cause.problem
			break
		}
	}
	return e
}
